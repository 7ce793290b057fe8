"""Reduce a non-linearizable history to a few operations, and format them."""

import time
from collections.abc import Sequence

import attrs

from pycluster.chaos.history import INDETERMINATE_END_TIME, Item, Transaction
from pycluster.chaos.linearizability import Result, check

TIMEOUT_S = 10.0
LINES_MAX = 12


def shrink(history: Sequence[Transaction], *, timeout_s: float = TIMEOUT_S) -> list[Transaction]:
    """Remove operations while the history remains non-linearizable (delta debugging).

    Every step only removes constraints, so the result is a proof for the original history. After
    ``timeout_s`` the smallest history found so far is returned.
    """
    deadline = time.monotonic() + timeout_s
    smallest = sorted(history, key=lambda each: each.begin)
    size = len(smallest)
    while True:
        size = (size + 1) // 2
        count_before, start = len(smallest), 0
        while start < len(smallest):
            if (remaining_s := deadline - time.monotonic()) <= 0:
                return smallest
            candidate = _without_operations(smallest, start, start + size)
            if check(candidate, timeout_s=remaining_s) is Result.NOT_LINEARIZABLE:
                smallest = candidate
            else:
                start += size
        if size <= 1 and len(smallest) == count_before:
            return smallest


def format_counterexample(history: Sequence[Transaction], *, origin: float) -> str:
    """Format one line per operation, with times in seconds since ``origin``."""
    lines = []
    for each in history[:LINES_MAX]:
        end = "?" if each.end == INDETERMINATE_END_TIME else f"{each.end - origin:.4f}"
        effects = [
            f"{verb} {_format_items(items)}"
            for verb, items in (("read", each.reads), ("wrote", each.writes))
            if items
        ]
        where = f" at {each.endpoint}" if each.endpoint else ""
        outcome = " (indeterminate)" if each.end == INDETERMINATE_END_TIME else ""
        interval = f"{each.begin - origin:9.4f} to {end:<9}"
        lines.append(f"{interval} {each.command}{where}: {', '.join(effects)}{outcome}")
    if len(history) > LINES_MAX:
        lines.append(f"  and {len(history) - LINES_MAX} more operations")
    return "\n".join(lines)


def _without_operations(history: Sequence[Transaction], start: int, stop: int) -> list[Transaction]:
    """Remove a range of operations, and every read whose result a removed operation might have explained."""
    removed = {item for each in history[start:stop] for item in each.writes}
    remaining = []
    for each in (*history[:start], *history[stop:]):
        reads = tuple(item for item in each.reads if item not in removed)
        if reads or each.writes:
            remaining.append(each if reads == each.reads else attrs.evolve(each, reads=reads))
    return remaining


def _format_items(items: Sequence[Item]) -> str:
    """Show only the last part of each key: all keys of a group have the same prefix."""
    return " ".join(f"{key.rpartition(':')[2]}={'nil' if value is None else value}" for key, value in items)
