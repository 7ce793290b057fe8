"""Benchmarks of ``/metrics`` and the console."""

from pycluster.bench.definitions.kinds.base import Benchmark
from pycluster.bench.definitions.kinds.cluster import ConsolePage, MetricsCost
from pycluster.bench.definitions.kinds.metrics import Metric, absolute

MONITORING_BENCHMARKS: tuple[Benchmark, ...] = (
    MetricsCost(
        name="metrics-cost",
        title="CPU cost of scraping /metrics every second with an open console, in percent of a core",
        figures=(
            absolute("node's cpu", "%", 2.0, 0.3),
            Metric(name="metrics process's cpu", unit="%", is_documented=True),
            Metric(name="node's cpu at rest", unit="%"),
        ),
        fresh_rounds_max=2,
    ),
    ConsolePage(
        name="console",
        title="console of a six-node cluster in headless Chromium, over loopback",
        figures=(
            absolute("page", "kB", 150, 60),
            absolute("first contentful paint", "ms", 500, 150),
            Metric(name="in a browser just started", unit="ms"),
            Metric(name="data", unit="kB"),
        ),
        extra=True,
    ),
)
