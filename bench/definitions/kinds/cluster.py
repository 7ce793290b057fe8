"""Benchmark types for the operation of a cluster: startup, failover, migration and plain ports."""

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
class PlainRelay(PyclusterBenchmark):
    """GETs on a plain port, through another host's relay compared with a direct connection."""

    laps: int = 2
