"""Hosts with TLS certificates send no plaintext over the network, and otherwise work as usual."""

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest
import redis
from hosts.checklist import APPLICATION_LOGIN
from hosts.clients import Writer
from hosts.machines import PORT, Host, connect, wait_for_replicas, wait_for_voters
from support.certificates import Authority
from support.retries import NO_RETRY
from support.waiting import wait_until

from pycluster.chaos import namespaces
from pycluster.chaos.hosts import primary_host_ids
from pycluster.chaos.namespaces import Lan, Machine
from pycluster.chaos.slow_link import SlowLink

KEYS = ("one", "two")
"""One key in each half of the slot range."""
TEXT = "what users have stored"


def to_args(settings: dict[str, str]) -> list[str]:
    return [word for name, value in settings.items() for word in (f"--{name}", value)]


def client_options(settings: dict[str, str]) -> dict[str, Any]:
    """Return the redis-py options for a client that presents this certificate."""
    return {
        **APPLICATION_LOGIN,
        "ssl": True,
        "ssl_ca_certs": settings["tls-ca-cert-file"],
        "ssl_certfile": settings["tls-cert-file"],
        "ssl_keyfile": settings["tls-key-file"],
        "ssl_check_hostname": False,
    }


@contextmanager
def captured_traffic(lan: Lan, machine: Machine, monkeypatch: pytest.MonkeyPatch) -> Iterator[bytearray]:
    """Capture all frames that a machine sends and receives."""
    wire = bytearray()

    class Recorder(SlowLink):
        def _forward_due_frames(self) -> None:
            for _, _, frame in self._frames:
                wire.extend(frame)
            super()._forward_due_frames()

    with monkeypatch.context() as patch:
        patch.setattr(namespaces, "SlowLink", Recorder)
        with lan.packets_delayed(machine, 0):
            yield wire


@pytest.mark.extended
def test_tls_cluster_sends_no_plaintext_and_survives_a_lost_host(
    lan: Lan, hosts: tuple[Host, ...], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    authority = Authority.make(tmp_path / "authority")
    first, second, third = hosts
    first.up("--nodes", "2", "--replicas", "0", *to_args(authority.issue("first")))
    for host in (second, third):
        host.join(first, *to_args(authority.issue(host.machine.address)))
    wait_for_voters(first, 3)
    wait_for_replicas(first, 2)
    client = lan.machines[-1]
    options = client_options(authority.issue("client"))
    with pytest.raises(redis.RedisError):
        client.run(lambda: connect(first.machine.address, PORT, retry=NO_RETRY, **APPLICATION_LOGIN))
    with captured_traffic(lan, second.machine, monkeypatch) as wire:
        subscriber = second.machine.run(lambda: second.node().pubsub())
        second.machine.run(lambda: subscriber.subscribe("news"))
        assert subscriber.get_message(timeout=20)["type"] == "subscribe"
        first.set_once_writable(KEYS[0], TEXT * 100)
        first.node().publish("news", TEXT * 100)
        assert subscriber.get_message(timeout=20)["data"] == TEXT * 100
        wait_until(lambda: second.get(KEYS[0]) == TEXT * 100, "the value on the replica")
        first.cli.succeed("move-slots", "0-100", "--to", "7001")
    assert len(wire) > 2 * len(TEXT * 100)
    assert TEXT.encode() not in wire
    wait_until(lambda: third.cli.run("doctor").returncode == 0, "doctor to find no problems")
    addresses = [(host.machine.address, PORT + index) for host in hosts for index in range(2)]
    with Writer(client, addresses, KEYS, **options).running() as writer:
        writer.wait_for_all()
        with lan.isolate(first.machine):
            writer.wait_for_all()
            wait_until(
                lambda: second.cluster_map.hosts_by_id[first.host_id].is_fenced, "the first host to be fenced"
            )


@pytest.mark.extended
@pytest.mark.without("tls", reason="the test enables TLS")
def test_running_cluster_enables_tls_one_host_at_a_time(
    lan: Lan, hosts: tuple[Host, ...], tmp_path: Path
) -> None:
    authority = Authority.make(tmp_path / "authority")
    first, second, _ = hosts
    first.up("--nodes", "2", "--replicas", "0")
    second.join(first)
    wait_for_replicas(first, 1)
    # An in-sync replica cannot be promoted until it has applied the cluster-wide settings.
    second.cli.wait_until_healthy()
    second.node().execute_command("CLUSTER FAILOVER")
    wait_until(lambda: len(primary_host_ids(first.cluster_map)) == 2, "a primary on each host")
    client = lan.machines[-1]
    addresses = [(host.machine.address, PORT + index) for host in hosts[:2] for index in range(2)]
    with Writer(client, addresses, KEYS, **APPLICATION_LOGIN).running() as writer:
        for host in hosts[:2]:
            settings = {**authority.issue("host"), "tls-cluster": "no", "tls-required": "no"}
            host.cli.succeed("up", *to_args(settings))
            writer.wait_for_all()
        for host in hosts[:2]:
            host.cli.succeed("up", "--tls-cluster", "yes")
            writer.wait_for_all()
    with Writer(client, addresses, KEYS, **client_options(authority.issue("client"))).running() as writer:
        for host in hosts[:2]:
            host.cli.succeed("up", "--tls-required", "yes")
            writer.wait_for_all()
