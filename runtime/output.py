"""Lossy, non-blocking output for commands that must keep running even if their output is not read."""

import io
import select
import signal
import sys
from typing import Any, TextIO

from pycluster.runtime.escaping import escape_standard_streams

# A pipe that polls as writable accepts this many bytes without blocking (PIPE_BUF).
PIECE_BYTES = 4_096
# How long to wait for a full pipe or a stopped terminal (Ctrl-S) before dropping output.
PATIENCE_MS = 200


def outlive_the_terminal() -> None:
    """Keep running if the terminal closes, or if the reader of the output (head, less) exits or stalls."""
    signal.signal(signal.SIGHUP, signal.SIG_IGN)
    drop_unread_output()


def drop_unread_output() -> None:
    """Make stdout and stderr drop output that is not being read, instead of blocking or failing."""
    sys.stdout, sys.stderr = _dropping(1, sys.stdout), _dropping(2, sys.stderr)
    escape_standard_streams()


def _dropping(descriptor: int, before: TextIO) -> TextIO:
    output = io.BufferedWriter(DroppingFile(descriptor, "w", closefd=False))
    return io.TextIOWrapper(output, before.encoding, before.errors, line_buffering=True)


class DroppingFile(io.FileIO):
    """A file that drops data instead of failing or blocking for more than `PATIENCE_MS`."""

    _is_read = True

    def write(self, data: Any, /) -> int:
        """Write as much as possible and drop the rest. Always returns the length of ``data``."""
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
