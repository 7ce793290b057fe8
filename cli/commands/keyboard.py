"""Reads single key presses from standard input, for `top`."""

import contextlib
import os
import termios
import tty
from typing import Any

import trio

from pycluster.supervisor.confirmation import is_foreground_job

STDIN_FD = 0
BACKGROUND_POLL_S = 0.2


class Keyboard:
    """Keeps standard input, which must be a terminal, in cbreak mode between `enter_cbreak_mode` and
    `restore_mode`.
    """

    def __init__(self) -> None:
        self._saved_mode: list[Any] | None = None

    def enter_cbreak_mode(self) -> None:
        """Enter cbreak mode, unless this is a background job, which SIGTTOU would stop."""
        if self._saved_mode is None and is_foreground_job():
            self._saved_mode = termios.tcgetattr(STDIN_FD)
            tty.setcbreak(STDIN_FD, termios.TCSANOW)

    def restore_mode(self) -> None:
        """Restore the terminal's previous mode."""
        mode, self._saved_mode = self._saved_mode, None
        if mode is not None:
            # After a hangup there is no terminal left to restore.
            with contextlib.suppress(termios.error):
                termios.tcsetattr(STDIN_FD, termios.TCSANOW, mode)

    async def wait_for_quit(self) -> None:
        """Return when `q` is pressed or the terminal hangs up."""
        while True:
            self.enter_cbreak_mode()
            if self._saved_mode is None:
                await trio.sleep(BACKGROUND_POLL_S)
                continue
            await trio.lowlevel.wait_readable(STDIN_FD)
            # The job may have been suspended and resumed in the background during the wait.
            if self._saved_mode is not None:
                keys = os.read(STDIN_FD, 1024)
                if not keys or b"q" in keys:
                    return
