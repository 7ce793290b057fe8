"""Shows an import: a bar on a terminal, and elsewhere a line every few seconds."""

import sys
from abc import ABC, abstractmethod
from typing import Any

import attrs

from pycluster.runtime import clock
from pycluster.supervisor.wording import counted

LINE_INTERVAL_MS = 5_000


@attrs.frozen(kw_only=True)
class State:
    """How far an import is.

    Attributes:
        copying: Whether the source's image is still being copied; afterwards the cluster follows.
        keys, keys_total: Keys that the cluster has received, and how many the source had at the beginning.
        bytes_copied: How much of the image was copied.
        compared: Keys of the source that were looked for in the cluster.
        commands: Changes at the source that were repeated.
        lag_bytes: How far the cluster is behind.
        dirty_keys: Keys that are copied again whenever they change.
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
    """Shows one import; made by :func:`make_progress`."""

    def __init__(self) -> None:
        self._rate = Rate()

    def show(self, state: State) -> None:
        """Show the present state; called a few times a second."""
        self._draw(state, self._rate.update(state.bytes_copied, now_ms=clock.monotonic_ms()))

    @abstractmethod
    def say(self, text: str) -> None:
        """Show that something has happened."""

    def close(self) -> None:  # noqa: B027 - only a bar has something to let go of
        """Restore the terminal; may be called twice."""

    @abstractmethod
    def _draw(self, state: State, bytes_per_s: float) -> None: ...


class PlainProgress(Progress):
    """One line every few seconds."""

    def __init__(self) -> None:
        super().__init__()
        self._said_ms = clock.monotonic_ms()

    def say(self, text: str) -> None:
        print(text, flush=True)

    def _draw(self, state: State, bytes_per_s: float) -> None:
        now_ms = clock.monotonic_ms()
        if now_ms - self._said_ms >= LINE_INTERVAL_MS:
            self._said_ms = now_ms
            self.say(describe(state, bytes_per_s))


class BarProgress(Progress):
    """A bar that is redrawn in place."""

    def __init__(self) -> None:
        super().__init__()
        from rich.progress import BarColumn, TextColumn
        from rich.progress import Progress as RichProgress

        from pycluster.supervisor.terminal import Terminal

        # Redrawn when there is something new and not by a thread: nothing may run beside the event loop.
        self._bar = RichProgress(
            TextColumn("{task.description}"),
            BarColumn(),
            TextColumn("{task.fields[figures]}", markup=False),
            console=Terminal(),
            auto_refresh=False,
        )
        self._task = self._bar.add_task("copying", total=None, figures="")
        self._bar.start()

    def say(self, text: str) -> None:
        self._bar.console.print(text, highlight=False)

    def close(self) -> None:
        self._bar.stop()

    def _draw(self, state: State, bytes_per_s: float) -> None:
        # Keys come and go while they are copied, so the total may turn out to be larger than at the
        # beginning.
        total = max(state.keys_total, state.keys) if state.copying else state.keys
        fields: dict[str, Any] = {
            "description": "copying" if state.copying else "following",
            "completed": state.keys,
            "total": max(total, 1),
            "figures": describe(state, bytes_per_s),
        }
        self._bar.update(self._task, **fields)
        self._bar.refresh()


def make_progress() -> Progress:
    """The kind of progress that suits standard output."""
    return BarProgress() if sys.stdout.isatty() else PlainProgress()


def describe(state: State, bytes_per_s: float) -> str:
    """The state in one line."""
    dirty = f", {counted(state.dirty_keys, 'key')} copied again" if state.dirty_keys else ""
    if state.copying:
        return f"{state.keys} of {counted(state.keys_total, 'key')}, {_shown_rate(bytes_per_s)}{dirty}"
    behind = f"{counted(state.commands, 'change')}, {counted(state.lag_bytes, 'byte')} behind"
    return f"{counted(state.keys, 'key')}, {state.compared} compared, {behind}{dirty}"


def _shown_rate(bytes_per_s: float) -> str:
    """A rate in a unit in which it is not 0: small values are compressed on their way."""
    return f"{bytes_per_s / 1e6:.1f} MB/s" if bytes_per_s >= 1e6 else f"{bytes_per_s / 1e3:.0f} kB/s"


class Rate:
    """Bytes per second over the last moments."""

    WINDOW_MS = 3_000

    def __init__(self) -> None:
        self._looks: list[tuple[int, int]] = []

    def update(self, count: int, *, now_ms: int) -> float:
        """The present rate for this total; 0 at first."""
        # The last value is kept however old it is: the next one may have had to wait.
        recent = [look for look in self._looks if now_ms - look[0] <= self.WINDOW_MS]
        self._looks = [*(recent or self._looks[-1:]), (now_ms, count)]
        first_ms, first = self._looks[0]
        return (count - first) * 1_000 / (now_ms - first_ms) if now_ms > first_ms else 0.0
