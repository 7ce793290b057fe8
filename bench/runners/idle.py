"""Runners for startup time and the cost of an idle node."""

import contextlib
import functools
import json
import statistics
import subprocess
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path

from pycluster.bench import processes
from pycluster.bench.definitions.kinds import ClusterStart, IdleNode, ServerStart
from pycluster.bench.servers import (
    BenchError,
    ServerKind,
    drop_in_server,
    find_free_ports,
    pycluster_command,
    running_server,
    send_inline,
    stop,
    wait_until,
)
from pycluster.runtime import clock

# How long a fresh server settles before it is considered idle.
IDLE_SETTLE_S = 1.0
MEGABYTE = 1_000_000


def measure_idle_node(
    benchmark: IdleNode, kind: ServerKind, *, quick: bool, core: int | None
) -> dict[str, float]:
    with running_server(kind, core=core) as server:
        return _idle_cost([server.pid], idle_s=benchmark.idle_quick_s if quick else benchmark.idle_s)


def _idle_cost(pids: list[int], *, idle_s: float) -> dict[str, float]:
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


def measure_server_start(
    benchmark: ServerStart, kind: ServerKind, *, quick: bool, core: int | None
) -> dict[str, float]:
    if kind.name == "pycluster":
        kind = drop_in_server()
    times_ms = []
    for _ in range(benchmark.starts_quick if quick else benchmark.starts):
        start_ns = time.monotonic_ns()
        with running_server(kind, core=core):
            times_ms.append((time.monotonic_ns() - start_ns) / 1_000_000)
    return {"until PONG": statistics.median(times_ms)}


def measure_cluster_start(benchmark: ClusterStart, *, quick: bool) -> dict[str, float]:
    base = find_free_ports(benchmark.nodes)
    ports = range(base, base + benchmark.nodes)
    with tempfile.TemporaryDirectory(prefix="pycluster-bench-") as parent:
        directory, log = Path(parent) / "cluster", Path(parent) / "output"
        argv = [
            *pycluster_command(),
            "up",
            "--nodes",
            str(benchmark.nodes),
            "--replicas",
            str(benchmark.replicas),
            "--port",
            str(base),
            "--dir",
            str(directory),
        ]
        start_ms = clock.monotonic_ms()
        with _background_process(argv, log) as process:
            for port in ports:
                wait_until(
                    functools.partial(_is_serving, port), what=f"node {port}", process=process, log=log
                )
            started_s = (clock.monotonic_ms() - start_ms) / 1000
            pids = [_node_pid(directory, port) for port in ports]
            idle = _idle_cost(pids, idle_s=benchmark.idle_quick_s if quick else benchmark.idle_s)
    return {
        "until all serve": started_s,
        "idle node PSS": idle["PSS"],
        "idle node RSS": idle["RSS"],
        "idle node CPU": idle["CPU"],
    }


@contextlib.contextmanager
def _background_process(argv: list[str], log: Path) -> Iterator[subprocess.Popen[bytes]]:
    with log.open("wb") as output:
        process = subprocess.Popen(argv, stdout=output, stderr=output)
    try:
        yield process
    finally:
        stop(process)


def _is_serving(port: int) -> bool:
    return b"cluster_state:ok" in send_inline(port, b"CLUSTER", b"INFO")


def _node_pid(directory: Path, port: int) -> int:
    """Return a node's pid from its ``node.json`` (see docs/architecture.md)."""
    path = directory / "nodes" / str(port) / "node.json"
    try:
        pid = int(json.loads(path.read_text(encoding="utf-8"))["pid"])
    except (OSError, ValueError, KeyError, TypeError) as exc:
        raise BenchError(f"cannot read the node's pid from {path}") from exc
    return pid
