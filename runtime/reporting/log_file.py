"""Log handlers that never make the caller wait for a disk or a pipe."""

import contextlib
import logging
import os
import select
import stat
from collections.abc import Sequence
from pathlib import Path

from pycluster.runtime.reporting.line_queue import LineQueue

PIPE_FLUSH_TIMEOUT_S = 1.0
"""How long an exiting process waits for a pipe or a terminal, whose reader may never return. It waits
indefinitely for a file, because a thread that waits for the disk prevents the exit anyway.
"""


class DescriptorHandler(logging.Handler):
    """A log handler that writes to a file descriptor in the background, and reports dropped lines.

    It bypasses Python's streams, because a blocked write would hold their lock.
    """

    def __init__(self, descriptor: int, encoding: str = "utf-8") -> None:
        super().__init__()
        self._descriptor = descriptor
        self._encoding = encoding
        self._is_line_incomplete = False
        is_file = stat.S_ISREG(os.fstat(descriptor).st_mode)
        self._queue = LineQueue(self._write, flush_timeout_s=None if is_file else PIPE_FLUSH_TIMEOUT_S)

    def emit(self, record: logging.LogRecord) -> None:
        """Format a record and queue it."""
        try:
            self._queue.put(self._encode(record))
        except Exception:
            self.handleError(record)

    def flush(self) -> None:
        """Block until the queued records are written."""
        self._queue.flush()

    def _encode(self, record: logging.LogRecord) -> bytes:
        return f"{self.format(record)}\n".encode(self._encoding, "backslashreplace")

    def _write(self, lines: Sequence[bytes], dropped_count: int) -> None:
        if dropped_count:
            text = f"dropped {dropped_count} log lines, because the log could not be written"
            notice = logging.LogRecord(__name__, logging.WARNING, __file__, 0, text, None, None)
            lines = [b"\n" if self._is_line_incomplete else b"", self._encode(notice), *lines]
        rest = memoryview(b"".join(lines))
        while rest:
            try:
                written = os.write(self._descriptor, rest)
            except BlockingIOError:
                # Another process has made the shared pipe or terminal non-blocking.
                poll = select.poll()
                poll.register(self._descriptor, select.POLLOUT)
                poll.poll()
            else:
                self._is_line_incomplete = rest[written - 1] != ord("\n")
                rest = rest[written:]


class LogFileHandler(DescriptorHandler):
    """A log handler that reopens its path after a rename or removal, so that logrotate needs no signal.

    Args:
        path: The log file, which is created if it does not exist.
        descriptors: File descriptors, such as stderr, to redirect to the same file.

    Raises OSError if the file is not writable.
    """

    def __init__(self, path: Path, descriptors: Sequence[int] = ()) -> None:
        self._path = path.absolute()
        self._redirected = descriptors
        self._file = self._path.open("ab", buffering=0)
        super().__init__(self._file.fileno())
        self._redirect_output()

    def close(self) -> None:
        """Write the queued records and close the file. The redirected descriptors stay open."""
        self.flush()
        super().close()
        self._file.close()

    def _write(self, lines: Sequence[bytes], dropped_count: int) -> None:
        if self._file.closed:
            return
        # If the path cannot be reopened, write to the old file.
        with contextlib.suppress(OSError):
            if not self._is_same_file():
                with self._path.open("ab", buffering=0) as file:
                    os.dup2(file.fileno(), self._descriptor, inheritable=False)
                self._redirect_output()
        super()._write(lines, dropped_count)

    def _is_same_file(self) -> bool:
        try:
            named = self._path.stat()
        except FileNotFoundError:
            return False
        return os.path.samestat(named, os.fstat(self._descriptor))

    def _redirect_output(self) -> None:
        for descriptor in self._redirected:
            os.dup2(self._descriptor, descriptor)
