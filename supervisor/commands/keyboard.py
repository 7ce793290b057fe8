"""Reads single key presses from standard input, for `top`."""

import contextlib
import os
import termios
import tty
from typing import Any

import trio

STDIN = 0
BACKGROUND_POLL_S = 0.2


class Keyboard:
    """Keeps standard input, which must be a terminal, in cbreak mode between `acquire` and `release`."""

    def __init__(self) -> None:
        self._saved_mode: list[Any] | None = None

    def acquire(self) -> None:
        """Enter cbreak mode, unless this is a background job, which SIGTTOU would stop."""
        if self._saved_mode is None and not _is_background_job():
            self._saved_mode = termios.tcgetattr(STDIN)
            tty.setcbreak(STDIN, termios.TCSANOW)

    def release(self) -> None:
        """Restore the terminal's previous mode."""
        mode, self._saved_mode = self._saved_mode, None
        if mode is not None:
            # After a hangup there is no terminal left to restore.
            with contextlib.suppress(termios.error):
                termios.tcsetattr(STDIN, termios.TCSANOW, mode)

    async def wait_for_quit(self) -> None:
        """Return when `q` is pressed or the terminal hangs up."""
        while True:
            self.acquire()
            if self._saved_mode is None:
                await trio.sleep(BACKGROUND_POLL_S)
                continue
            await trio.lowlevel.wait_readable(STDIN)
            # The job may have been suspended and resumed in the background during the wait.
            if self._saved_mode is not None:
                keys = os.read(STDIN, 1024)
                if not keys or b"q" in keys:
                    return


def _is_background_job() -> bool:
    try:
        return os.tcgetpgrp(STDIN) != os.getpgrp()
    except OSError:
        # Job control applies only to the controlling terminal.
        return False
