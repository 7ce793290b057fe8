"""The full-screen mode of `top`."""

import os
import signal
from collections.abc import Awaitable, Callable, Sequence

import trio
from rich.live import Live
from rich.text import Text

from pycluster.cli.commands.keyboard import STDIN_FD, Keyboard
from pycluster.cli.commands.until_signal import race, run_until_signal
from pycluster.supervisor.diagnostics.events import ClusterEvent
from pycluster.supervisor.metrics.stats.overview import Overview
from pycluster.supervisor.terminal import Terminal


class TopScreen:
    """Owns the terminal while `top` runs, and restores it on exit and on Ctrl-Z."""

    def __init__(self) -> None:
        self._live = Live(console=Terminal(), screen=True, auto_refresh=False)
        self._keyboard = Keyboard() if os.isatty(STDIN_FD) else None
        self._shown: tuple[Overview, Sequence[ClusterEvent]] | None = None

    async def run(self, refresh: Callable[[], Awaitable[None]]) -> None:
        """Run `refresh` until `q` is pressed or a terminating signal arrives."""

        async def work() -> None:
            # The terminal is modified only while the signal handlers are installed.
            try:
                self._acquire_terminal()
                await race(refresh, self._keyboard.wait_for_quit if self._keyboard else trio.sleep_forever)
            finally:
                self._release_terminal()

        await run_until_signal(
            work,
            handlers={signal.SIGWINCH: self._draw, signal.SIGTSTP: self._suspend},
            extra_signals=(signal.SIGHUP, signal.SIGQUIT),
        )

    def show(self, summary: Overview, events: Sequence[ClusterEvent]) -> None:
        """Replace the contents of the screen."""
        self._shown = (summary, events)
        self._draw()

    def _draw(self) -> None:
        if self._shown is None or not self._live.is_started:
            return
        (summary, events), size = self._shown, self._live.console.size
        lines = summary.render_lines(
            [f"{each.time}  {each}" for each in events], width=size.width, height=size.height
        )
        self._live.update(Text("\n".join(lines), no_wrap=True), refresh=True)

    def _suspend(self) -> None:
        if not self._live.is_started:
            return
        self._release_terminal()
        handler = signal.signal(signal.SIGTSTP, signal.SIG_DFL)
        # Returns after SIGCONT.
        signal.raise_signal(signal.SIGTSTP)
        signal.signal(signal.SIGTSTP, handler)
        self._acquire_terminal()
        self._draw()

    def _acquire_terminal(self) -> None:
        if self._keyboard is not None:
            self._keyboard.enter_cbreak_mode()
        self._live.start()

    def _release_terminal(self) -> None:
        if self._keyboard is not None:
            self._keyboard.restore_mode()
        self._live.stop()
