"""Benchmarks of JSON documents."""

from pycluster.bench.definitions.kinds.base import Benchmark
from pycluster.bench.definitions.kinds.loads import JsonCost
from pycluster.bench.definitions.kinds.metrics import Metric, absolute

JSON_BENCHMARKS: tuple[Benchmark, ...] = (
    JsonCost(
        name="json",
        title="a JSON document of 230 B, pipeline 16, relative to a string with the same text",
        figures=(
            absolute("cpu, JSON.SET", "x", 2.5, 1.5),
            Metric(name="cpu, JSON.SET with spaces", unit="x"),
            absolute("cpu, JSON.GET", "x", 1.5, 1.1),
            absolute("memory", "x", 1.5, 1.15),
        ),
        extra=True,
    ),
)
