"""Every kind of port at its limit of clients: `maxclients`, and the open file limit."""

import re
import resource
import select
import socket
import ssl
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from pathlib import Path

import attrs
import psutil
import pytest
from differential.wire import CLOSED, Wire, encode
from proxy.clusters import HOST, connect
from support.certificates import Authority
from support.command_line import CommandLine
from support.privileges import can_raise_hard_limits
from support.waiting import WAIT_TIMEOUT_S, wait_until

from pycluster.runtime.sockets.client_sockets import socket_path
from pycluster.supervisor.changes.checks.ports import find_free_port_range
from pycluster.supervisor.monitoring.connections.probe import Target, execute
from pycluster.supervisor.monitoring.connections.proxy_control import query_proxy_stats

pytestmark = pytest.mark.skipif(can_raise_hard_limits(), reason="the processes would raise their limits")

FILE_LIMIT = 400
NODE_CLIENTS = 238
REFUSAL = b"-ERR max number of clients reached\r\n"
NULL = b"*-1\r\n"
KEYS = (b"a", b"b")
"""One key of each shard."""


@attrs.frozen
class LimitedCluster:
    """Two shards and a Redis port's shard, each with a replica, under a low open file limit."""

    cli: CommandLine
    node_port: int
    redis_port: int
    cache_port: int
    memcached_port: int
    up_output: str
    tls: ssl.SSLContext

    @property
    def proxy_capacity(self) -> int:
        return int(re.findall(r"restricts the proxy to (\d+) clients over all its ports", self.up_output)[0])

    def node_total(self, field: str) -> int:
        """Return the sum of a field of `INFO clients` over all nodes, on the cluster's own connections."""
        config = self.cli.config
        replies = (
            execute(Target.for_local_node(config, plan), [("INFO", "clients")]) for plan in config.nodes
        )
        return sum(int(re.findall(rf"\b{field}:(\d+)", str(info))[0]) for [info] in replies)

    def proxy_clients(self) -> int:
        return sum(stats["connected_clients"] for stats in query_proxy_stats(self.cli.directory).values())

    @contextmanager
    def maxclients(self, count: int) -> Iterator[None]:
        self.cli.succeed("config", "set", "maxclients", str(count))
        try:
            yield
        finally:
            self.cli.succeed("config", "set", "maxclients", str(NODE_CLIENTS))


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[LimitedCluster]:
    folder, port = tmp_path_factory.mktemp("limits"), find_free_port_range(12)
    authority, cli = Authority.make(folder / "ca"), CommandLine(folder / "data")
    files = [arg for name, path in authority.issue("node").items() for arg in (f"--{name}", path)]
    with cli:
        output = attrs.evolve(cli, command_prefix=("prlimit", f"--nofile={FILE_LIMIT}")).succeed(
            *("up", "--detach", "--port", str(port), "--nodes", "4", "--replicas", "1", "--save", ""),
            *("--redis-port", f"{port + 9},timeout=30", "--cache-port", f"{port + 10},timeout=2"),
            *("--memcached-port", f"{port + 11}=cluster", "--proxy-workers", "1"),
            *(*files, "--tls-auth-clients", "no", "--cluster-node-timeout", "60000"),
        )
        tls = ssl.create_default_context(cafile=authority.certificate)
        yield LimitedCluster(cli, port, port + 9, port + 10, port + 11, output, tls)


@pytest.fixture
def stack(cluster: LimitedCluster) -> Iterator[ExitStack]:
    """Holds a test's connections. The next test starts without clients."""
    with ExitStack() as connections:
        yield connections
    wait_until(
        lambda: cluster.proxy_clients() == cluster.node_total("application_clients") == 0,
        "the clients to leave",
    )


def fill(stack: ExitStack, port: int) -> list[Wire]:
    """Connect until the port refuses a client, and return the admitted clients."""
    admitted: list[Wire] = []
    while (reply := (wire := stack.enter_context(Wire(port))).call(b"PING").raw) == b"+PONG\r\n":
        admitted.append(wire)
    assert (reply, wire.frames(1)) == (REFUSAL, [CLOSED])
    return admitted


def first_reply(connection: socket.socket, request: bytes) -> bytes:
    with connection:
        connection.settimeout(WAIT_TIMEOUT_S)
        connection.sendall(request)
        return connection.recv(1_000)


def block_all(cluster: LimitedCluster, wires: list[Wire]) -> None:
    for wire in wires:
        wire.send_raw(encode([b"BLPOP", KEYS[0], b"0"]))
    wait_until(lambda: cluster.node_total("blocked_clients") == len(wires), "all clients to block")


def test_ports_announce_what_they_can_serve(cluster: LimitedCluster, stack: ExitStack) -> None:
    assert f"restricts a node to {NODE_CLIENTS} clients" in cluster.up_output
    for port in (cluster.redis_port, cluster.cache_port):
        with connect(port) as client:
            announced = (int(client.config_get("maxclients")["maxclients"]), client.info()["maxclients"])
            assert announced == (cluster.proxy_capacity,) * 2
    with Wire(cluster.redis_port) as wire:
        refusal = wire.call(b"CONFIG", b"SET", b"maxclients", b"%d" % (NODE_CLIENTS + 1))
        assert refusal.text.endswith(b"try with %d" % cluster.proxy_capacity)
    stats = first_reply(socket.create_connection((HOST, cluster.memcached_port)), b"stats\r\n")
    assert b"STAT max_connections %d\r\n" % cluster.proxy_capacity in stats
    assert len(fill(stack, cluster.node_port)) == NODE_CLIENTS


def test_info_counts_the_clients_that_the_proxy_refuses(cluster: LimitedCluster, stack: ExitStack) -> None:
    with connect(cluster.cache_port) as client:
        before = client.info("stats")["rejected_connections"]
        fill(stack, cluster.cache_port)
        assert client.info("stats")["rejected_connections"] == before + 1


def test_full_proxy_keeps_blocked_clients_of_all_ports_through_a_restart(
    cluster: LimitedCluster, stack: ExitStack
) -> None:
    at_cache_port = [stack.enter_context(Wire(cluster.cache_port)) for _ in range(40)]
    assert {wire.call(b"PING").raw for wire in at_cache_port} == {b"+PONG\r\n"}
    at_redis_port = fill(stack, cluster.redis_port)
    assert len(at_cache_port) + len(at_redis_port) == cluster.proxy_capacity
    blocked = [*at_cache_port[1:], *at_redis_port[1:]]
    block_all(cluster, blocked)
    cluster.cli.succeed("restart", "proxy")
    assert fill(stack, cluster.cache_port) == []
    memcached = socket.create_connection((HOST, cluster.memcached_port))
    assert first_reply(memcached, b"get a\r\n") == b"SERVER_ERROR max number of clients reached\r\n"
    for wires in (at_cache_port, at_redis_port):
        wires[0].call(b"RPUSH", KEYS[0], *[b"job"] * (len(wires) - 1))
    assert {wire.frames(1)[0].items[1].text for wire in blocked} == {b"job"}


def test_clients_that_connect_during_a_proxy_restart_displace_nobody(
    cluster: LimitedCluster, stack: ExitStack
) -> None:
    admitted = fill(stack, cluster.redis_port)
    newcomers = []
    with ThreadPoolExecutor(1) as pool:
        restart = pool.submit(cluster.cli.succeed, "restart", "proxy")
        while not restart.done():
            with ExitStack() as attempt:
                if fill(attempt, cluster.cache_port):
                    newcomers.append(stack.enter_context(attempt.pop_all()))
        restart.result()
    assert newcomers == []
    assert {wire.call(b"PING").raw for wire in admitted} == {b"+PONG\r\n"}


def test_proxy_completes_its_refusals_before_it_exits(cluster: LimitedCluster, stack: ExitStack) -> None:
    fill(stack, cluster.redis_port)
    with ThreadPoolExecutor(1) as pool:
        restart = pool.submit(cluster.cli.succeed, "restart", "proxy")
        while not restart.done():
            # A port with TLS waits for a silent client's first bytes, so a refusal is always pending.
            assert first_reply(socket.create_connection((HOST, cluster.redis_port)), b"") == REFUSAL
        restart.result()


def test_request_that_needs_more_links_than_are_left_is_refused_alone(
    cluster: LimitedCluster, stack: ExitStack
) -> None:
    first, second, *others = fill(stack, cluster.cache_port)
    assert {wire.call(b"SUBSCRIBE", b"news").items[0].text for wire in others} == {b"subscribe"}
    for wire in others:
        # Each shard publishes its own keyspace events, so this needs a further link.
        wire.send_raw(encode([b"PSUBSCRIBE", b"__key*"]))
    replies = {wire.frames(1)[0].raw for wire in others}
    assert REFUSAL in replies
    assert len(replies) == 2
    assert {wire.call(b"PING").items[0].text for wire in others} == {b"pong"}
    # A client's idle link makes room for its next one.
    assert [first.call(b"BLPOP", key, b"0.01").raw for key in KEYS] == [NULL, NULL]
    transaction = [(b"WATCH", KEYS[0]), (b"MULTI",), (b"EXISTS", KEYS[0]), (b"EXEC",)]
    assert second.exchange(transaction)[-1].raw == b"*1\r\n:0\r\n"


def test_cluster_and_admitted_clients_find_room_in_full_nodes(
    cluster: LimitedCluster, stack: ExitStack, tmp_path: Path
) -> None:
    with cluster.maxclients(3), ExitStack() as clients:
        at_cache_port, at_redis_port = (
            fill(clients, port) for port in (cluster.cache_port, cluster.redis_port)
        )
        assert (len(at_cache_port), len(at_redis_port)) == (3, 3)
        nodes = cluster.cli.complete_status()["nodes"]
        for node in nodes:
            fill(clients, node["port"])
        block_all(cluster, at_cache_port[1:])
        assert at_cache_port[0].call(b"SUBSCRIBE", b"news").items[0].text == b"subscribe"
        cluster.cli.succeed("backup", str(tmp_path / "backup"))
        # The restarted primary replicates from a full node, and the Redis port's clients move to that node.
        primary = next(node for node in nodes if node["plain_port"] and node["role"] == "primary")
        cluster.cli.succeed("restart", primary["name"])
        assert {wire.call(b"SET", b"key", b"1").raw for wire in at_redis_port} == {b"+OK\r\n"}
        assert at_redis_port[0].call(b"WAIT", b"1", b"30000").raw == b":1\r\n"
        status = cluster.cli.complete_status()
        assert {node["state"] for node in status["nodes"]} == {"serving"}
        assert (status["state"], {each["kind"] for each in status["findings"]}) == (
            "degraded",
            {"client-limit"},
        )


def test_tls_unix_and_silent_clients_get_the_error(cluster: LimitedCluster, stack: ExitStack) -> None:
    with cluster.maxclients(1):
        for port in (cluster.node_port, cluster.cache_port):
            assert len(fill(stack, port)) == 1
            encrypted = cluster.tls.wrap_socket(socket.create_connection((HOST, port)), server_hostname=HOST)
            assert first_reply(encrypted, b"PING\r\n") == REFUSAL
            assert first_reply(socket.create_connection((HOST, port)), b"") == REFUSAL
            local = socket.socket(socket.AF_UNIX)
            local.connect(str(socket_path(cluster.cli.path, port)))
            assert first_reply(local, b"PING\r\n") == REFUSAL


def test_failed_internal_login_gives_no_place_in_a_full_node(
    cluster: LimitedCluster, stack: ExitStack
) -> None:
    with cluster.maxclients(1):
        fill(stack, cluster.node_port)
        wire = stack.enter_context(Wire(cluster.node_port))
        denial, refusal, end = wire.exchange(
            [(b"AUTH", b"internal connection", b"wrong"), (b"PING",), (b"PING",)]
        )
        assert (denial.text[:9], refusal.raw, end) == (b"WRONGPASS", REFUSAL, CLOSED)


def test_silent_crowd_does_not_lock_the_supervisor_out(cluster: LimitedCluster, stack: ExitStack) -> None:
    fill(stack, cluster.node_port)
    crowd = [stack.enter_context(Wire(cluster.node_port)) for _ in range(FILE_LIMIT - NODE_CLIENTS)]
    target = Target.for_local_node(cluster.cli.config, cluster.cli.config.nodes[0])
    assert execute(target, [("SAVE",)], timeout_s=WAIT_TIMEOUT_S) == ["OK"]
    assert {wire.read_to_end() for wire in crowd} == {REFUSAL}


@pytest.mark.parametrize("kind", ["node", "proxy"])
def test_process_without_any_descriptor_serves_its_clients_and_does_not_spin(
    cluster: LimitedCluster, stack: ExitStack, kind: str
) -> None:
    port = cluster.node_port if kind == "node" else cluster.cache_port
    admitted = stack.enter_context(Wire(port))
    pid = int(re.findall(rb"process_id:(\d+)", admitted.call(b"INFO", b"server").text)[0])
    resource.prlimit(pid, resource.RLIMIT_NOFILE, (4, FILE_LIMIT))
    try:
        waiting = stack.enter_context(Wire(port))
        before_s = sum(psutil.Process(pid).cpu_times()[:2])
        assert select.select([waiting], [], [], 1.0)[0] == []
        assert sum(psutil.Process(pid).cpu_times()[:2]) - before_s < 0.2
        assert admitted.call(b"DBSIZE").kind == b":"
    finally:
        resource.prlimit(pid, resource.RLIMIT_NOFILE, (FILE_LIMIT, FILE_LIMIT))
    assert waiting.call(b"PING").raw == b"+PONG\r\n"
