"""Benchmarks of ``/metrics`` and the console."""

from pycluster.bench.rows.kinds import AnyWork, ConsolePage, Figure, MetricsCost

MONITORING_WORKS: tuple[AnyWork, ...] = (
    MetricsCost(
        name="metrics-cost",
        title="CPU cost of scraping /metrics every second with an open console, in percent of a core",
        figures=(
            Figure(name="node's cpu", unit="%", limits="value", floor=2.0, target=0.3),
            Figure(name="metrics process's cpu", unit="%", is_documented=True),
            Figure(name="node's cpu at rest", unit="%"),
        ),
        fresh_rounds_max=2,
    ),
    ConsolePage(
        name="console",
        title="console of a six-node cluster in headless Chromium, over loopback",
        figures=(
            Figure(name="page", unit="kB", limits="value", floor=150, target=60),
            Figure(name="first contentful paint", unit="ms", limits="value", floor=500, target=150),
            Figure(name="in a browser just started", unit="ms"),
            Figure(name="data", unit="kB"),
        ),
        extra=True,
    ),
)
