"""Runners for startup time and the cost of an idle node."""

import contextlib
import time
from collections.abc import Iterator

from pycluster.bench import processes
from pycluster.bench.definitions.kinds.cluster import ClusterStart
from pycluster.bench.definitions.kinds.delays import ServerStart
from pycluster.bench.definitions.kinds.memory import IdleNode
from pycluster.bench.runners.durability import MEGABYTE
from pycluster.bench.runners.laps import Lap
from pycluster.bench.runners.setup import Measurements, Setup
from pycluster.bench.servers import (
    drop_in_server,
    is_serving_slots,
    running_process,
    running_server,
    server_pid,
)
from pycluster.runtime import clock
from pycluster.supervisor.changes.checks.ports import find_free_port_range

# How long a fresh server settles before it is considered idle.
IDLE_SETTLE_S = 1.0


def measure_idle_node(benchmark: IdleNode, setup: Setup) -> Measurements:
    with setup.server() as server:
        return idle_cost([server.pid], idle_s=benchmark.idle_quick_s if setup.quick else benchmark.idle_s)


def idle_cost(pids: list[int], *, idle_s: float) -> dict[str, float]:
    """Return the mean memory and CPU usage of idle processes over ``idle_s`` seconds."""
    time.sleep(IDLE_SETTLE_S)
    before_ns, start_ns = sum(map(processes.cpu_ns, pids)), time.monotonic_ns()
    time.sleep(idle_s)
    used_ns, elapsed_ns = sum(map(processes.cpu_ns, pids)) - before_ns, time.monotonic_ns() - start_ns
    memory = [processes.memory_use(pid) for pid in pids]
    return {
        "RSS": sum(use.rss_bytes for use in memory) / len(pids) / MEGABYTE,
        "PSS": sum(use.pss_bytes for use in memory) / len(pids) / MEGABYTE,
        "CPU": 100 * used_ns / elapsed_ns / len(pids),
    }


@contextlib.contextmanager
def server_start_laps(benchmark: ServerStart, setup: Setup) -> Iterator[Lap]:
    """Yield a lap that starts and stops one server."""
    kind = drop_in_server(setup.kind) if setup.kind.name == "pycluster" else setup.kind

    def lap(_turn: int) -> Measurements:
        start_ns = time.monotonic_ns()
        with running_server(kind, core=setup.cores.server):
            return {"time to PONG": (time.monotonic_ns() - start_ns) / 1_000_000}

    yield lap


def measure_cluster_start(benchmark: ClusterStart, setup: Setup) -> Measurements:
    base = find_free_port_range(benchmark.nodes)
    ports = range(base, base + benchmark.nodes)
    starting = list(ports)

    def all_serve() -> bool:
        while starting and is_serving_slots(starting[0]):
            del starting[0]
        return not starting

    argv = [setup.kind.argv[0], "up", "--dir", "cluster", "--port", str(base)]
    argv += ["--nodes", str(benchmark.nodes), "--replicas", str(benchmark.replicas)]
    start_ms = clock.monotonic_ms()
    with running_process("the cluster", argv, all_serve, core=None):
        started_s = (clock.monotonic_ms() - start_ms) / 1000
        idle_s = benchmark.idle_quick_s if setup.quick else benchmark.idle_s
        idle = idle_cost(list(map(server_pid, ports)), idle_s=idle_s)
    return {
        "time to ready": started_s,
        "idle node PSS": idle["PSS"],
        "idle node RSS": idle["RSS"],
        "idle node CPU": idle["CPU"],
    }
