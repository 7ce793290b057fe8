"""A shard that stays unavailable fails only the requests for its own keys, after a bounded wait."""

from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, ExitStack, closing, contextmanager

import pytest
from differential.memcached_pair import MemcachedWire
from differential.wire import CLOSED, Wire, encode
from proxy.clusters import ProxiedCluster, connect, proxied_cluster
from proxy.comparison import commands
from support.processes import kill_process, suspended
from support.waiting import wait_until

TIMEOUT_S = 2

Outage = Callable[[ProxiedCluster, str], AbstractContextManager[None]]
"""Makes the shard of a key unavailable for the duration of a block."""


@pytest.fixture(scope="module")
def cluster() -> Iterator[ProxiedCluster]:
    """Two shards without replicas."""
    with proxied_cluster(nodes=2, timeout_s=TIMEOUT_S) as running:
        yield running


@contextmanager
def crashed(cluster: ProxiedCluster, key: str) -> Iterator[None]:
    """Kill the node while the supervisor, which would restart it, is suspended."""
    primary = cluster.primary_of(key)
    with suspended(cluster.cli.supervisor.pid):
        kill_process(primary.pid)
        yield


def hung(cluster: ProxiedCluster, key: str) -> AbstractContextManager[None]:
    return suspended(cluster.primary_of(key).pid)


@pytest.mark.parametrize(
    "outage", [crashed, pytest.param(hung, marks=pytest.mark.extended("the same test with a crash"))]
)
def test_unavailable_shard_fails_only_its_own_keys(cluster: ProxiedCluster, outage: Outage) -> None:
    lost, healthy = cluster.key_per_shard("k")
    lines = [f"INCR {healthy}", f"GET {lost}", f"INCR {healthy}", f"MGET {healthy} {lost}"]
    lines += ["DBSIZE", "PING"]
    with (
        Wire(cluster.port) as wire,
        Wire(cluster.port) as subscriber,
        connect(cluster.port) as bystander,
        closing(MemcachedWire(cluster.memcached_port)) as cache,
    ):
        wire.exchange(commands(f"MSET {lost} old {healthy} 0"))
        subscriber.exchange(commands("HELLO 3"))
        subscriber.send_raw(encode([b"SSUBSCRIBE", lost.encode()]))
        assert subscriber.frames(1)[0].items[0].text == b"ssubscribe"
        timeouts = cluster.stat("timeouts")
        with outage(cluster, lost):
            wire.send_raw(b"".join(map(encode, commands(*lines))))
            assert bystander.set(f"{{{healthy}}}other", 1)
            assert cache.exchange(f"get {lost}\r\n".encode()).startswith(b"SERVER_ERROR ")
            codes = [frame.text.split()[0] for frame in wire.frames(len(lines))]
            assert codes == b"1 CLUSTERDOWN 2 CLUSTERDOWN CLUSTERDOWN PONG".split()
            assert cache.exchange(f"incr {healthy} 1\r\n".encode()) == b"3\r\n"
            if outage is crashed:
                assert subscriber.frames(1) == [CLOSED]
            with connect(cluster.port, db=1, client_name="new") as new_client:
                assert new_client.set(healthy, 1)
            if outage is crashed:
                assert wire.call(b"INFO", b"keyspace").text.startswith(b"CLUSTERDOWN ")
                assert cache.exchange(b"stats\r\n").startswith(b"SERVER_ERROR ")
                info = bystander.info()
                assert (info["proxy_shards_reporting"], "used_memory" in info) == (1, False)

        # The node's late replies to the failed requests must not be taken for replies to these.
        def is_recovered() -> bool:
            reply = wire.call(b"SET", b"{%s}new" % lost.encode(), b"new")
            assert reply.text.split()[0] in (b"OK", b"CLUSTERDOWN", b"NOACK")
            return not reply.is_error

        wait_until(is_recovered, "the shard to serve again")
        assert wire.exchange(commands(f"MGET {{{lost}}}new {healthy}"))[0].raw == encode([b"new", b"3"])
    assert cluster.stat("timeouts") > timeouts


def test_write_that_a_hung_node_may_still_execute_is_not_reported_as_clusterdown(
    cluster: ProxiedCluster,
) -> None:
    with Wire(cluster.port) as wire, connect(cluster.primary_of("n").port) as node:
        wire.call(b"SET", b"n", b"0")
        with hung(cluster, "n"):
            code = wire.call(b"INCR", b"n").text.split()[0]
        assert code == b"NOACK"
        assert node.get("n") in (b"0", b"1")


def test_timed_out_change_of_state_closes_the_connection(cluster: ProxiedCluster) -> None:
    with ExitStack() as stack:
        wires = {
            line: stack.enter_context(Wire(cluster.port))
            for line in (
                "SELECT 1",
                "AUTH a b",
                "WATCH k",
                "SUBSCRIBE news",
                "PSUBSCRIBE n*",
                "SSUBSCRIBE news",
            )
        }
        for wire in wires.values():
            assert wire.call(b"CLIENT", b"SETNAME", b"admitted").text == b"OK"
        for primary in cluster.primaries():
            stack.enter_context(suspended(primary.pid))
        for line, wire in wires.items():
            wire.send_raw(b"".join(map(encode, commands(line, "SET k misplaced"))))
        for wire in wires.values():
            error, write = wire.frames(2)
            assert (error.text.split()[0], write) == (b"CLUSTERDOWN", CLOSED)


def test_blocked_command_outlasts_the_timeout(cluster: ProxiedCluster) -> None:
    with Wire(cluster.port) as blocked, Wire(cluster.port) as other:
        blocked.send_raw(encode([b"BLPOP", b"jobs", b"0"]))
        cluster.wait_for_blocked_clients(1)
        assert other.call(b"BLPOP", b"none", b"%.1f" % (TIMEOUT_S + 0.3)).is_null
        other.call(b"RPUSH", b"jobs", b"job")
        assert blocked.frames(1)[0].raw == encode([b"jobs", b"job"])
