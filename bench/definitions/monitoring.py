"""Benchmarks of ``/metrics`` and the console."""

from pycluster.bench.definitions.kinds import AnyBenchmark, ConsolePage, Metric, MetricsCost

MONITORING_BENCHMARKS: tuple[AnyBenchmark, ...] = (
    MetricsCost(
        name="metrics-cost",
        title="CPU cost of scraping /metrics every second with an open console, in percent of a core",
        figures=(
            Metric(name="node's cpu", unit="%", limits="value", floor=2.0, target=0.3),
            Metric(name="metrics process's cpu", unit="%", is_documented=True),
            Metric(name="node's cpu at rest", unit="%"),
        ),
        fresh_rounds_max=2,
    ),
    ConsolePage(
        name="console",
        title="console of a six-node cluster in headless Chromium, over loopback",
        figures=(
            Metric(name="page", unit="kB", limits="value", floor=150, target=60),
            Metric(name="first contentful paint", unit="ms", limits="value", floor=500, target=150),
            Metric(name="in a browser just started", unit="ms"),
            Metric(name="data", unit="kB"),
        ),
        extra=True,
    ),
)
