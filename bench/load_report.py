"""Format a load report for the terminal."""

from collections.abc import Iterator

from rich.console import RenderableType
from rich.table import Column, Table
from rich.text import Text

from pycluster.bench.load import LatencySummary, LoadReport, LoadSettings

# If the achieved rate falls short by more than this fraction, the server or the generator did not keep up.
RATE_SHORTFALL_MAX = 0.01
# If the generator's own delay exceeds this, an open loop measures the generator instead of the server.
LATENESS_P99_US_MAX = 100.0


def to_tables(settings: LoadSettings, report: LoadReport) -> Iterator[RenderableType]:
    """Yield the parts of the report: settings, throughput, latency table, remarks and warnings."""
    yield _headline(settings, report)
    summaries = {"all": report["latency"]}
    if report["read_latency"]["count"] and report["write_latency"]["count"]:
        summaries |= {"reads": report["read_latency"], "writes": report["write_latency"]}
    # One row per percentile, because one column per percentile would be too wide for many terminals.
    columns = (Column(name, justify="right") for name in summaries)
    table = Table("us", *columns, box=None, pad_edge=False, header_style="bold")
    table.add_row("count", *(f"{summary['count']:,}" for summary in summaries.values()))
    for name, values in zip(
        _LATENCY_ROW_LABELS, zip(*map(_latency_values, summaries.values()), strict=True), strict=True
    ):
        table.add_row(name, *map(_format_us, values))
    yield table
    yield from (Text(line) for line in _remarks(settings, report))
    yield from (Text(f"warning: {line}", style="bold yellow") for line in _warnings(settings, report))


_LATENCY_ROW_LABELS = ("min", "mean", "p50", "p90", "p99", "p99.9", "p99.99", "max")


def _latency_values(summary: LatencySummary) -> tuple[float, ...]:
    return (
        summary["min_us"],
        summary["mean_us"],
        summary["p50_us"],
        summary["p90_us"],
        summary["p99_us"],
        summary["p999_us"],
        summary["p9999_us"],
        summary["max_us"],
    )


def _format_us(value: float) -> str:
    return f"{value:,.1f}" if value < 100 else f"{value:,.0f}"


def _headline(settings: LoadSettings, report: LoadReport) -> Text:
    if settings.rate is not None:
        mode = f"open loop at {settings.rate:,.0f}/s, latency measured from the scheduled time"
    else:
        mode = f"closed loop, pipeline {settings.pipeline}, latency measured from the send time"
    target = f"{settings.host}:{settings.port}"
    if report["primaries"] > 1:
        target += f", {report['primaries']} primaries"
    return Text(
        f"{target}: {mode}\n"
        f"{settings.connections} connections, {settings.reads} reads to {settings.writes} writes,"
        f" {settings.keys:,} {settings.distribution} keys of {settings.key_size} B,"
        f" values of {settings.value_size:,} B\n"
        f"{report['ops_done']:,} operations in {report['elapsed_s']:.2f} s: {report['rate_per_s']:,.0f}/s"
    )


def _remarks(settings: LoadSettings, report: LoadReport) -> Iterator[str]:
    if settings.reads:
        yield f"reads: {report['hits']:,} hits, {report['misses']:,} misses"
    if report["redirects"] or report["refreshes"]:
        yield f"redirects followed: {report['redirects']:,}; slot map refreshes: {report['refreshes']:,}"
    late = report["lateness"]
    lateness = (
        f", late by {_format_us(late['p50_us'])} us (p50), {_format_us(late['p99_us'])} us (p99)"
        if settings.rate
        else ""
    )
    yield f"load generator: {report['cpu_s']:.2f} s of CPU{lateness}"


def _warnings(settings: LoadSettings, report: LoadReport) -> Iterator[str]:
    if report["saturated"]:
        yield (
            f"the server fell behind: {report['ops_shed']:,} operations waited longer than"
            f" {settings.lag_max_s:g} s and were never sent; real latencies would be higher"
        )
    elif settings.rate and report["rate_per_s"] < settings.rate * (1 - RATE_SHORTFALL_MAX):
        yield "the requested rate was not reached"
    if settings.rate and report["lateness"]["p99_us"] > LATENESS_P99_US_MAX:
        yield "the load generator fell behind its schedule: pin it to a dedicated core with --core"
    for kind, count in sorted(report["errors"].items(), key=lambda item: -item[1]):
        yield f"{count:,} operations failed: {kind}"
    if report["connections_lost"]:
        yield f"connections lost or refused: {report['connections_lost']:,}"
