"""Runners for the README's cluster at each kind of port."""

import contextlib
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from functools import partial
from pathlib import Path

import attrs
import psutil

from pycluster.bench import processes
from pycluster.bench.definitions.kinds.ports import (
    PORT_KINDS,
    PortsIdle,
    PortsLoad,
    PortsMemory,
    port_metric_name,
)
from pycluster.bench.errors import BenchError
from pycluster.bench.fill import fill
from pycluster.bench.runners.durability import (
    MEGABYTE,
    NO_SYNC_DELAY_OPTIONS,
    UNLIMITED_REPLICA_BUFFER,
    start_replication,
)
from pycluster.bench.runners.idle import IDLE_SETTLE_S, idle_cost
from pycluster.bench.runners.laps import Lap, alternate, connect_load
from pycluster.bench.runners.setup import Measurements, Setup
from pycluster.bench.servers import (
    STORE_PERSISTENCE_OPTIONS,
    Server,
    ServerKind,
    info,
    running_process,
    running_server,
    send_inline,
    server_pid,
    temporary_directory,
    wait_for,
)
from pycluster.bench.wire import Connection, encode, execute
from pycluster.supervisor.changes.checks.ports import find_free_port_range

SHARDED_NODES, NODES_PER_PORT = 6, 2
LAG_MAX_S = 60.0
"""A high limit, so that an overloaded server shows a lower throughput instead of skipped operations."""
STARTUP_S = 5.0
"""A new cluster is still busy for a few seconds after its replicas have connected."""
MEMORY_HOLDER_NAME = "memory-keeper"
KEY = "key:000000000000"
"""The first key of `fill`."""


@attrs.frozen(kw_only=True)
class Deployment:
    """The README's cluster, or a peer with one replica.

    Attributes:
        ports: The port number of each kind of port. A peer has the same number for all kinds.
        node_ports: The ports of all primaries and replicas.
        members: All server processes.
        directory: The cluster directory. A peer has none.
    """

    ports: Mapping[str, int]
    node_ports: Sequence[int]
    members: Sequence[Server]
    directory: Path | None = None

    def needs_cluster_client(self, port: int) -> bool:
        """Return whether ``port`` serves only some of the slots."""
        return port in self.node_ports and self.members[0].kind.name == "pycluster"

    def per_port(self, measure: Callable[[int], Measurements], turn: int = 0) -> Measurements:
        """Measure each distinct port number once, and name the results after the kinds of port."""
        ports = list(dict.fromkeys(self.ports.values()))
        results = dict(zip(ports, alternate(turn, *(partial(measure, port) for port in ports)), strict=True))
        return {
            port_metric_name(name, kind): value
            for kind, port in self.ports.items()
            for name, value in results[port].items()
        }

    def cpu_ns(self) -> int:
        """Return the total CPU time."""
        return sum(processes.cpu_ns(member.pid) for member in self.members)

    def pss_bytes(self) -> int:
        """Return the total PSS. A memory holder is skipped, because it reports its node's memory."""
        pids = (each.pid for each in self.members if psutil.Process(each.pid).name() != MEMORY_HOLDER_NAME)
        return sum(processes.memory_use(pid).pss_bytes for pid in pids)

    def wait_until_idle(self) -> None:
        """Wait until the replicas have applied their backlog, so that it does not delay the next lap."""
        for member in self.members:
            processes.wait_until_idle(member.pid)


def running_deployment(
    kind: ServerKind,
    *,
    with_plain_port: bool = False,
    core: int | None = None,
    options: Sequence[str] = (),
    directory_name: str = "cluster",
) -> contextlib.AbstractContextManager[Deployment]:
    """Run the README's cluster with default settings, or a peer with one replica and the same AOF.

    A plain port adds two nodes to the cluster, which would distort its memory and its idle cost.
    All processes are pinned to ``core``, unless it is None. ``options`` are added to those of `up` or of the
    peer's servers.
    """
    if kind.name == "pycluster":
        return _running_cluster(kind, with_plain_port, core, options, directory_name)
    return _running_peer(kind, core, options)


@contextlib.contextmanager
def ports_laps(benchmark: PortsLoad, deployment: Deployment) -> Iterator[Lap]:
    """Write the benchmark's keys, and yield a lap that loads each port in turn."""
    deployment = attrs.evolve(deployment, ports={kind: deployment.ports[kind] for kind in benchmark.ports})
    with contextlib.ExitStack() as stack:
        loads = {
            port: _connect(stack, benchmark, deployment, port) for port in set(deployment.ports.values())
        }
        deployment.wait_until_idle()

        def measure(port: int) -> Measurements:
            lead_in_end = time.monotonic() + benchmark.lead_in_s
            while time.monotonic() < lead_in_end:
                loads[port]()
            measurements = loads[port]()
            deployment.wait_until_idle()
            return measurements

        yield partial(deployment.per_port, measure)


def measure_ports_idle(benchmark: PortsIdle, setup: Setup) -> Measurements:
    """Measure the total CPU usage and PSS of all processes."""
    with running_deployment(setup.kind) as deployment:
        deployment.wait_until_idle()
        time.sleep(0 if setup.quick else STARTUP_S)
        pids = [member.pid for member in deployment.members]
        mean = idle_cost(pids, idle_s=benchmark.idle_quick_s if setup.quick else benchmark.idle_s)
        return {"CPU": mean["CPU"] * len(pids), "PSS": deployment.pss_bytes() / MEGABYTE}


def measure_ports_memory(benchmark: PortsMemory, setup: Setup) -> Measurements:
    """Fill a new deployment through each port, and divide the payload by the PSS of all processes."""
    keys = benchmark.keys_quick if setup.quick else benchmark.keys

    def measure(kind: str) -> float:
        with running_deployment(setup.kind, with_plain_port=kind == "plain port") as deployment:
            port = deployment.ports[kind]
            _fill(benchmark, deployment, port, keys)
            wait_for(lambda: sum(map(_key_count, deployment.node_ports)) == 2 * keys, what="the replicas")
            # A peer's forked rewrite would hold half of the PSS, in a process that is not counted.
            wait_for(lambda: not any(map(_is_rewriting, deployment.node_ports)), what="the rewrites")
            time.sleep(IDLE_SETTLE_S)
            pss_bytes = deployment.pss_bytes()
        return keys * (benchmark.key_size + benchmark.value_size) / MEGABYTE / (pss_bytes / 1e9)

    if setup.kind.name == "pycluster":
        results = [measure(kind) for kind in PORT_KINDS]
    else:
        results = [measure(PORT_KINDS[0])] * len(PORT_KINDS)
    return {port_metric_name("data per GB", kind): results[index] for index, kind in enumerate(PORT_KINDS)}


def _fill(benchmark: PortsLoad | PortsMemory, deployment: Deployment, port: int, keys: int) -> None:
    cluster = deployment.needs_cluster_client(port)
    fill(port, keys=keys, key_size=benchmark.key_size, value_size=benchmark.value_size, cluster=cluster)


def _connect(
    stack: contextlib.ExitStack, benchmark: PortsLoad, deployment: Deployment, port: int
) -> Callable[[], Measurements]:
    """Write the keys, and return a function that runs the load on ``port`` for ``lap_s``."""
    if benchmark.pipelines:
        # The keys of earlier rows would determine the cost of KEYS.
        execute(port, ("FLUSHALL",))
    _fill(benchmark, deployment, port, benchmark.keys)
    if benchmark.pipelines:
        requests = [(b"".join(map(encode, pipeline)), len(pipeline)) for pipeline in benchmark.pipelines]
        exchange = partial(_exchange, stack.enter_context(Connection(port)), requests)
        return partial(_repeat, exchange, deployment, benchmark.lap_s)
    cluster = deployment.needs_cluster_client(port)
    if cluster and benchmark.keys == 1:
        # A cluster client would open a connection to every primary.
        port, cluster = primary_port(port, KEY), False
    if benchmark.client == "redis-py":
        # A test dependency, which `scripts/bench --list` does not install.
        import redis

        client = stack.enter_context(redis.Redis("127.0.0.1", port))
        if benchmark.writes:
            # The hash tag selects the primary of `KEY`.
            queue = f"{{{KEY}}}:queue"
            stack.callback(client.delete, queue)
            push = partial(client.lpush, queue, bytes(benchmark.value_size))
            return partial(_repeat, push, deployment, benchmark.lap_s)
        return partial(_repeat, partial(_check_get, partial(client.get, KEY)), deployment, benchmark.lap_s)
    if benchmark.client == "reconnecting":
        return partial(
            _repeat, partial(_check_get, partial(_connect_and_get, port)), deployment, benchmark.lap_s
        )
    return connect_load(
        port,
        deployment.members,
        cluster=cluster,
        rate=benchmark.rate,
        connections=benchmark.connections,
        pipeline=benchmark.pipeline,
        keys=benchmark.keys,
        key_size=benchmark.key_size,
        value_size=benchmark.value_size,
        reads=benchmark.reads,
        writes=benchmark.writes,
        duration_s=benchmark.lap_s,
        lag_max_s=LAG_MAX_S,
        spin=benchmark.rate is not None,
    )


def _repeat(operation: Callable[[], object], deployment: Deployment, duration_s: float) -> Measurements:
    """Call ``operation`` for ``duration_s``. Return its rate, and its mean times in microseconds."""
    before_ns = deployment.cpu_ns()
    start, calls, elapsed_s = time.monotonic(), 0, 0.0
    while elapsed_s < duration_s:
        operation()
        calls, elapsed_s = calls + 1, time.monotonic() - start
    used_ns = deployment.cpu_ns() - before_ns
    return {
        "time": elapsed_s / calls * 1e6,
        "cpu per op": used_ns / calls / 1_000,
        "throughput": calls / elapsed_s,
    }


def _exchange(connection: Connection, requests: Sequence[tuple[bytes, int]]) -> None:
    for request, replies in requests:
        connection.send(request)
        connection.receive(replies)


def _check_get(get: Callable[[], object]) -> None:
    if not isinstance(reply := get(), bytes):
        raise BenchError(f"GET {KEY} returned {reply!r} instead of the value")


def _connect_and_get(port: int) -> object:
    with Connection(port) as connection:
        return connection.call(encode(("GET", KEY)))


def primary_port(node_port: int, key: str) -> int:
    """Return the port of the primary that owns ``key``."""
    reply = send_inline(node_port, b"EXISTS", key.encode())
    return int(reply.rpartition(b":")[2]) if reply.startswith(b"-MOVED") else node_port


def _is_rewriting(port: int) -> bool:
    persistence = info(port, "persistence")
    return "1" in (persistence["aof_rewrite_in_progress"], persistence["aof_rewrite_scheduled"])


def _key_count(port: int) -> int:
    return int(info(port, "keyspace").get("db0", "keys=0").partition(",")[0].removeprefix("keys="))


@contextlib.contextmanager
def _running_cluster(
    kind: ServerKind,
    with_plain_port: bool,
    core: int | None,
    extra_options: Sequence[str],
    directory_name: str,
) -> Iterator[Deployment]:
    options = {"Redis port": "--redis-port", "cache port": "--cache-port"}
    nodes = SHARDED_NODES + NODES_PER_PORT
    if with_plain_port:
        options["plain port"] = "--plain-port"
        nodes += NODES_PER_PORT
    base = find_free_port_range(nodes + len(options))
    node_ports = range(base, base + nodes)
    ports = {name: port for port, name in enumerate(options, base + nodes)}
    argv = [kind.argv[0], "up", "--dir", directory_name, "--port", str(base), "--nodes", str(SHARDED_NODES)]
    argv += ["--replicas", "1", *(f"{options[name]}={port}" for name, port in ports.items()), *extra_options]

    def is_ready() -> bool:
        if any(send_inline(port, b"DBSIZE") != b":0" for port in ports.values()):
            return False
        links = [info(port, "replication").get("master_link_status") for port in node_ports]
        return links.count("up") == nodes // 2

    with (
        temporary_directory() as parent,
        running_process("the cluster", argv, is_ready, core=core, directory=parent) as supervisor_pid,
    ):
        pids = {
            supervisor_pid,
            *(each.pid for each in psutil.Process(supervisor_pid).children(recursive=True)),
        }
        if not pids.issuperset(map(server_pid, node_ports)):
            raise BenchError("a node does not descend from the supervisor, so its usage would be omitted")
        yield Deployment(
            ports={"node port": base, **ports},
            node_ports=node_ports,
            members=[Server(kind=kind, port=base, pid=pid) for pid in pids],
            directory=parent / directory_name,
        )
        # An empty cluster stops without writing large snapshots.
        for port in ports.values():
            execute(port, ("FLUSHALL",))


@contextlib.contextmanager
def _running_peer(kind: ServerKind, core: int | None, extra_options: Sequence[str]) -> Iterator[Deployment]:
    replica_options = (*STORE_PERSISTENCE_OPTIONS, *extra_options)
    options = (*replica_options, *NO_SYNC_DELAY_OPTIONS, *UNLIMITED_REPLICA_BUFFER)
    with (
        running_server(kind, core=core, options=options) as primary,
        running_server(kind, core=core, options=replica_options) as replica,
    ):
        start_replication(replica.port, primary.port)
        yield Deployment(
            ports=dict.fromkeys(PORT_KINDS, primary.port),
            node_ports=(primary.port, replica.port),
            members=(primary, replica),
        )
