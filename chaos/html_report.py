"""Render a run as an HTML timeline of acknowledged writes, errors and injected faults."""

from collections import Counter
from collections.abc import Iterable, Iterator
from html import escape

from pycluster.chaos.run import Outcome
from pycluster.chaos.timeline import Event

WIDTH, HEIGHT, MARGIN = 1_200, 320, 40
BIN_WIDTH_S = 0.1

_PAGE_TEMPLATE = """<!DOCTYPE html>
<html lang="en"><meta charset="utf-8"><title>pycluster chaos</title>
<style>
body {{ font: 14px system-ui, sans-serif; margin: 2em; color: #222; background: #fff }}
svg {{ width: 100%; height: auto }}
text {{ font-size: 11px; fill: #555 }}
.writes {{ fill: none; stroke: #2266bb; stroke-width: 1.2 }}
.errors {{ fill: #cc3333 }}
.fault {{ stroke: #dd8800 }}
.whole {{ stroke: #55aa55; stroke-dasharray: 3 3 }}
td {{ padding: 0.1em 1em 0.1em 0 }}
</style>
<h1>{title}</h1>
<p>{summary}</p>
<svg viewBox="0 0 {width} {height}" role="img" aria-label="Acknowledged writes per second">{drawing}</svg>
<p>Blue: acknowledged writes per second. Red: client errors. Orange, numbered: injected faults.
Green: recoveries and other events.</p>
<table>{rows}</table>
</html>
"""


def to_html(outcome: Outcome, title: str, summary: str) -> str:
    """Return the HTML page for a run."""
    rows = "".join(
        f"<tr><td>{number}</td><td>{event.at - outcome.begin:.2f} s</td><td>{escape(event.text)}</td></tr>"
        for number, event in _labeled_events(outcome)
    )
    return _PAGE_TEMPLATE.format(
        title=escape(title),
        summary=escape(summary),
        width=WIDTH,
        height=HEIGHT,
        drawing=_draw_chart(outcome),
        rows=rows,
    )


def _draw_chart(outcome: Outcome) -> str:
    seconds = max(outcome.end - outcome.begin, BIN_WIDTH_S)

    def x_of(at: float) -> float:
        return MARGIN + (at - outcome.begin) / seconds * (WIDTH - 2 * MARGIN)

    writes = _count_per_bin(outcome.begin, (end for record in outcome.records for end in record.ack_times))
    errors = _count_per_bin(
        outcome.begin, (each.at for record in outcome.records for each in record.failures)
    )
    highest = max([*writes.values(), 1])

    def y_of(count: int) -> float:
        return HEIGHT - MARGIN - count / highest * (HEIGHT - 2 * MARGIN)

    bins = range(int(seconds / BIN_WIDTH_S) + 1)
    line = " ".join(
        f"{x_of(outcome.begin + index * BIN_WIDTH_S):.1f},{y_of(writes[index]):.1f}" for index in bins
    )
    parts = [f'<polyline class="writes" points="{line}"/>']
    for index, count in errors.items():
        x, y = x_of(outcome.begin + index * BIN_WIDTH_S), HEIGHT - MARGIN
        title = f"<title>{count} errors</title>"
        parts.append(f'<circle class="errors" cx="{x:.1f}" cy="{y}" r="3">{title}</circle>')
    for number, event in _labeled_events(outcome):
        x, style = x_of(event.at), "fault" if event.is_fault else "whole"
        parts.append(
            f'<line class="{style}" x1="{x:.1f}" x2="{x:.1f}" y1="{MARGIN}" y2="{HEIGHT - MARGIN}"/>'
        )
        parts.append(f'<text x="{x - 3:.1f}" y="{MARGIN - 6}">{number}</text>')
    parts.append(f'<text x="2" y="{MARGIN}">{highest / BIN_WIDTH_S:.0f}/s</text>')
    parts.append(f'<text x="{WIDTH - MARGIN}" y="{HEIGHT - 12}">{seconds:.0f} s</text>')
    return "".join(parts)


def _labeled_events(outcome: Outcome) -> Iterator[tuple[str, Event]]:
    """Yield each event with its label in the chart: a sequence number for a fault, otherwise empty."""
    count = 0
    for event in outcome.events:
        count += event.is_fault
        yield str(count) if event.is_fault else "", event


def _count_per_bin(begin: float, times: Iterable[float]) -> Counter[int]:
    return Counter(int((at - begin) / BIN_WIDTH_S) for at in times)
