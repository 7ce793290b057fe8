"""Runner for the downtime of memcached clients when the primary behind their port is killed."""

import statistics
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from functools import partial

import attrs

from pycluster.bench.definitions.kinds import MemcachedFailover
from pycluster.bench.runners.cluster.plain_port import CLIENTS, MIN_UPTIME_S, OBSERVATION_PERIOD_S
from pycluster.bench.runners.durability import wait_for
from pycluster.bench.servers import BenchError, ServerKind, info
from pycluster.supervisor.report.report import NodeReport
from pycluster.supervisor.testing.local_cluster import LocalCluster


@attrs.define
class _ClientStats:
    """The longest interval between replies on any client since the last reset."""

    longest_s: float = 0.0


def measure_memcached_failover(
    benchmark: MemcachedFailover, kind: ServerKind, *, quick: bool
) -> dict[str, float]:
    """Kill the primary of one cluster repeatedly while clients write. Raises `BenchError` on failure."""
    if kind.name != "pycluster":
        raise BenchError(f"{kind.name} does not support failover on a memcached port")
    gaps_ms, stop_event, stats = [], threading.Event(), _ClientStats()
    with (
        LocalCluster(nodes=2, replicas=1, memcached_port=0) as cluster,
        ThreadPoolExecutor(CLIENTS) as pool,
    ):
        jobs = [
            pool.submit(_write_loop, cluster.memcached_address, stats, stop_event) for _ in range(CLIENTS)
        ]
        try:
            for _ in range(benchmark.times_quick if quick else benchmark.times):
                time.sleep(MIN_UPTIME_S)
                wait_for(partial(_has_replica, cluster), what="the replica")
                stats.longest_s = 0.0
                cluster.kill(_primary(cluster).node_id)
                time.sleep(OBSERVATION_PERIOD_S)
                gaps_ms.append(1_000 * stats.longest_s)
        finally:
            stop_event.set()
        for job in jobs:
            job.result()
    return {"longest wait": max(gaps_ms), "median wait": statistics.median(gaps_ms)}


def _write_loop(address: tuple[str, int], stats: _ClientStats, stop_event: threading.Event) -> None:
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


def _has_replica(cluster: LocalCluster) -> bool:
    return "state=online" in info(_primary(cluster).port, "replication").get("slave0", "")
