"""Formats the matrix: one row per event, one column per workload, and one symbol per port."""

from collections import Counter, defaultdict
from collections.abc import Mapping

from pycluster.chaos.matrix.cells import Cell, Result, Status
from pycluster.chaos.matrix.ports import Port
from pycluster.chaos.matrix.selection import Selection
from pycluster.chaos.matrix.workloads import WORKLOADS

_SYMBOLS = {
    Status.PASSED: ".",
    Status.VIOLATED: "X",
    Status.INCONCLUSIVE: "?",
    Status.NOT_APPLICABLE: "-",
    Status.SKIPPED: "s",
}
_LETTERS = {
    Port.NODE: "n",
    Port.UNIX: "u",
    Port.PLAIN: "p",
    Port.RELAY: "r",
    Port.PROXY: "x",
    Port.REDIS: "R",
    Port.CACHE: "C",
    Port.MEMCACHED: "m",
    Port.MEMCACHED_PROXY: "z",
}


class Table:
    """The table of a selection, which is printed row by row while the matrix runs."""

    def __init__(self, selection: Selection) -> None:
        self._ports = selection.ports
        self._event_width = max(map(len, selection.events))
        self._columns = {
            name: ports
            for name in selection.workloads
            if (ports := [port for port in selection.ports if port in WORKLOADS[name].ports])
        }

    def header(self) -> list[str]:
        """Return the legend and the column headings."""
        return [
            "ports: " + ", ".join(f"{_LETTERS[port]} {port}" for port in self._ports),
            "cells: " + ", ".join(f"{symbol} {status}" for status, symbol in _SYMBOLS.items()),
            "",
            self._line("", {name: name for name in self._columns}),
            self._line(
                "", {name: "".join(map(_LETTERS.__getitem__, ports)) for name, ports in self._columns.items()}
            ),
        ]

    def row(self, event: str, results: Mapping[Cell, Result], seconds: float) -> str:
        """Return the row of one event, with its duration, successful and failed steps, and peak memory."""
        texts = {
            name: "".join(_SYMBOLS[results[Cell(name, port, event)].status] for port in ports)
            for name, ports in self._columns.items()
        }
        steps, errors = (
            sum(each.steps for each in results.values()),
            sum(each.errors for each in results.values()),
        )
        note = f"{seconds:3.0f} s, {steps} steps, {errors} errors"
        if peaks := [each.memory_peak for each in results.values() if each.memory_peak is not None]:
            note += f", peak memory +{100 * max(peaks):.1f} %"
        return self._line(event, texts, note)

    def _line(self, event: str, texts: Mapping[str, str], note: str = "") -> str:
        columns = (texts[name].ljust(max(len(name), len(ports))) for name, ports in self._columns.items())
        return " ".join([event.ljust(self._event_width), *columns, note]).rstrip()


def describe_problems(results: Mapping[Cell, Result]) -> list[str]:
    """Describe the violated and inconclusive cells. Cells with the same event and reason share a line."""
    groups: defaultdict[tuple[Status, str, str], list[Cell]] = defaultdict(list)
    for cell, result in results.items():
        if result.status in (Status.VIOLATED, Status.INCONCLUSIVE):
            groups[result.status, cell.event, result.reason].append(cell)
    return [
        f"{status}: {first}{f' and {len(others)} more' if others else ''}: {' '.join(reason.split())}"
        for (status, _, reason), (first, *others) in groups.items()
    ]


def describe_counts(results: Mapping[Cell, Result]) -> list[str]:
    """Count the skipped cells by reason, and all cells by status."""
    counts = Counter(each.status for each in results.values())
    skipped = Counter(each.reason for each in results.values() if each.status is Status.SKIPPED)
    return [
        *(f"skipped {count} cells: {reason}" for reason, count in skipped.items()),
        ", ".join(f"{counts[status]} {status}" for status in Status),
    ]
