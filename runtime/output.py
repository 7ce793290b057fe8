"""Output that never blocks, for commands whose work matters more than their readers."""

import io
import select
import signal
import sys
from typing import Any, TextIO

from pycluster.runtime.escaping import escape_standard_streams

# A pipe that is ready takes this much without blocking (PIPE_BUF).
PIECE_BYTES = 4_096
# How long to wait for a full pipe, or a stopped terminal (Ctrl-S), before lines are dropped.
PATIENCE_MS = 200


def outlive_the_terminal() -> None:
    """Continue when the terminal is closed, or the reader of our output (head, less) leaves or sleeps."""
    signal.signal(signal.SIGHUP, signal.SIG_IGN)
    drop_unread_output()


def drop_unread_output() -> None:
    """Make standard output and standard error accept everything, whether it is read or not."""
    sys.stdout, sys.stderr = _dropping(1, sys.stdout), _dropping(2, sys.stderr)
    escape_standard_streams()


def _dropping(descriptor: int, before: TextIO) -> TextIO:
    output = io.BufferedWriter(DroppingFile(descriptor, "w", closefd=False))
    return io.TextIOWrapper(output, before.encoding, before.errors, line_buffering=True)


class DroppingFile(io.FileIO):
    """A descriptor that accepts everything and never blocks for long: the rest is lost."""

    _is_read = True

    def write(self, data: Any, /) -> int:
        """Write what can be written; always returns the length of ``data``."""
        view, written = memoryview(data).cast("B"), 0
        while written < len(view) and self._is_ready():
            try:
                written += super().write(view[written : written + PIECE_BYTES]) or 0
            except OSError:
                break
        return len(view)

    def _is_ready(self) -> bool:
        poll = select.poll()
        poll.register(self, select.POLLOUT)
        self._is_read = bool(poll.poll(PATIENCE_MS if self._is_read else 0))
        return self._is_read
