"""Benchmarks of Bloom filters and sketches."""

from pycluster.bench.definitions.kinds.base import Benchmark
from pycluster.bench.definitions.kinds.delays import FilterStall
from pycluster.bench.definitions.kinds.loads import FilterCost
from pycluster.bench.definitions.kinds.memory import FilterAccuracy
from pycluster.bench.definitions.kinds.metrics import Metric, absolute

_SNAPSHOT_PHASES = ("save", "save under writes", "full sync", "full sync under writes")

FILTER_BENCHMARKS: tuple[Benchmark, ...] = (
    FilterCost(
        name="filter-cpu",
        title="Bloom filter and count-min commands, pipeline 16, relative to the peer's SET",
        figures=tuple(
            Metric(name=f"cpu, {command}", unit="us", floor=0.9, target=0.7)
            for command in ("BF.ADD", "BF.EXISTS", "CMS.INCRBY")
        ),
        extra=True,
        fresh_rounds_max=9,
    ),
    FilterAccuracy(
        name="filter-accuracy",
        title="a Bloom filter with 1,000,000 items at an error rate of 1 %",
        figures=(absolute("memory", "MB", 1.4, None), absolute("false positives", "%", 1.0, None)),
        extra=True,
        fresh_rounds_max=1,
    ),
    FilterStall(
        name="filter-stall",
        title="longest wait of a client while a Bloom filter of 500 MB is saved or replicated",
        figures=(
            *(absolute(name, "ms", 5.0, 2.0) for name in (*_SNAPSHOT_PHASES, "writer")),
            *(
                Metric(name=name, unit="ms", limits="value", is_documented=True)
                for name in ("idle", *(f"cpu, {phase}" for phase in ("idle", *_SNAPSHOT_PHASES)))
            ),
        ),
        extra=True,
    ),
)
