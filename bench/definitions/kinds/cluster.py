"""Benchmark types for the operation of a cluster: startup, failover, migration and monitoring."""

from typing import Literal

import attrs

from pycluster.bench.definitions.kinds.base import Benchmark, PyclusterBenchmark


@attrs.frozen(kw_only=True)
class ClusterStart(PyclusterBenchmark):
    """Time for ``pycluster up`` in a new directory until all nodes serve, then their idle cost."""

    nodes: int
    replicas: int
    idle_s: float = 5.0
    idle_quick_s: float = 1.0


@attrs.frozen(kw_only=True)
class CrossNodePublish(Benchmark):
    """Pipelined PUBLISH on one node of a two-node cluster, with a subscriber on the other node."""

    size_bytes: int = 32
    pipeline: int = 100
    messages: int = 30_000


@attrs.frozen(kw_only=True)
class Failover(Benchmark):
    """One client writes continuously while primaries are killed, paused or asked to switch over.

    The cluster holds ``fill_bytes`` of other data, a third in each shard.
    """

    fault: Literal["kill", "stop", "handover"]
    times: int
    times_quick: int = 3
    node_timeout_ms: int = 1_000
    fill_bytes: int = 0


@attrs.frozen(kw_only=True)
class AcknowledgedFailover(PyclusterBenchmark):
    """Write downtime after ``times`` kills in acknowledged mode, with two replicas per shard and with one,
    compared with eventual mode.
    """

    times: int = 21
    times_quick: int = 3


@attrs.frozen(kw_only=True)
class SlotMigration(Benchmark):
    """Migration of slots holding a third of ``keys`` back and forth between two primaries, under load.

    One client writes continuously to a key in those slots. Other clients send ``rate`` SETs per second across
    all slots.
    """

    laps: int = 3
    keys: int = 280_000
    rate: float = 5_000


@attrs.frozen(kw_only=True)
class PlainPort(PyclusterBenchmark):
    """Pipelined GETs or SETs on a cluster's plain port, compared with a standalone node."""

    command: Literal["get", "set"]


@attrs.frozen(kw_only=True)
class MemcachedFailover(PyclusterBenchmark):
    """Downtime for pymemcache clients on a cluster's memcached port when the primary is killed."""

    times: int = 50
    times_quick: int = 3


@attrs.frozen(kw_only=True)
class PlainRelay(PyclusterBenchmark):
    """GETs on a plain port, through another host's relay compared with a direct connection."""

    laps: int = 2


@attrs.frozen(kw_only=True)
class PlainFailover(PyclusterBenchmark):
    """Downtime for redis-py clients on a plain port when its primary is killed."""

    times: int = 50
    times_quick: int = 3


@attrs.frozen(kw_only=True)
class LargeValue(Benchmark):
    """Time to replicate one large SET in a cluster of three primaries with one replica each."""

    size_bytes: int
    size_bytes_quick: int = 10_000_000


@attrs.frozen(kw_only=True)
class RollingRestart(PyclusterBenchmark):
    """``pycluster restart --rolling`` of ``nodes`` nodes, half of them replicas, holding ``fill_bytes``."""

    nodes: int = 6
    fill_bytes: int = 1_000_000_000
    fill_bytes_quick: int = 10_000_000


@attrs.frozen(kw_only=True)
class MetricsCost(PyclusterBenchmark):
    """CPU cost of a scrape every second plus an open console, after the load of ``get-100-p16``.

    The console requests its lists every six seconds, which is once per ``watched_s``.
    """

    requests: int = 500_000
    requests_quick: int = 50_000
    watched_s: int = 6
    watched_quick_s: int = 2
    rest_s: float = 1.5


@attrs.frozen(kw_only=True)
class ConsolePage(PyclusterBenchmark):
    """Load a cluster's console in ``loads`` new tabs of headless Chromium."""

    nodes: int = 6
    loads: int = 5
    loads_quick: int = 1
