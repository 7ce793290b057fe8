"""Lossy, non-blocking output for commands that must keep running even if their output is not read."""

import io
import select
import signal
import sys
from typing import Any, TextIO

from pycluster.runtime.reporting.escaping import escape_standard_streams

# A pipe that polls as writable accepts this many bytes without blocking (PIPE_BUF).
CHUNK_BYTES = 4_096
# How long to wait for a full pipe or a stopped terminal (Ctrl-S) before dropping output.
WRITE_TIMEOUT_MS = 200


def ignore_hangup() -> None:
    """Keep running if the terminal closes, or if the reader of the output (head, less) exits or stalls."""
    signal.signal(signal.SIGHUP, signal.SIG_IGN)
    enable_output_dropping()


def enable_output_dropping() -> None:
    """Make stdout and stderr drop output that is not being read, instead of blocking or failing."""
    sys.stdout, sys.stderr = _open_dropping_stream(1, sys.stdout), _open_dropping_stream(2, sys.stderr)
    escape_standard_streams()


def _open_dropping_stream(descriptor: int, original: TextIO) -> TextIO:
    output = io.BufferedWriter(DroppingFile(descriptor, "w", closefd=False))
    return io.TextIOWrapper(output, original.encoding, original.errors, line_buffering=True)


class DroppingFile(io.FileIO):
    """A file that drops data instead of failing or blocking for more than `WRITE_TIMEOUT_MS`."""

    _was_writable = True

    def write(self, data: Any, /) -> int:
        """Write as much as possible and drop the rest. Always returns the length of ``data``."""
        view, written = memoryview(data).cast("B"), 0
        while written < len(view) and self._wait_writable():
            try:
                written += super().write(view[written : written + CHUNK_BYTES]) or 0
            except OSError:
                break
        return len(view)

    def _wait_writable(self) -> bool:
        poll = select.poll()
        poll.register(self, select.POLLOUT)
        self._was_writable = bool(poll.poll(WRITE_TIMEOUT_MS if self._was_writable else 0))
        return self._was_writable
