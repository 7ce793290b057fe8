"""The rows about ``/metrics`` and the console."""

from pycluster.bench.rows.kinds import AnyWork, Figure, MetricsCost

MONITORING_WORKS: tuple[AnyWork, ...] = (
    MetricsCost(
        name="metrics-cost",
        title="/metrics scraped each second and an open console, as a share of a core",
        figures=(
            Figure(name="node's cpu", unit="%", limits="value", floor=2.0, target=0.3),
            Figure(name="metrics process's cpu", unit="%", is_documented=True),
            Figure(name="node's cpu at rest", unit="%"),
        ),
    ),
)
