"""Runners for the plain port: its overhead, and the downtime of its clients when the primary crashes."""

import contextlib
import os
import signal
import socket
import statistics
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from urllib.parse import urlsplit

import attrs

from pycluster.bench import processes, redis_benchmark
from pycluster.bench.definitions.kinds import PlainFailover, PlainPort
from pycluster.bench.runners.durability import wait_for
from pycluster.bench.servers import BenchError, ServerKind, info, running_server
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.testing.local_cluster import LocalCluster

PASSES_PER_ROUND = 20
"""Alternations per round. Each is short, because the machine's speed varies within seconds."""
MIN_UPTIME_S = 3.3
"""Each primary serves for more than three seconds before it is killed."""
OBSERVATION_PERIOD_S = 0.7
CLIENTS = 4


def measure_plain_port(
    benchmark: PlainPort, kind: ServerKind, *, quick: bool, core: int | None
) -> dict[str, float]:
    """Alternate the same load between a plain port and a standalone node, and return the ratios.

    Neither setup has a replica, because replication costs the same for both.
    """
    _require_pycluster(kind)
    requests = benchmark.requests_quick if quick else benchmark.requests
    ratios: list[tuple[float, float]] = []
    with _running_cluster(replicas=0) as port, running_server(kind, core=core) as standalone:
        pid = int(info(port, "server")["process_id"])
        if core is not None:
            os.sched_setaffinity(pid, {core})
        run = partial(_measure_load, benchmark, requests)
        for turn in range(PASSES_PER_ROUND):
            if turn % 2:
                (standalone_throughput, standalone_cpu), (plain_throughput, plain_cpu) = (
                    run(standalone.port, standalone.pid),
                    run(port, pid),
                )
            else:
                (plain_throughput, plain_cpu), (standalone_throughput, standalone_cpu) = (
                    run(port, pid),
                    run(standalone.port, standalone.pid),
                )
            ratios.append((plain_throughput / standalone_throughput, plain_cpu / standalone_cpu))
    throughputs, cpus = zip(*ratios, strict=True)
    return {"throughput": statistics.median(throughputs), "cpu per op": statistics.median(cpus)}


def _measure_load(benchmark: PlainPort, requests: int, port: int, pid: int) -> tuple[float, float]:
    """Run the load and return the throughput and the CPU time of process ``pid``."""
    before_ns = processes.cpu_ns(pid)
    result = redis_benchmark.run(
        port,
        command=("-t", benchmark.command),
        requests=requests,
        clients=50,
        pipeline=16,
        value_size=100,
        key_range=100_000,
    )
    return result.throughput_per_s, processes.cpu_ns(pid) - before_ns


@attrs.define
class _ClientStats:
    """Statistics collected by the clients.

    ``dropped`` counts connections that closed after sending their first command. ``refused`` counts
    connections that were refused, or reset before they sent a command.
    """

    longest_s: float = 0.0
    errors: int = 0
    connections: int = 0
    dropped: int = 0
    refused: int = 0


def measure_plain_failover(benchmark: PlainFailover, kind: ServerKind, *, quick: bool) -> dict[str, float]:
    """Kill the primary repeatedly while some clients write and another keeps opening new connections.

    Raises:
        BenchError: A redis-py client exhausted its retries.
    """
    _require_pycluster(kind)
    gaps_ms, stop_event, stats = [], threading.Event(), _ClientStats()
    with _running_cluster(replicas=1) as port, ThreadPoolExecutor(CLIENTS + 1) as pool:
        jobs = [pool.submit(_write_loop, port, stats, stop_event) for _ in range(CLIENTS)]
        jobs.append(pool.submit(_reconnect_loop, port, stats, stop_event))
        try:
            for _ in range(benchmark.times_quick if quick else benchmark.times):
                time.sleep(MIN_UPTIME_S)
                wait_for(partial(_has_replica, port), what="the replica")
                stats.longest_s = 0.0
                os.kill(int(info(port, "server")["process_id"]), signal.SIGKILL)
                time.sleep(OBSERVATION_PERIOD_S)
                gaps_ms.append(1_000 * stats.longest_s)
        finally:
            stop_event.set()
        for job in jobs:
            job.result()
    if stats.errors:
        raise BenchError(f"redis-py clients got {stats.errors} errors despite their default retries")
    return {
        "longest wait": max(gaps_ms),
        "median wait": statistics.median(gaps_ms),
        "turned away": stats.refused,
        "cut behind a command": stats.dropped,
        "new connections": stats.connections,
    }


def _write_loop(port: int, stats: _ClientStats, stop_event: threading.Event) -> None:
    """Write with redis-py, the most widely used client, at its default settings."""
    try:
        import redis
    except ImportError as exc:
        raise BenchError("redis-py is not installed (pip install redis)") from exc
    with contextlib.closing(redis.Redis(port=port)) as client:
        while not stop_event.is_set():
            start_s = time.perf_counter()
            try:
                client.incr("count")
            except redis.RedisError:
                stats.errors += 1
            stats.longest_s = max(stats.longest_s, time.perf_counter() - start_s)


def _reconnect_loop(port: int, stats: _ClientStats, stop_event: threading.Event) -> None:
    """Open a new connection for each command."""
    while not stop_event.is_set():
        try:
            connection = socket.create_connection(("127.0.0.1", port))
        except OSError:
            stats.refused += 1
            continue
        with connection:
            stats.connections += 1
            try:
                connection.sendall(b"PING\r\n")
            except OSError:
                stats.refused += 1
                continue
            with contextlib.suppress(OSError):
                if connection.recv(64) == b"+PONG\r\n":
                    continue
            stats.dropped += 1


def _has_replica(port: int) -> bool:
    return "state=online" in info(port, "replication").get("slave0", "")


@contextlib.contextmanager
def _running_cluster(*, replicas: int) -> Iterator[int]:
    """Run a small cluster and yield its plain port."""
    with LocalCluster(nodes=1 + replicas, replicas=replicas, plain_port=0) as cluster:
        port = _plain_port_of(cluster)
        if replicas:
            wait_for(partial(_has_replica, port), what="the replica")
        yield port


@contextlib.contextmanager
def plain_port_cluster() -> Iterator[tuple[int, ClusterDirectory]]:
    """Run a cluster without replicas, and yield its plain port and directory."""
    with LocalCluster(nodes=1, replicas=0, plain_port=0) as cluster:
        yield _plain_port_of(cluster), ClusterDirectory(cluster.directory)


def _plain_port_of(cluster: LocalCluster) -> int:
    port = urlsplit(cluster.plain_url).port
    assert port is not None, "the plain port URL must include a port"
    return port


def _require_pycluster(kind: ServerKind) -> None:
    if kind.name != "pycluster":
        raise BenchError(f"{kind.name} has no plain port")
