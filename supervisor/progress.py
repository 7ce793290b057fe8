"""Progress reporting: a bar on a terminal, and otherwise a line every few seconds.

Progress goes to standard error, as standard output is reserved for the result.
"""

import sys
from collections.abc import Iterator
from contextlib import AbstractContextManager, contextmanager
from typing import Self

import click
lazy from rich.progress import BarColumn, TextColumn
lazy from rich.progress import Progress as RichProgress

from pycluster.runtime import clock
lazy from pycluster.supervisor.terminal import Terminal

LINE_INTERVAL_MS = 5_000


class Progress(AbstractContextManager["Progress"]):
    """A context manager that prints a progress line every few seconds."""

    def __init__(self, label: str) -> None:
        """`label` names the activity, such as `moving`."""
        self._label = label
        self._printed_ms = clock.monotonic_ms()

    def show(self, done: int, total: int, text: str) -> None:
        """Report that `done` of `total` units are complete. `text` names the unit and may add details."""
        now_ms = clock.monotonic_ms()
        if now_ms - self._printed_ms >= LINE_INTERVAL_MS:
            self._printed_ms = now_ms
            click.echo(f"{self._label}: {done} of {total} {text}", err=True)

    def __exit__(self, *exc_info: object) -> None:
        """Restore the terminal."""

    @contextmanager
    def suspended(self) -> Iterator[None]:
        """Release the terminal for the duration of the block, for example for a prompt."""
        self.__exit__()
        yield
        self.__enter__()


class BarProgress(Progress):
    """A bar that is redrawn in place. It disappears at the end, unless it `is_result` on standard output."""

    def __init__(self, label: str, *, is_result: bool = False) -> None:
        super().__init__(label)
        self.console = Terminal(stderr=not is_result)
        # Refresh explicitly on each update: a refresh thread must not run alongside the event loop.
        self._bar = RichProgress(
            TextColumn("{task.description}", markup=False),
            BarColumn(),
            TextColumn("{task.fields[figures]}", markup=False),
            console=self.console,
            auto_refresh=False,
            transient=not is_result,
        )
        self._task = self._bar.add_task(label, total=None, figures="")

    def show(self, done: int, total: int, text: str) -> None:
        """Update and redraw the bar."""
        self.draw(self._label, done, total, f"{done} of {total} {text}")

    def draw(self, label: str, done: int, total: int, figures: str) -> None:
        """Redraw the bar between `label` and `figures`."""
        self._bar.update(self._task, description=label, completed=done, total=max(total, 1), figures=figures)
        self._bar.refresh()

    def __enter__(self) -> Self:
        self._bar.start()
        self._bar.refresh()
        return self

    def __exit__(self, *exc_info: object) -> None:
        self._bar.stop()


def create_progress(label: str) -> Progress:
    """Return a progress bar if standard error is a terminal, and line-based progress otherwise."""
    return BarProgress(label) if sys.stderr.isatty() else Progress(label)
