"""Displays import progress: a progress bar on a terminal, otherwise one line every few seconds."""

import sys
from abc import ABC, abstractmethod
from typing import Any

import attrs

from pycluster.runtime import clock
from pycluster.supervisor.wording import pluralize

LINE_INTERVAL_MS = 5_000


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


class Progress(ABC):
    """The base class for progress displays. Create one with :func:`create_progress`."""

    def __init__(self) -> None:
        self._rate = RateMeter()

    def show(self, state: ProgressState) -> None:
        """Update the display. Called a few times per second."""
        self._draw(state, self._rate.update(state.bytes_copied, now_ms=clock.monotonic_ms()))

    @abstractmethod
    def report(self, text: str) -> None:
        """Print a status message."""

    def close(self) -> None:  # noqa: B027 - only a bar has something to let go of
        """Restore the terminal. Idempotent."""

    @abstractmethod
    def _draw(self, state: ProgressState, bytes_per_s: float) -> None: ...


class PlainProgress(Progress):
    """Prints one line every few seconds."""

    def __init__(self) -> None:
        super().__init__()
        self._last_line_ms = clock.monotonic_ms()

    def report(self, text: str) -> None:
        print(text, flush=True)

    def _draw(self, state: ProgressState, bytes_per_s: float) -> None:
        now_ms = clock.monotonic_ms()
        if now_ms - self._last_line_ms >= LINE_INTERVAL_MS:
            self._last_line_ms = now_ms
            self.report(format_progress(state, bytes_per_s))


class BarProgress(Progress):
    """Draws a progress bar that is updated in place."""

    def __init__(self) -> None:
        super().__init__()
        from rich.progress import BarColumn, TextColumn
        from rich.progress import Progress as RichProgress

        from pycluster.supervisor.terminal import Terminal

        # Redraw on each update instead of from a refresh thread: nothing may run concurrently with the event
        # loop.
        self._bar = RichProgress(
            TextColumn("{task.description}"),
            BarColumn(),
            TextColumn("{task.fields[figures]}", markup=False),
            console=Terminal(),
            auto_refresh=False,
        )
        self._task = self._bar.add_task("copying", total=None, figures="")
        self._bar.start()

    def report(self, text: str) -> None:
        self._bar.console.print(text, highlight=False)

    def close(self) -> None:
        self._bar.stop()

    def _draw(self, state: ProgressState, bytes_per_s: float) -> None:
        # Keys are created and deleted during the copy, so the count may exceed the initial total.
        total = max(state.keys_total, state.keys) if state.copying else state.keys
        fields: dict[str, Any] = {
            "description": "copying" if state.copying else "following",
            "completed": state.keys,
            "total": max(total, 1),
            "figures": format_progress(state, bytes_per_s),
        }
        self._bar.update(self._task, **fields)
        self._bar.refresh()


def create_progress() -> Progress:
    """Return a progress bar if stdout is a terminal, otherwise a line-based display."""
    return BarProgress() if sys.stdout.isatty() else PlainProgress()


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
