"""A plain port on three hosts: every host serves it, and losing the primary's host loses no acknowledged
write.
"""

import signal
from collections.abc import Iterator
from typing import Any

import pymemcache
import pytest
from hosts.checklist import APPLICATION_LOGIN
from hosts.clients import Writer
from hosts.machines import Host, primary_host, wait_for_replicas, wait_for_voters
from redis.sentinel import Sentinel
from support.waiting import wait_until

from pycluster.chaos.namespaces import Lan
from pycluster.supervisor.directory import adoption
from pycluster.supervisor.directory.node_settings import eviction_policy

PLAIN_PORT = 6379
MEMCACHED_PORT = 11211


@pytest.fixture
def cluster_hosts(hosts: tuple[Host, ...]) -> tuple[Host, ...]:
    """One shard with slots and one behind a plain port, each with a node on every host.

    Two hosts add the port after they have formed a cluster. The third receives it when it joins.
    """
    first, second, third = hosts
    first.up("--nodes", "1", "--replicas", "0", "--consistency", "acknowledged")
    second.join(first)
    for host in (first, second):
        memcached_mapping = f"{MEMCACHED_PORT}={PLAIN_PORT}/1"
        host.cli.succeed(
            "up", "--plain-port", f"{PLAIN_PORT},maxmemory=200mb", "--memcached-port", memcached_mapping
        )
    third.join(first)
    wait_for_voters(first, 3)
    wait_for_replicas(first, 2)
    assert [len(host.cli.config.nodes) for host in hosts] == [2, 2, 2]
    assert third.cli.config.port_settings == {PLAIN_PORT: {"maxmemory": "200mb"}}
    return hosts


@pytest.fixture
def outside(lan: Lan) -> Iterator[None]:
    """Run the test on the client machine, so that reconnects also originate there."""
    with lan.machines[-1].in_namespace():
        yield


def plain_client(host: Host) -> Any:
    """Return a client that is connected to a host's plain port."""
    return host.connect(PLAIN_PORT)


def relay_options(host: Host) -> dict[str, Any]:
    """Return redis-py's arguments for a plain port, which may present the certificate of another host."""
    return host.redis_options | {"ssl_check_hostname": False}


@pytest.mark.extended
@pytest.mark.usefixtures("outside")
def test_every_host_serves_the_plain_port_and_survives_losing_the_primary(
    lan: Lan, cluster_hosts: tuple[Host, ...]
) -> None:
    lost, *others = cluster_hosts
    clients = [plain_client(host) for host in cluster_hosts]
    for index, client in enumerate(clients):
        client.set("by", index)
        assert clients[0].get("by") == str(index)
        memcached_client = pymemcache.Client(
            (cluster_hosts[index].machine.address, MEMCACHED_PORT),
            timeout=30,
            tls_context=lost.tls_context(MEMCACHED_PORT),
        )
        assert memcached_client.set("login", " ".join(APPLICATION_LOGIN.values()), noreply=False)
        assert memcached_client.get("by") == (str(index - 1).encode() if index else None)
        assert memcached_client.set("by", str(index), noreply=False)
    relay = adoption.lock_holder(others[0].cli.directory.relay_pid_file)
    assert relay is not None
    relay.send_signal(signal.SIGKILL)
    # The client reconnects and waits for the restarted relay.
    assert clients[1].get("by") == "2"
    addresses = [(host.machine.address, PLAIN_PORT) for host in others]
    options = relay_options(lost)
    with Writer(lan.machines[-1], addresses, ("plain",), **options).running() as writer:
        writer.wait_for_all()
        with lan.isolate(lost.machine):
            wait_until(
                lambda: primary_host(cluster_hosts, PLAIN_PORT, others[0]) in others,
                "the failover to another host",
            )
            writer.wait_for_all()
            # A client that was relayed through another host is notified that the primary is gone, and
            # retries.
            assert clients[1].get("by") == "2"
            admin = others[0].connect(PLAIN_PORT, is_admin=True)
            assert admin.config_get("maxmemory") == {"maxmemory": str(200 << 20)}
        wait_for_replicas(others[0], 2)
        writer.wait_for_all()
    for host in cluster_hosts:
        assert int(plain_client(host).get("plain")) >= writer.acknowledged["plain"]


@pytest.mark.extended("test_redis_py_discovers_the_primary_before_and_after_failover")
@pytest.mark.usefixtures("outside")
def test_every_host_answers_sentinel_queries(cluster_hosts: tuple[Host, ...]) -> None:
    addresses = {host.machine.address for host in cluster_hosts}
    for host in cluster_hosts:
        options = relay_options(host)
        with Sentinel([(host.machine.address, PLAIN_PORT)], sentinel_kwargs=options, **options) as sentinel:
            found = sentinel.discover_master("mymaster")
            assert found in [(address, PLAIN_PORT) for address in addresses]
            with sentinel.master_for("mymaster") as primary:
                primary.set("by", host.machine.address)
            others = sentinel.sentinels[0].sentinel_sentinels("mymaster")
            assert {(each["ip"], each["port"]) for each in others} == {
                (address, PLAIN_PORT) for address in addresses - {found[0]}
            }


@pytest.mark.extended
def test_converted_port_inherits_no_eviction_policy_on_any_host(hosts: tuple[Host, ...]) -> None:
    def policies() -> list[str]:
        return [eviction_policy(host.cli.config, PLAIN_PORT) for host in hosts]

    first, second, third = hosts
    first.up("--nodes", "1", "--replicas", "0", "--plain-port", str(PLAIN_PORT))
    second.join(first)
    wait_for_replicas(first, 1)
    wait_until(lambda: plain_client(first).set("job", "queued"), "the write")
    first.cli.succeed("up", "--redis-port", f"{PLAIN_PORT},timeout=60")
    assert second.cli.config.proxy_ports == first.cli.config.proxy_ports
    first.cli.succeed("config", "set", "maxmemory-policy", "allkeys-lru")
    third.join(second)
    wait_until(
        lambda: all(eviction_policy(host.cli.config, 0) == "allkeys-lru" for host in hosts), "the policy"
    )
    assert policies() == ["noeviction"] * 3

    second.cli.succeed("up", "--plain-port", str(PLAIN_PORT))
    assert [host.cli.config.port_numbers("plain") for host in hosts] == [(PLAIN_PORT,)] * 3
    assert policies() == ["noeviction"] * 3
    for host in hosts:
        assert plain_client(host).get("job") == "queued"
    third.cli.succeed("up", "--plain-port", f"{PLAIN_PORT},maxmemory-policy=allkeys-lfu")
    assert policies() == ["allkeys-lfu"] * 3
