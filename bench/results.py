"""Medians, ratios and verdicts of a comparison, rendered as a table or as Markdown."""

import datetime
import platform
from collections.abc import Sequence
from pathlib import Path
from typing import Literal

import attrs
from rich.console import Console
from rich.markup import escape
from rich.table import Table

from pycluster.bench.definitions.kinds.base import Benchmark
from pycluster.bench.definitions.kinds.metrics import COMMIT_PREFIX, FLOOR_SERVER, Metric
from pycluster.bench.intervals import Estimate, estimate_from_laps, estimate_ratio
from pycluster.bench.runners.setup import Measurements
from pycluster.runtime import clock

# Output width in columns when writing to a file or pipe.
OUTPUT_WIDTH = 200

type Verdict = Literal["target", "floor", "missed", ""]
_VERDICT_STYLES: dict[str, str] = {"target": "green", "floor": "yellow", "missed": "bold red"}


@attrs.frozen(kw_only=True)
class MetricResult:
    """The values of one metric in every lap, in rounds of ``laps``. A peer that did not run has no values."""

    figure: Metric
    subject: tuple[float, ...]
    peers: tuple[tuple[float, ...], ...] = ()
    laps: int = 1

    @property
    def value(self) -> Estimate:
        """The subject's result."""
        return self.summarize(self.subject)

    def summarize(self, values: Sequence[float]) -> Estimate:
        """Return the median of one server's values, or their maximum if the metric is a maximum."""
        if self.figure.is_maximum:
            return Estimate(max(values), max(values), max(values), 1)
        return estimate_from_laps(values, self.laps)

    def ratio(self, peer: int) -> Estimate | None:
        """Return the subject's result relative to that of ``peers[peer]``, or None if it is undefined."""
        values = self.peers[peer] if peer < len(self.peers) else ()
        if self.figure.is_maximum and values:
            return estimate_ratio([max(self.subject)], [max(values)], 1)
        return estimate_ratio(self.subject, values, self.laps)


@attrs.frozen(kw_only=True)
class RowResult:
    """The results of one benchmark, which is one row of the comparison."""

    work: Benchmark
    figures: tuple[MetricResult, ...]

    @property
    def rounds(self) -> int:
        """The number of rounds that were measured."""
        return len(self.figures[0].subject) // self.figures[0].laps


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

    @property
    def peers(self) -> tuple[str, ...]:
        """The names of all peers, in the order of `MetricResult.peers`."""
        return (self.peer, *self.further_peers)

    def ratios(self, result: MetricResult) -> dict[str, Estimate]:
        """Return the ratios to the peers that ran the metric's benchmark, by peer name."""
        return {name: ratio for index, name in enumerate(self.peers) if (ratio := result.ratio(index))}

    def verdict(self, result: MetricResult) -> Verdict:
        """Return the best limit met. Ratio limits apply to the first peer that is another product."""
        metric, value = result.figure, result.value
        if metric.limits == "ratio":
            ratios = self.ratios(result)
            products = [name for name in ratios if not name.startswith((COMMIT_PREFIX, FLOOR_SERVER))]
            if not products:
                return ""
            value = ratios[products[0]]
        return judge(value.median, metric.floor, metric.target, lower_is_better=metric.better == "lower")


def judge(
    value: float, floor: float | None, target: float | None, *, lower_is_better: bool = True
) -> Verdict:
    """Return the best limit that ``value`` meets, or an empty string if there is no limit."""
    sign = 1 if lower_is_better else -1
    if target is not None and sign * value <= sign * target:
        return "target"
    if floor is None:
        return "" if target is None else "missed"
    return "floor" if sign * value <= sign * floor else "missed"


def build_row_result(
    benchmark: Benchmark, subject: Sequence[Measurements], *peers: Sequence[Measurements], laps: int = 1
) -> RowResult:
    """Group the per-lap results of a benchmark by metric. A peer may lack a metric."""
    figures = tuple(
        MetricResult(
            figure=metric,
            subject=tuple(lap[metric.name] for lap in subject),
            peers=tuple(tuple(lap[metric.name] for lap in peer if metric.name in lap) for peer in peers),
            laps=laps,
        )
        for metric in benchmark.figures
    )
    return RowResult(work=benchmark, figures=figures)


def compare_sides(
    sides: Sequence[str], rows: Sequence[RowResult], *, rounds: int = 1, quick: bool = False
) -> Comparison:
    """Return the comparison of the first of ``sides`` with the others, if there are any."""
    subject, peer, *further = (*sides, "") if len(sides) == 1 else sides
    return Comparison(
        subject=subject, peer=peer, further_peers=tuple(further), rounds=rounds, quick=quick, rows=tuple(rows)
    )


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


def format_estimate(estimate: Estimate | None, *, is_ratio: bool = False) -> str:
    """Format a median with its confidence interval in parentheses, or its range in square brackets."""
    if estimate is None:
        return ""
    median, low, high = (
        f"{each:.2f}" if is_ratio else format_number(each)
        for each in (estimate.median, estimate.low, estimate.high)
    )
    median += "x" if is_ratio else ""
    if estimate.count == 1:
        return median
    return f"{median} ({low} to {high})" if estimate.has_interval else f"{median} [{low} to {high}]"


def markdown_table(headings: Sequence[str], rows: Sequence[Sequence[str]], *, text_columns: int) -> str:
    """Render a Markdown table in which the columns after the first ``text_columns`` are right-aligned."""
    head, *body = ("| " + " | ".join(cells) + " |" for cells in (headings, *rows))
    return "\n".join((head, "|" + "---|" * text_columns + "---:|" * (len(headings) - text_columns), *body))


def _format_limit(metric: Metric, limit: float | None) -> str:
    if limit is None:
        return ""
    return f"{limit:g}x" if metric.limits == "ratio" else f"{limit:g} {metric.unit}"


def _measured_peers(comparison: Comparison) -> list[int]:
    """Return the indexes of the peers that ran at least one row."""
    results = [result for row in comparison.rows for result in row.figures]
    return sorted({index for result in results for index, values in enumerate(result.peers) if values})


def _cells(result: MetricResult, peers: Sequence[int]) -> list[str]:
    ratios = (format_estimate(result.ratio(peer), is_ratio=True) for peer in peers)
    return [f"{result.figure.name} ({result.figure.unit})", format_estimate(result.value), *ratios]


def _peer_median(result: MetricResult, peer: int) -> str:
    return format_number(result.summarize(result.peers[peer]).median) if result.peers[peer] else ""


def _goal_cells(result: MetricResult, comparison: Comparison) -> list[str]:
    """Return the floor, the target and the verdict. Limits that this run cannot judge are omitted."""
    metric, verdict = result.figure, comparison.verdict(result)
    limits = (_format_limit(metric, limit) if verdict else "" for limit in (metric.floor, metric.target))
    return [*limits, verdict]


def _has_verdicts(comparison: Comparison) -> bool:
    return any(comparison.verdict(result) for row in comparison.rows for result in row.figures)


def _caption(comparison: Comparison) -> str:
    """Describe the run, and the kinds of bounds that its table contains."""
    values = [result.value for row in comparison.rows for result in row.figures]
    parts = [f"{comparison.date}, {comparison.machine}", "medians"]
    if any(value.has_interval for value in values):
        parts.append("(95 % confidence interval)")
    if any(value.count > 1 and not value.has_interval for value in values):
        parts.append("[range]")
    return "; ".join([*parts, "quick run"] if comparison.quick else parts)


def to_table(comparison: Comparison, *, with_peer_values: bool = False) -> Table:
    """Render the comparison as a terminal table."""
    peers, has_verdicts = _measured_peers(comparison), _has_verdicts(comparison)
    table = Table(title=comparison.subject, caption=escape(_caption(comparison)))
    ratios = (f"ratio to {comparison.peers[peer]}" for peer in peers)
    value_peers = peers if with_peer_values else []
    names = (comparison.peers[peer] for peer in value_peers)
    goal_headings = ("floor", "target", "verdict") if has_verdicts else ()
    for heading in ("row", "figure", "subject", *ratios, *names, *goal_headings):
        is_text = heading in ("row", "figure", "verdict")
        table.add_column(heading, justify="left" if is_text else "right", overflow="fold")
    for row in comparison.rows:
        for index, result in enumerate(row.figures):
            floor, target, verdict = _goal_cells(result, comparison)
            styled = f"[{_VERDICT_STYLES[verdict]}]{verdict}[/]" if verdict else ""
            goals = (floor, target, styled) if has_verdicts else ()
            name, is_last = row.work.name if index == 0 else "", index == len(row.figures) - 1
            medians = (_peer_median(result, peer) for peer in value_peers)
            table.add_row(name, *_cells(result, peers), *medians, *goals, end_section=is_last)
    return table


def to_markdown(comparison: Comparison) -> str:
    """Render the metrics that have limits or are documented as a caption and a Markdown table."""
    peers, lines = _measured_peers(comparison), []
    with_goals = _has_verdicts(comparison)
    for row in comparison.rows:
        shown = [each for each in row.figures if each.figure.floor is not None or each.figure.is_documented]
        for index, result in enumerate(shown or row.figures):
            name, title, rounds = (
                ("",) * 3 if index else (f"`{row.work.name}`", row.work.title, str(row.rounds))
            )
            goals = _goal_cells(result, comparison) if with_goals else []
            lines.append([name, title, *_cells(result, peers), rounds, *goals])
    ratios = (f"Ratio to {comparison.peers[peer]}" for peer in peers)
    headings = ["Benchmark", "Workload", "Metric", comparison.subject, *ratios, "Rounds"]
    headings += ["Floor", "Target", "Reached"] if with_goals else []
    caption = f"Measured on {comparison.date}: {comparison.machine}{' (quick)' if comparison.quick else ''}."
    return f"{caption}\n\n{markdown_table(headings, lines, text_columns=3)}\n"


def wide_console(width: int = OUTPUT_WIDTH, *, stderr: bool = False) -> Console:
    """Return a console that is wide enough for the table even if the output is not a terminal."""
    console = Console(stderr=stderr, highlight=False)
    return console if console.is_terminal else Console(stderr=stderr, highlight=False, width=width)
