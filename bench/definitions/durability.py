"""Benchmarks of snapshots, loading, replication and the append-only file."""

from pycluster.bench.definitions.kinds.base import Benchmark
from pycluster.bench.definitions.kinds.durability import (
    ReplicaCost,
    SaveAndLoad,
    SyncReplication,
)
from pycluster.bench.definitions.kinds.loads import KEY_RANGE, ClosedLoop
from pycluster.bench.definitions.kinds.metrics import Metric, absolute, cpu_per_op, throughput

_FSYNC_EVERYSEC_OPTIONS = ("--appendonly", "yes", "--appendfsync", "everysec")
_FSYNC_ALWAYS_OPTIONS = ("--appendonly", "yes", "--appendfsync", "always")


def _set_benchmark(
    name: str, title: str, target: float, *, pipeline: int, options: tuple[str, ...] = (), replicas: int = 0
) -> ClosedLoop:
    """Define a benchmark of 100 B SETs from 50 clients with the given persistence or replication setup."""
    # A lap must be long enough to contain an fsync.
    lap_s, laps = (1.0, 1) if options == _FSYNC_EVERYSEC_OPTIONS else (0.1, 4)
    return ClosedLoop(
        name=name,
        title=f"SET 100 B, pipeline {pipeline}, 50 clients, {title}",
        figures=(throughput(1.0, target), cpu_per_op()),
        command=("-t", "set"),
        pipeline=pipeline,
        value_size=100,
        key_range=KEY_RANGE,
        lap_s=lap_s,
        laps=laps,
        options=options,
        replicas=replicas,
    )


DURABILITY_BENCHMARKS: tuple[Benchmark, ...] = (
    SaveAndLoad(
        name="save-load",
        title="BGSAVE of 2 GB, then a restart from the snapshot",
        figures=(
            Metric(name="save", unit="MB/s", better="higher", floor=1.0, target=1.5),
            Metric(name="load", unit="MB/s", better="higher", floor=1.0, target=1.5),
            absolute("longest stall", "ms", 5.0, 2.0),
            Metric(name="file size", unit="MB"),
        ),
    ),
    _set_benchmark("set-replica-p16", "one replica", 1.2, pipeline=16, replicas=1),
    ReplicaCost(
        name="replica-cost",
        title="primary CPU time for SET 100 B, pipeline 16, 50 clients, with one replica",
        figures=(
            cpu_per_op(0.8, 0.6),
            absolute("cpu relative to no replica", "x", 1.5, 1.2),
            Metric(name="cpu per op without", unit="us"),
        ),
    ),
    _set_benchmark(
        "set-everysec-p16", "append-only file, everysec", 1.2, pipeline=16, options=_FSYNC_EVERYSEC_OPTIONS
    ),
    _set_benchmark("set-always", "append-only file, always", 1.5, pipeline=1, options=_FSYNC_ALWAYS_OPTIONS),
    SyncReplication(
        name="acknowledged",
        title="SET 100 B, 50 clients, acknowledged by one local replica, relative to asynchronous "
        "replication",
        figures=(
            Metric(
                name="relative throughput", unit="x", better="higher", limits="value", floor=0.5, target=0.7
            ),
            throughput(),
        ),
    ),
)
