"""Displays import progress: a progress bar on a terminal, otherwise one line every few seconds."""

import sys
from collections.abc import Iterator
from contextlib import contextmanager

import attrs

from pycluster.runtime import clock
from pycluster.supervisor.progress import LINE_INTERVAL_MS, BarProgress
from pycluster.supervisor.wording import pluralize


@attrs.frozen(kw_only=True)
class ProgressState:
    """The progress of an import.

    Attributes:
        copying: Whether the snapshot is still being copied. After that, the import streams changes.
        keys, keys_total: The keys copied so far, and the source's key count at the start.
        bytes_copied: The snapshot bytes copied so far.
        compared: The source keys that have been checked against the target.
        commands: The commands replayed from the source.
        lag_bytes: The target's replication lag.
        dirty_keys: The keys that are copied again after each change.
    """

    copying: bool
    keys: int
    keys_total: int
    bytes_copied: int
    compared: int
    commands: int
    lag_bytes: int
    dirty_keys: int


class PlainProgress:
    """Prints one line every few seconds."""

    def __init__(self) -> None:
        self._rate = RateMeter()
        self._last_line_ms = clock.monotonic_ms()

    def show(self, state: ProgressState) -> None:
        """Update the display. Called a few times per second."""
        bytes_per_s = self._rate.update(state.bytes_copied, now_ms=clock.monotonic_ms())
        self._draw(state, format_progress(state, bytes_per_s))

    def report(self, text: str) -> None:
        """Print a status message."""
        print(text, flush=True)

    def _draw(self, state: ProgressState, line: str) -> None:
        now_ms = clock.monotonic_ms()
        if now_ms - self._last_line_ms >= LINE_INTERVAL_MS:
            self._last_line_ms = now_ms
            self.report(line)


class _TerminalProgress(PlainProgress):
    """Draws a progress bar instead of lines."""

    def __init__(self, bar: BarProgress) -> None:
        super().__init__()
        self._bar = bar

    def report(self, text: str) -> None:
        self._bar.console.print(text, highlight=False)

    def _draw(self, state: ProgressState, line: str) -> None:
        # Keys are created and deleted during the copy, so the count may exceed the initial total.
        total = max(state.keys_total, state.keys) if state.copying else state.keys
        self._bar.draw("copying" if state.copying else "following", state.keys, total, line)


@contextmanager
def import_progress() -> Iterator[PlainProgress]:
    """Show a progress bar during the block if stdout is a terminal, otherwise lines."""
    if sys.stdout.isatty():
        with BarProgress("copying", is_result=True) as bar:
            yield _TerminalProgress(bar)
    else:
        yield PlainProgress()


def format_progress(state: ProgressState, bytes_per_s: float) -> str:
    """Format the progress as one line."""
    dirty = f", {pluralize(state.dirty_keys, 'key')} copied again" if state.dirty_keys else ""
    if state.copying:
        return f"{state.keys} of {pluralize(state.keys_total, 'key')}, {_format_rate(bytes_per_s)}{dirty}"
    behind = f"{pluralize(state.commands, 'change')}, {pluralize(state.lag_bytes, 'byte')} behind"
    return f"{pluralize(state.keys, 'key')}, {state.compared} compared, {behind}{dirty}"


def _format_rate(bytes_per_s: float) -> str:
    """Format a rate in MB/s or kB/s. Compressed small values can make the rate too low to show in MB/s."""
    return f"{bytes_per_s / 1e6:.1f} MB/s" if bytes_per_s >= 1e6 else f"{bytes_per_s / 1e3:.0f} kB/s"


class RateMeter:
    """Measures bytes per second over a sliding window."""

    WINDOW_MS = 3_000

    def __init__(self) -> None:
        self._samples: list[tuple[int, int]] = []

    def update(self, count: int, *, now_ms: int) -> float:
        """Record the running total and return the current rate, which is 0 for the first sample."""
        # Always keep the latest sample, however old, because updates can be delayed beyond the window.
        recent = [sample for sample in self._samples if now_ms - sample[0] <= self.WINDOW_MS]
        self._samples = [*(recent or self._samples[-1:]), (now_ms, count)]
        first_ms, first = self._samples[0]
        return (count - first) * 1_000 / (now_ms - first_ms) if now_ms > first_ms else 0.0
