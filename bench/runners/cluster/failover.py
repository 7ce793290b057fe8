"""Runner for the write downtime when a primary crashes, hangs or switches over."""

import contextlib
import functools
import os
import signal
import statistics
import time
from collections.abc import Iterator

from pycluster.bench.definitions.kinds import Failover
from pycluster.bench.runners.durability import wait_for
from pycluster.bench.servers import BenchError, ServerKind, find_free_ports, info, running_server, send_inline
from pycluster.bench.wire import Connection, encode
from pycluster.client import Address, Cluster, ClusterError
from pycluster.supervisor.testing.local_cluster import LocalCluster

PRIMARIES, NODES = 3, 6
KEYS = ("b", "c", "a")
"""One key for each primary."""
MIN_UPTIME_S = 3.3
"""Each primary serves for more than three seconds before the next fault is injected."""
OBSERVATION_PERIOD_S = 1.0
FAILOVER_TIMEOUT_S = 60.0
CLIENT_TIMEOUT_S = 0.5
"""A paused server keeps its sockets open, so a client without a timeout would hang."""
FILL_BYTES = 1_000_000


def measure_failover(benchmark: Failover, kind: ServerKind, *, quick: bool) -> dict[str, float]:
    """Inject faults repeatedly into one cluster while a client writes.

    Raises:
        BenchError: The cluster failed to start, or no replica was promoted within a minute.
    """
    times = benchmark.times_quick if quick else benchmark.times
    if kind.name != "pycluster":
        # Killed peers are not restarted, so each shard can fail over only once.
        times = min(times, PRIMARIES)
    gaps_ms, losses = [], 0
    with running_cluster(kind, benchmark.node_timeout_ms) as ports, connect_cluster(ports) as client:
        for index in range(0 if quick else benchmark.fill_bytes // FILL_BYTES):
            client.set(f"{{{KEYS[index % PRIMARIES]}}}:{index}", b"x" * FILL_BYTES)
        for index in range(times):
            key = KEYS[index % PRIMARIES]
            _write_for_duration(client, key, MIN_UPTIME_S)
            gap_ms, lost = _inject_fault(benchmark, client, key)
            gaps_ms.append(gap_ms)
            losses += lost
            wait_for(functools.partial(_is_healthy, kind, ports), what="the replicas to sync")
    return {
        "longest gap": max(gaps_ms),
        "median gap": statistics.median(gaps_ms),
        "writes lost a time": losses / times,
    }


def _inject_fault(benchmark: Failover, client: Cluster[bytes], key: str) -> tuple[float, int]:
    """Inject the fault into the primary of ``key``. Return the longest write gap in ms and the lost
    writes.
    """
    primary, replica = primary_and_replica(client, key)
    acknowledged = _write_for_duration(client, key, 0.05)
    last = time.monotonic()
    if benchmark.fault == "handover":
        with contextlib.closing(Connection(replica.port)) as connection:
            connection.send(encode(("CLUSTER", "FAILOVER")))
            return _measure_write_gap(client, key, last)[0], 0
    pid = int(info(primary.port, "server")["process_id"])
    os.kill(pid, signal.SIGKILL if benchmark.fault == "kill" else signal.SIGSTOP)
    gap_ms, first = _measure_write_gap(client, key, last)
    with contextlib.suppress(ProcessLookupError):
        os.kill(pid, signal.SIGCONT)
    return gap_ms, max(acknowledged - first, 0)


def _write_for_duration(client: Cluster[bytes], key: str, seconds: float) -> int:
    """Increment ``key`` for ``seconds`` and return the last acknowledged value."""
    end, value = time.monotonic() + seconds, 0
    while time.monotonic() < end:
        value = client.incr(key)
    return value


def _measure_write_gap(client: Cluster[bytes], key: str, last: float) -> tuple[float, int]:
    """Keep incrementing ``key``. Return the longest write gap in ms and the value that survived the fault."""
    longest, first, end = 0.0, None, time.monotonic() + OBSERVATION_PERIOD_S
    while time.monotonic() < end or first is None:
        if time.monotonic() - last > FAILOVER_TIMEOUT_S:
            raise BenchError(f"no replica was promoted within {FAILOVER_TIMEOUT_S:.0f} s")
        with contextlib.suppress(ClusterError):
            value = client.incr(key)
            first = value - 1 if first is None else first
            now = time.monotonic()
            longest, last = max(longest, now - last), now
    return 1_000 * longest, first


def connect_cluster(ports: list[int], timeout_s: float = CLIENT_TIMEOUT_S) -> Cluster[bytes]:
    """Return a client seeded with all ports, so that it finds the cluster even if some nodes are down."""
    seeds = [("127.0.0.1", port) for port in ports]
    return Cluster("127.0.0.1", ports[0], seeds=seeds, timeout_s=timeout_s)


def primary_and_replica(client: Cluster[bytes], key: str) -> tuple[Address, Address]:
    """Return the addresses of the primary of ``key`` and of its replica."""
    slot = client.execute("CLUSTER", "KEYSLOT", key)
    for start, end, primary, *replicas in client.execute("CLUSTER", "SLOTS"):
        if start <= slot <= end and replicas:
            return Address("127.0.0.1", primary[1]), Address("127.0.0.1", replicas[0][1])
    raise BenchError("the key's primary has no replica")


@contextlib.contextmanager
def running_cluster(kind: ServerKind, node_timeout_ms: int) -> Iterator[list[int]]:
    """Run a cluster of three primaries with one replica each, and yield their ports."""
    settings = {"cluster-node-timeout": str(node_timeout_ms)}
    if kind.name == "pycluster":
        with LocalCluster(nodes=NODES, replicas=1, settings=settings) as cluster:
            ports = [address[1] for address in cluster.addresses]
            wait_for(functools.partial(_is_healthy, kind, ports), what="the replicas to sync")
            yield ports
        return
    with contextlib.ExitStack() as stack:
        bus_ports = [find_free_ports(1, start=20_000 + 500 * index, end=24_000) for index in range(NODES)]
        servers = []
        for bus_port in bus_ports:
            options = ("--cluster-enabled", "yes", "--cluster-port", str(bus_port))
            timeout_options = ("--cluster-node-timeout", str(node_timeout_ms))
            servers.append(
                stack.enter_context(running_server(kind, core=None, options=(*options, *timeout_options)))
            )
        ports = [server.port for server in servers]
        _form_cluster(ports, bus_ports)
        wait_for(
            functools.partial(_is_healthy, kind, ports), what=f"the {kind.name} cluster to become healthy"
        )
        yield ports


def _form_cluster(ports: list[int], bus_ports: list[int]) -> None:
    """Form a cluster from Valkey or Redis servers."""

    def run_commands(port: int, *commands: tuple[str, ...]) -> None:
        with contextlib.closing(Connection(port)) as connection:
            connection.run(commands)

    slots_per_primary = 16_384 // PRIMARIES + 1
    for index, port in enumerate(ports[:PRIMARIES]):
        last = min((index + 1) * slots_per_primary, 16_384) - 1
        run_commands(port, ("CLUSTER", "ADDSLOTSRANGE", str(index * slots_per_primary), str(last)))
    meet_commands = (
        ("CLUSTER", "MEET", "127.0.0.1", str(port), str(bus_port))
        for port, bus_port in zip(ports[1:], bus_ports[1:], strict=True)
    )
    run_commands(ports[0], *meet_commands)
    for index, port in enumerate(ports[PRIMARIES:]):
        primary = send_inline(ports[index], b"CLUSTER", b"MYID").split()[1].decode()
        wait_for(functools.partial(_knows_node, port, primary), what="CLUSTER MEET to propagate")
        run_commands(port, ("CLUSTER", "REPLICATE", primary))


def _knows_node(port: int, node_id: str) -> bool:
    return node_id.encode() in send_inline(port, b"CLUSTER", b"NODES")


def _is_healthy(kind: ServerKind, ports: list[int]) -> bool:
    """Return whether all slots are served and every running replica is connected to its primary."""
    alive = [port for port in ports if send_inline(port, b"PING")]
    if kind.name == "pycluster" and len(alive) < len(ports):
        return False
    states = [info(port, "replication") for port in alive]
    links = [state["master_link_status"] for state in states if state.get("role") == "slave"]
    return all(b"cluster_state:ok" in send_inline(port, b"CLUSTER", b"INFO") for port in alive) and set(
        links
    ) <= {"up"}
