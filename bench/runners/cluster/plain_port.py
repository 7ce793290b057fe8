"""Runners for plain and memcached ports: overhead, and client downtime when the primary crashes."""

import contextlib
import os
import signal
import socket
import statistics
import threading
import time
from collections.abc import Callable, Iterator
from functools import partial
from urllib.parse import urlsplit

import attrs

from pycluster.bench import processes
from pycluster.bench.definitions.kinds.cluster import MemcachedFailover, PlainFailover, PlainPort
from pycluster.bench.definitions.kinds.loads import KEY_RANGE
from pycluster.bench.errors import BenchError
from pycluster.bench.fill import fill
from pycluster.bench.runners.cluster.failover import MIN_UPTIME_S
from pycluster.bench.runners.cluster.lifecycle import InstalledCluster
from pycluster.bench.runners.laps import Lap, alternate, connect_load
from pycluster.bench.runners.setup import Measurements, Setup
from pycluster.bench.servers import Server, ServerKind, info, server_pid, wait_for
from pycluster.runtime.threads import in_background
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.monitoring.report.report import NodeReport
from pycluster.supervisor.testing.local_cluster import LocalCluster

OBSERVATION_PERIOD_S = 0.7
CLIENTS = 4


@contextlib.contextmanager
def plain_port_laps(benchmark: PlainPort, setup: Setup) -> Iterator[Lap]:
    """Compare the same load on a plain port and on a standalone node.

    Neither setup has a replica, because replication costs the same for both.
    """
    is_get = benchmark.command == "get"
    with plain_port_cluster(setup.kind, replicas=0) as (port, _directory), setup.server() as standalone:
        node = Server(kind=setup.kind, port=port, pid=server_pid(port))
        processes.pin(node.pid, setup.cores.server)
        sides = []
        for each in (node, standalone):
            fill(each.port, keys=KEY_RANGE, value_size=100)
            sides.append(
                connect_load(each.port, [each], pipeline=16, reads=int(is_get), writes=int(not is_get))
            )

        def lap(turn: int) -> Measurements:
            plain, baseline = alternate(turn, *sides)
            return {name: plain[name] / baseline[name] for name in ("throughput", "cpu per op")}

        yield lap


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


def measure_plain_failover(benchmark: PlainFailover, setup: Setup) -> Measurements:
    """Kill the primary repeatedly while some clients write and another keeps opening new connections.

    Raises:
        BenchError: A redis-py client exhausted its retries.
    """
    stats, times = _ClientStats(), benchmark.times_quick if setup.quick else benchmark.times
    with plain_port_cluster(setup.kind, replicas=1) as (port, _directory):
        writers = [partial(_write_loop, port, stats)] * CLIENTS
        with in_background(*writers, partial(_reconnect_loop, port, stats)):
            waits = _kill_repeatedly(times, lambda: port, stats)
    if stats.errors:
        raise BenchError(f"redis-py clients got {stats.errors} errors despite their default retries")
    return {
        **waits,
        "refused": stats.refused,
        "dropped after a command": stats.dropped,
        "new connections": stats.connections,
    }


def measure_memcached_failover(benchmark: MemcachedFailover, setup: Setup) -> Measurements:
    """Kill the primary of one cluster repeatedly while clients write. Raises `BenchError` on failure."""
    stats, times = _ClientStats(), benchmark.times_quick if setup.quick else benchmark.times
    with (
        InstalledCluster(setup.kind, nodes=2, replicas=1, memcached_port=0) as cluster,
        in_background(*[partial(_memcached_write_loop, cluster.memcached_address, stats)] * CLIENTS),
    ):
        return _kill_repeatedly(times, lambda: _primary(cluster).port, stats)


def _kill_repeatedly(times: int, primary_port: Callable[[], int], stats: _ClientStats) -> Measurements:
    """Kill the current primary ``times`` times, and return how long the clients had to wait."""
    waits_ms = []
    for _ in range(times):
        time.sleep(MIN_UPTIME_S)
        wait_for(lambda: _has_replica(primary_port()), what="the replica")
        pid, stats.longest_s = server_pid(primary_port()), 0.0
        os.kill(pid, signal.SIGKILL)
        time.sleep(OBSERVATION_PERIOD_S)
        waits_ms.append(1_000 * stats.longest_s)
    return {"longest wait": max(waits_ms), "median wait": statistics.median(waits_ms)}


def _memcached_write_loop(address: tuple[str, int], stats: _ClientStats, stop_event: threading.Event) -> None:
    """Write with pymemcache's defaults, which raise once on a lost connection and then reconnect."""
    try:
        import pymemcache
    except ImportError as exc:
        raise BenchError("pymemcache is not installed (pip install pymemcache)") from exc
    client, last_reply_s = pymemcache.Client(address), time.perf_counter()
    while not stop_event.is_set():
        try:
            client.set("key", b"value", noreply=False)
        except (OSError, pymemcache.MemcacheError):
            continue
        now_s = time.perf_counter()
        stats.longest_s, last_reply_s = max(stats.longest_s, now_s - last_reply_s), now_s


def _primary(cluster: LocalCluster) -> NodeReport:
    nodes = cluster.status().nodes
    found = next((node for node in nodes if node.plain_port and node.role == "primary"), None)
    if found is None or found.pid is None:
        raise BenchError("the memcached port has no running primary")
    return found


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
def plain_port_cluster(kind: ServerKind, *, replicas: int) -> Iterator[tuple[int, ClusterDirectory]]:
    """Run a cluster with one shard, and yield its plain port and directory."""
    with InstalledCluster(kind, nodes=1 + replicas, replicas=replicas, plain_port=0) as cluster:
        port = urlsplit(cluster.plain_url).port
        assert port is not None, "the plain port URL must include a port"
        if replicas:
            wait_for(partial(_has_replica, port), what="the replica")
        yield port, ClusterDirectory(cluster.directory)
