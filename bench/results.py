"""Medians, ratios and verdicts of a comparison, rendered as a table, Markdown or JSON."""

import datetime
import platform
import statistics
from collections.abc import Sequence
from pathlib import Path
from typing import Literal, Self, TypeAlias

import attrs
from rich.console import Console
from rich.table import Table

from pycluster.bench.definitions.kinds import Benchmark, Metric
from pycluster.bench.runners.setup import Measurements
from pycluster.runtime import clock

# Output width in columns when writing to a file or pipe.
OUTPUT_WIDTH = 160

Verdict: TypeAlias = Literal["target", "floor", "missed", ""]
_VERDICT_STYLES: dict[Verdict, str] = {"target": "green", "floor": "yellow", "missed": "bold red", "": ""}


@attrs.frozen(kw_only=True)
class MetricResult:
    """The values of one metric over all rounds.

    ``peer`` is empty if the benchmark has no peer. The verdict ignores ``further_peers``.
    """

    figure: Metric
    subject: tuple[float, ...]
    peer: tuple[float, ...]
    further_peers: tuple[tuple[float, ...], ...] = ()

    def with_peer(self, index: int) -> Self:
        """Return a copy in which ``further_peers[index]`` is the peer."""
        peer = self.further_peers[index] if self.further_peers else ()
        return attrs.evolve(self, peer=peer, further_peers=())

    @property
    def subject_median(self) -> float:
        return statistics.median(self.subject)

    @property
    def peer_median(self) -> float | None:
        return statistics.median(self.peer) if self.peer else None

    @property
    def ratio(self) -> float | None:
        """The subject's median divided by the peer's, or None if there is no peer or its median is 0."""
        return self.subject_median / self.peer_median if self.peer_median else None

    @property
    def verdict(self) -> Verdict:
        """The best limit that was met. Empty if the metric has no limits or they cannot be evaluated."""
        value = self.subject_median if self.figure.limits == "value" else self.ratio
        if value is None or self.figure.floor is None:
            return ""
        for name, limit in (("target", self.figure.target), ("floor", self.figure.floor)):
            if limit is not None and (value <= limit if self.figure.better == "lower" else value >= limit):
                return "target" if name == "target" else "floor"
        return "missed"


@attrs.frozen(kw_only=True)
class RowResult:
    """The results of one benchmark, which is one row of the comparison."""

    work: Benchmark
    figures: tuple[MetricResult, ...]


@attrs.frozen(kw_only=True)
class Comparison:
    """A complete run: the servers compared, the machine (default: this one) and the date (default: today)."""

    subject: str
    peer: str
    further_peers: tuple[str, ...] = ()
    date: str = attrs.field(factory=lambda: _today())
    machine: str = attrs.field(factory=lambda: describe_machine())
    rounds: int
    quick: bool
    rows: tuple[RowResult, ...]


def build_row_result(
    benchmark: Benchmark,
    subject: list[Measurements],
    peer: Sequence[Measurements] = (),
    *further: list[Measurements],
) -> RowResult:
    """Group the per-round results of a benchmark by metric."""
    figures = tuple(
        MetricResult(
            figure=metric,
            subject=tuple(measurements[metric.name] for measurements in subject),
            peer=tuple(measurements[metric.name] for measurements in peer),
            further_peers=tuple(
                tuple(measurements[metric.name] for measurements in each) for each in further
            ),
        )
        for metric in benchmark.figures
    )
    return RowResult(work=benchmark, figures=figures)


def _today() -> str:
    return datetime.datetime.fromtimestamp(clock.unix_ms() / 1000, datetime.UTC).date().isoformat()


def describe_machine() -> str:
    """Describe this machine: CPU model, core count and kernel version."""
    try:
        lines = Path("/proc/cpuinfo").read_text(encoding="utf-8").splitlines()
    except OSError:
        lines = []
    models = [line.partition(":")[2].strip() for line in lines if line.startswith("model name")]
    model = models[0] if models else platform.machine()
    kind = (
        "virtual machine"
        if any("hypervisor" in line for line in lines if line.startswith("flags"))
        else "machine"
    )
    return f"{max(len(models), 1)}-core {kind}, {model}, Linux {platform.release().split('-')[0]}"


def format_number(value: float | None) -> str:
    """Format a value with about three significant digits, or None as a dash."""
    if value is None:
        return "-"
    magnitude = abs(value)
    digits = 0 if magnitude >= 100 else 1 if magnitude >= 10 else 2 if magnitude >= 1 else 3
    return f"{value:,.{digits}f}"


def _format_limit(metric: Metric, limit: float | None) -> str:
    if limit is None:
        return ""
    return f"{limit:g}x" if metric.limits == "ratio" else f"{limit:g} {metric.unit}"


def _extra_peer_results(result: MetricResult, comparison: Comparison) -> list[MetricResult]:
    return [result.with_peer(index) for index in range(len(comparison.further_peers))]


def _extra_peer_headings(comparison: Comparison) -> list[str]:
    return [heading for name in comparison.further_peers for heading in (name, "ratio")]


def _peer_cells(result: MetricResult) -> tuple[str, str]:
    return format_number(result.peer_median), f"{result.ratio:.2f}x" if result.ratio is not None else "-"


def _cells(result: MetricResult, comparison: Comparison) -> tuple[str, ...]:
    metric = result.figure
    return (
        f"{metric.name} ({metric.unit})",
        format_number(result.subject_median),
        *(cell for each in (result, *_extra_peer_results(result, comparison)) for cell in _peer_cells(each)),
        _format_limit(metric, metric.floor),
        _format_limit(metric, metric.target),
        result.verdict,
    )


def to_table(comparison: Comparison) -> Table:
    """Render the comparison as a terminal table."""
    caption = f"{comparison.date}, {comparison.machine}, medians of {comparison.rounds} rounds"
    title = f"{comparison.subject} against {comparison.peer}"
    table = Table(title=title, caption=caption + (" (quick)" if comparison.quick else ""))
    table.add_column("row", overflow="fold")
    peers = ("peer", "ratio", *_extra_peer_headings(comparison))
    for heading in ("figure", "subject", *peers, "floor", "target", "verdict"):
        table.add_column(heading, justify="left" if heading in ("figure", "verdict") else "right")
    for row in comparison.rows:
        for index, result in enumerate(row.figures):
            cells = _cells(result, comparison)
            last = index == len(row.figures) - 1
            style = _VERDICT_STYLES[result.verdict]
            verdict = f"[{style}]{cells[-1]}[/]" if style else ""
            table.add_row(row.work.name if index == 0 else "", *cells[:-1], verdict, end_section=last)
    return table


def to_markdown(comparison: Comparison) -> str:
    """Render the metrics that have limits as Markdown, for ``docs/benchmarks.md`` and ``bench/goals.md``."""
    headings = (
        "row",
        "work",
        "figure",
        comparison.subject,
        comparison.peer,
        "ratio",
        *_extra_peer_headings(comparison),
        "floor",
        "target",
        "reached",
    )
    lines = [
        f"{comparison.date}; {comparison.machine}; medians of {comparison.rounds} rounds"
        + (" (quick)." if comparison.quick else "."),
        "",
        "| " + " | ".join(headings) + " |",
        "|---|---|---|" + "---:|" * (len(headings) - 4) + "---|",
    ]
    for row in comparison.rows:
        shown = [result for result in row.figures if result.verdict or result.figure.is_documented]
        for index, result in enumerate(shown or row.figures):
            name, title = (f"`{row.work.name}`", row.work.title) if index == 0 else ("", "")
            lines.append("| " + " | ".join((name, title, *_cells(result, comparison))) + " |")
    return "\n".join(lines) + "\n"


def to_json(comparison: Comparison) -> dict[str, object]:
    """Return the comparison as JSON data, including every round, for later analysis."""
    rows = [
        {
            "name": row.work.name,
            "title": row.work.title,
            "work": attrs.asdict(row.work, filter=lambda attribute, _: attribute.name != "figures"),
            "figures": [
                {
                    **attrs.asdict(result.figure),
                    "subject": result.subject,
                    "peer": result.peer,
                    "ratio": result.ratio,
                    "further_peers": [
                        {"peer": each.peer, "ratio": each.ratio}
                        for each in _extra_peer_results(result, comparison)
                    ],
                    "verdict": result.verdict,
                }
                for result in row.figures
            ],
        }
        for row in comparison.rows
    ]
    return {**attrs.asdict(comparison, filter=lambda attribute, _: attribute.name != "rows"), "rows": rows}


def wide_console(width: int = OUTPUT_WIDTH, *, stderr: bool = False) -> Console:
    """Return a console that is wide enough for the table even if the output is not a terminal."""
    console = Console(stderr=stderr, highlight=False)
    return console if console.is_terminal else Console(stderr=stderr, highlight=False, width=width)
