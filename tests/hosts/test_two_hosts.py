"""Two hosts with a single voter: the errors when the voter is lost, and how the other host recovers."""

import signal
import socket
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager

import psutil
import pytest
import redis
from hosts.machines import BUS_PORT, Host, running_witness, wait_for_replicas, wait_for_voters
from support.command_line import pycluster
from support.waiting import wait_until

from pycluster.chaos.namespaces import Lan

WITNESS_MIB_MAX = 40


@pytest.mark.extended("test_status_and_top_report_a_host_with_an_outage_as_down")
@pytest.mark.without("password", reason="the test expects the warning about a missing password")
def test_loss_of_the_only_voter_leaves_the_cluster_read_only(lan: Lan, hosts: tuple[Host, ...]) -> None:
    first, second, _ = hosts
    first.up("--nodes", "2", "--replicas", "0")
    second.join(first)
    wait_for_replicas(first, 1)
    assert first.set("key", "before") == ""
    second.cli.wait_until_healthy()
    status = second.cli.succeed("status")
    assert f"{first.machine.address}:7000" in status
    assert "is the only voter" in status
    exposed = f"anyone who can reach {second.machine.address} can connect without a password"
    assert exposed in status
    assert exposed in second.cli.run("doctor").stderr
    assert exposed in (second.cli.path / "supervisor.log").read_text()
    with lan.isolate(first.machine):
        assert second.get("key") == "before"
        wait_until(
            lambda: "run `pycluster recover --lost" in second.set("key", "lost"), "the lease to expire"
        )
        cut_off = second.cli.run("status")
        assert (cut_off.returncode, "cannot reach host" in cut_off.stdout) == (1, True)
        assert " is down: " in cut_off.stdout
        assert "cannot reach host" in second.cli.run("doctor").stdout
        refused = second.cli.run("recover", "--lost", first.machine.address)
        assert refused.returncode != 0
        assert "will they stay off?" in refused.stderr
        second.cli.succeed("recover", "--lost", first.machine.address, "--yes")
        wait_until(lambda: second.set("key", "after") == "", "writes to be accepted")
    wait_until(
        lambda: "no longer part of the cluster" in first.set("key", "late"),
        "the lost host to learn of its removal",
    )
    assert second.get("key") == "after"
    wait_until(lambda: "has been removed" in first.cli.status()["outage"], "the removal to be saved")
    assert "has been removed" in first.cli.run("up", "--detach").stderr


@pytest.mark.extended
def test_removed_host_serves_no_stale_data_to_connected_clients(lan: Lan, hosts: tuple[Host, ...]) -> None:
    first, second, _ = hosts
    first.up("--nodes", "1", "--replicas", "0", "--plain-port", "6379")
    second.join(first)
    wait_for_replicas(first, 1)
    first.set_once_writable("key", "stale")
    sharded, standalone = second.node(0), second.node(1)
    wait_until(lambda: sharded.keys() == ["key"], "the replication of the key")
    with lan.isolate(second.machine):
        wait_until(lambda: any(host.is_fenced for host in first.cluster_map.hosts), "the fence")
        first.cli.succeed("recover", "--lost", second.machine.address, "--yes")
    wait_until(lambda: sharded.info("replication")["role"] == "master", "the node to learn of its removal")
    assert sharded.readonly()
    assert sharded.keys() == []
    with pytest.raises(redis.ResponseError, match="no longer part of the cluster"):
        sharded.get("key")
    setting = "replica-serve-stale-data"
    wait_until(lambda: standalone.config_get(setting)[setting] == "no", "the standalone node to learn of it")
    with pytest.raises(redis.exceptions.MasterDownError):
        standalone.get("key")
    # The relay still forwards the plain port to its real primary.
    assert second.connect(6379, is_admin=True).role()[0] == "master"


@pytest.mark.extended
@pytest.mark.without("tls", reason="the memory limit excludes TLS; test_search.py has a witness with TLS")
def test_witness_lets_the_cluster_survive_losing_a_data_host(lan: Lan, hosts: tuple[Host, ...]) -> None:
    first, second, third = hosts
    first.up("--nodes", "2", "--replicas", "0")
    second.join(first)
    # A failed start leaves no state that would break the next attempt.
    assert "Cannot assign" in third.cli.run(*_first_start_args(third, first), "--bind", "192.0.2.1").stderr
    with _witness(third, *_first_start_args(third, first)):
        wait_for_voters(first, 3)
    wait_until(lambda: first.cli.run("status").returncode == 1, "the witness to be detected as down")
    # `status` already fails when the lease lapses, which can precede the fencing that `doctor` reports.
    unreachable = f"at {third.machine.address}:17000: unreachable from the other hosts"
    wait_until(lambda: unreachable in first.cli.run("doctor").stdout, "doctor to report the witness")
    with _witness(third) as witness:
        wait_for_replicas(first, 1)
        third.cli.wait_until_healthy("the witness's restart")
        with lan.isolate(first.machine):
            wait_until(lambda: second.set("key", "value") == "", "the failover to the second host")
            second.cli.succeed("recover", "--lost", first.machine.address, "--yes")
            assert first.host_id not in second.cluster_map.hosts_by_id
            second.set_once_writable("key", "later")
        wait_until(
            lambda: "no longer part of the cluster" in first.set("key", "late"),
            "the lost host to learn of its removal",
        )
        assert psutil.Process(witness.pid).memory_info().rss < WITNESS_MIB_MAX * 2**20


@pytest.mark.extended
@pytest.mark.without("tls", reason="a witness with TLS loads the cryptographic libraries at its start")
def test_host_that_joins_through_a_witness_gets_the_current_configuration(hosts: tuple[Host, ...]) -> None:
    first, second, third = hosts
    first.up("--nodes", "1", "--replicas", "0", "--redis-port", "6379", "--cache", "100mb")
    with running_witness(third, first) as witness:
        wait_until(lambda: _is_listening(third), "the witness to start")
        first.cli.succeed("up", "--detach", "--cluster-node-timeout", "5000", "--databases", "32")
        address, secret = f"{third.machine.address}:{BUS_PORT}", str(first.cli.path / "secret")
        second.up("--join", address, "--secret-file", secret)
        wait_for_voters(first, 3)
        joined, original = second.cli.config, first.cli.config
        assert (joined.secret, joined.ports, joined.cache) == (original.secret, original.ports, "100mb")
        assert (joined.settings["cluster-node-timeout"], joined.settings["databases"]) == ("5000", "32")
        # A late import could mix two releases of the library.
        libraries = [each.path for each in psutil.Process(witness.pid).memory_maps()]
        assert not any("cryptography" in path for path in libraries)
        assert "belongs to a witness" in third.cli.run("up", "--detach").stderr
        assert "a witness has no log files" in third.cli.run("logs").stderr
        assert witness.poll() is None
    assert f"witness --dir {third.cli.path}` to start" in third.cli.run("status").stdout


def _is_listening(host: Host) -> bool:
    with host.machine.in_namespace(), socket.socket() as probe:
        return probe.connect_ex((host.machine.address, BUS_PORT)) == 0


def _first_start_args(host: Host, other: Host) -> tuple[str, ...]:
    """Return the arguments for the first start of a witness."""
    secret = str(other.cli.path / "secret")
    join = f"{other.machine.address}:{BUS_PORT}"
    return ("witness", "--join", join, "--secret-file", secret, "--bind", host.machine.address)


@contextmanager
def _witness(host: Host, *args: str) -> Iterator[subprocess.Popen[bytes]]:
    """Run a witness on a host's machine until the block exits."""
    command, *options = args or ("witness",)
    dir_args = ("--dir", str(host.cli.path))
    with subprocess.Popen(
        [*host.machine.command_prefix, *pycluster(), command, *dir_args, *options]
    ) as process:
        try:
            yield process
        finally:
            process.send_signal(signal.SIGTERM)
