"""Runner for the write downtime when a primary crashes, hangs or switches over."""

import contextlib
import functools
import os
import signal
import statistics
import time

from pycluster.bench.definitions.kinds.cluster import AcknowledgedFailover, Failover
from pycluster.bench.errors import BenchError
from pycluster.bench.runners.cluster.lifecycle import (
    PRIMARIES,
    connect_cluster,
    is_healthy,
    primary_and_replica,
    running_cluster,
)
from pycluster.bench.runners.setup import Measurements, Setup
from pycluster.bench.servers import server_pid, wait_for
from pycluster.bench.wire import Connection, encode
from pycluster.client import Cluster, ClusterError

KEYS = ("b", "c", "a")
"""One key for each primary."""
MIN_UPTIME_S = 3.3
"""Each primary serves for more than three seconds before the next fault is injected."""
OBSERVATION_PERIOD_S = MIN_UPTIME_S / PRIMARIES
FAILOVER_TIMEOUT_S = 60.0
FILL_BYTES = 1_000_000
CLUSTERS_COMPARED = (
    ("two replicas", "acknowledged", 2),
    ("one replica", "acknowledged", 1),
    ("eventual mode", "eventual", 1),
)
"""The label, the consistency mode and the replicas per shard of each cluster."""


def measure_failover(benchmark: Failover, setup: Setup) -> Measurements:
    """Inject faults repeatedly into one cluster while a client writes.

    Raises:
        BenchError: The cluster failed to start, or no replica was promoted within a minute.
    """
    times = benchmark.times_quick if setup.quick else benchmark.times
    if setup.kind.name != "pycluster":
        # Killed peers are not restarted, so each shard can fail over only once.
        times = min(times, PRIMARIES)
    gaps_ms, losses = [], 0
    with running_cluster(setup.kind, benchmark.node_timeout_ms) as ports, connect_cluster(ports) as client:
        for index in range(0 if setup.quick else benchmark.fill_bytes // FILL_BYTES):
            client.set(f"{{{KEYS[index % PRIMARIES]}}}:{index}", b"x" * FILL_BYTES)
        for index in range(times):
            key = KEYS[index % PRIMARIES]
            _write_for_duration(client, key, MIN_UPTIME_S)
            gap_ms, lost = _inject_fault(benchmark.fault, client, key)
            gaps_ms.append(gap_ms)
            losses += lost
            wait_for(functools.partial(is_healthy, setup.kind, ports), what="the replicas to sync")
    return {
        "longest gap": max(gaps_ms),
        "median gap": statistics.median(gaps_ms),
        "writes lost a time": losses / times,
    }


def measure_acknowledged_failover(benchmark: AcknowledgedFailover, setup: Setup) -> Measurements:
    """Kill primaries in three clusters, one after another. Raises `BenchError` like `measure_failover`."""
    times = benchmark.times_quick if setup.quick else benchmark.times
    measurements = {"acknowledged writes lost": 0.0}
    for label, consistency, replicas in CLUSTERS_COMPARED:
        gaps_ms, losses = zip(*_kill_primaries(setup, consistency, replicas, times), strict=True)
        measurements[f"median gap, {label}"] = statistics.median(gaps_ms)
        measurements[f"longest gap, {label}"] = max(gaps_ms)
        if consistency == "acknowledged":
            measurements["acknowledged writes lost"] += sum(losses)
    return measurements


def _kill_primaries(setup: Setup, consistency: str, replicas: int, times: int) -> list[tuple[float, int]]:
    """Kill the primaries of a new cluster in turn. Return the gap in ms and the lost writes of each kill."""
    results = []
    with (
        running_cluster(setup.kind, None, replicas=replicas, consistency=consistency) as ports,
        connect_cluster(ports) as client,
    ):
        _write_for_duration(client, KEYS[0], MIN_UPTIME_S)
        for index in range(times):
            # Each kill is observed for over a second, so a shard's next turn comes after `MIN_UPTIME_S`.
            results.append(_inject_fault("kill", client, KEYS[index % PRIMARIES]))
            wait_for(functools.partial(is_healthy, setup.kind, ports), what="the replicas to sync")
    return results


def _inject_fault(fault: str, client: Cluster[bytes], key: str) -> tuple[float, int]:
    """Inject the fault into the primary of ``key``. Return the longest write gap in ms and the lost
    writes.
    """
    primary, replica = primary_and_replica(client, key)
    acknowledged = _write_for_duration(client, key, 0.05)
    last = time.monotonic()
    if fault == "handover":
        with Connection(replica.port) as connection:
            connection.send(encode(("CLUSTER", "FAILOVER")))
            return _measure_write_gap(client, key, last)[0], 0
    pid = server_pid(primary.port)
    os.kill(pid, signal.SIGKILL if fault == "kill" else signal.SIGSTOP)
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
