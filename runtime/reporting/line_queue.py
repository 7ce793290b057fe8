"""A bounded queue of lines that a background thread writes, so that no event loop waits for a log."""

import _thread
import atexit
import os
import signal
import threading
import time
import weakref
from collections import deque
from collections.abc import Callable, Sequence
from contextlib import suppress

QUEUE_BYTES_MAX = 1 << 20

_queues: weakref.WeakSet[LineQueue] = weakref.WeakSet()


class LineQueue:
    """Writes lines in order, and drops the oldest ones while more than `QUEUE_BYTES_MAX` are waiting.

    The thread exists only while there are lines. It belongs to no pool, so a stall delays nothing else.

    Args:
        write: Writes lines in the thread. It also receives the number of lines that were dropped since its
            last success. If it raises `OSError`, its lines count as dropped.
        flush_timeout_s: How long a write may block before `flush` gives up. None waits indefinitely.
    """

    def __init__(
        self, write: Callable[[Sequence[bytes], int], None], *, flush_timeout_s: float | None = None
    ) -> None:
        self._write = write
        self._flush_timeout_s = flush_timeout_s
        self.reset()
        _queues.add(self)

    def reset(self) -> None:
        """Start empty and without a thread. After a fork, the parent writes the queued lines."""
        self._changed = threading.Condition()
        self._lines: deque[bytes] = deque()
        self._queued_bytes = 0
        self._dropped_count = 0
        self._writing_since_s: float | None = None
        """When the current write began. None if there is no thread."""
        self._thread: _thread._ThreadHandle | None = None

    def put(self, line: bytes) -> None:
        """Queue a line, including its terminator."""
        with self._changed:
            while self._lines and self._queued_bytes + len(line) > QUEUE_BYTES_MAX:
                self._queued_bytes -= len(self._lines.popleft())
                self._dropped_count += 1
            self._lines.append(line)
            self._queued_bytes += len(line)
            if self._writing_since_s is not None:
                return
            self._writing_since_s = time.monotonic()
            # `threading.Thread.start` would wait until the kernel has scheduled the thread.
            with suppress(RuntimeError):
                self._thread = _thread.start_joinable_thread(self._run_thread)
                return
        # The process is at its thread limit, or the interpreter is exiting.
        self._write_until_empty()

    def flush(self) -> None:
        """Block until the thread has written the lines and exited, or a write exceeds the flush timeout."""
        with self._changed:
            while self._writing_since_s is not None:
                if self._flush_timeout_s is None:
                    self._changed.wait()
                elif (left_s := self._writing_since_s + self._flush_timeout_s - time.monotonic()) > 0:
                    self._changed.wait(left_s)
                else:
                    return
            thread, self._thread = self._thread, None
        if thread is not None:
            # The caller may fork next, which is safe only without other threads.
            thread.join()

    def _run_thread(self) -> None:
        # The main thread sometimes blocks these signals to keep them pending.
        signal.pthread_sigmask(signal.SIG_BLOCK, (signal.SIGINT, signal.SIGTERM))
        self._write_until_empty()

    def _write_until_empty(self) -> None:
        while lines := self._take():
            with self._changed:
                dropped_count, self._dropped_count = self._dropped_count, 0
            try:
                self._write(lines, dropped_count)
            except OSError, MemoryError:
                with self._changed:
                    self._dropped_count += dropped_count + len(lines)

    def _take(self) -> Sequence[bytes]:
        """Remove and return all lines. If there are none, record that the thread is exiting."""
        with self._changed:
            lines, self._lines, self._queued_bytes = self._lines, deque(), 0
            self._writing_since_s = time.monotonic() if lines else None
            self._changed.notify_all()
            return lines


def flush_all() -> None:
    """Flush every queue. Call this before `os._exit` or an exec, which skip the exit handlers."""
    # The second pass writes what the threads themselves have logged.
    for queue in 2 * [*_queues]:
        queue.flush()


def _reset_all() -> None:
    for queue in _queues:
        queue.reset()


atexit.register(flush_all)
os.register_at_fork(after_in_child=_reset_all)
