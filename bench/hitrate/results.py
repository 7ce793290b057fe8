"""Render hit rates as a table or a chart."""

from collections.abc import Sequence
from importlib import import_module
from pathlib import Path
from statistics import mean

import attrs
from rich.table import Table

# Only these caches are plotted, to keep the chart readable. The table has all of them.
_PLOT_STYLES = {
    "pycluster allkeys-s3fifo": ("#0072b2", "o"),
    "pycluster allkeys-wtinylfu": ("#56b4e9", "D"),
    "valkey allkeys-lru": ("#d55e00", "s"),
    "valkey allkeys-lfu": ("#e69f00", "^"),
    "Belady": ("#777777", "|"),
}
_ROW_HEIGHT_INCHES = 0.24


@attrs.frozen
class ReplayResult:
    """Hit rates in percent by cache name, for one trace and cache size.

    Caches that cannot replay the trace are omitted.
    """

    trace: str
    entries: int
    rates: dict[str, float]


def build_table(rows: Sequence[ReplayResult], caches: Sequence[str]) -> Table:
    """Build a table with a row per trace and size, plus the mean of the rows that every cache could
    replay.
    """
    output = Table("trace", "entries", *caches, box=None, header_style="bold")
    for column in output.columns[1:]:
        column.justify = "right"
    for row in rows:
        rates = (f"{row.rates[name]:.1f}" if name in row.rates else "-" for name in caches)
        output.add_row(row.trace, f"{row.entries:,}", *rates)
    if complete_rows := [row.rates for row in rows if len(row.rates) == len(caches)]:
        output.add_row(
            "mean", "", *(f"{mean(rates[name] for rates in complete_rows):.1f}" for name in caches)
        )
    return output


def save_plot(rows: Sequence[ReplayResult], path: Path) -> None:
    """Save a dot plot with a line per trace and size. The file extension selects the format.

    Raises:
        ImportError: matplotlib is not installed.
        OSError: The file cannot be written.
    """
    rows = sorted(rows, key=lambda row: row.entries)
    figure = import_module("matplotlib.figure").Figure(
        (8, 1.4 + _ROW_HEIGHT_INCHES * len(rows)), layout="constrained"
    )
    axes = figure.subplots()
    for name, (colour, marker) in _PLOT_STYLES.items():
        if lines := [line for line, row in enumerate(rows) if name in row.rates]:
            rates = [rows[line].rates[name] for line in lines]
            axes.plot(rates, lines, marker, color=colour, label=name, alpha=0.85, clip_on=False)
    axes.set_yticks(
        range(len(rows)), [f"{row.trace}, {row.entries:,} entries" for row in rows], parse_math=False
    )
    axes.set(xlim=(0, 100), ylim=(len(rows) - 0.5, -0.5), xlabel="hit rate (%)")
    axes.grid(color="#e5e5e5")
    figure.legend(loc="outside upper center", ncols=3, frameon=False)
    with import_module("matplotlib").rc_context({"svg.fonttype": "none", "svg.hashsalt": ""}):
        figure.savefig(path, metadata={"Date": None} if path.suffix == ".svg" else None)
