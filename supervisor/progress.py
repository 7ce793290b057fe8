"""Shows the progress of a change: a bar on a terminal, and elsewhere a line every few seconds.

Both go to standard error, as only the result belongs on standard output.
"""

import sys
from types import TracebackType
from typing import Self

import click

from pycluster.runtime import clock

LINE_INTERVAL_MS = 5_000


class Progress:
    """Prints a line every few seconds; to be used as a context."""

    def __init__(self, what: str) -> None:
        """``what`` is being done, such as ``moving``."""
        self._what = what
        self._said_ms = clock.monotonic_ms()

    def show(self, done: int, total: int, text: str) -> None:
        """Show that this much is done; ``text`` says of what, and what else there is to know."""
        now_ms = clock.monotonic_ms()
        if now_ms - self._said_ms >= LINE_INTERVAL_MS:
            self._said_ms = now_ms
            click.echo(f"{self._what}: {done} of {total} {text}", err=True)

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        """Restore the terminal."""


class BarProgress(Progress):
    """A bar that is redrawn in place, and disappears at the end."""

    def __init__(self, what: str) -> None:
        super().__init__(what)
        from rich.progress import BarColumn, TextColumn
        from rich.progress import Progress as RichProgress

        from pycluster.supervisor.terminal import Terminal

        # Redrawn when there is something new, and not by a thread: nothing may run beside an event loop.
        self._bar = RichProgress(
            TextColumn("{task.description}", markup=False),
            BarColumn(),
            TextColumn("{task.fields[figures]}", markup=False),
            console=Terminal(stderr=True),
            auto_refresh=False,
            transient=True,
        )
        self._task = self._bar.add_task(what, total=None, figures="")

    def show(self, done: int, total: int, text: str) -> None:
        """See :class:`Progress`."""
        self._bar.update(self._task, completed=done, total=max(total, 1), figures=f"{done} of {total} {text}")
        self._bar.refresh()

    def __enter__(self) -> Self:
        self._bar.start()
        self._bar.refresh()
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self._bar.stop()


def make_progress(what: str) -> Progress:
    """The kind of progress that suits standard error."""
    return BarProgress(what) if sys.stderr.isatty() else Progress(what)
