"""A thread wakeup primitive that is safe against exceptions from signal handlers."""

from __future__ import annotations

import queue


class Wakeup:
    """Wakes one waiting thread, or the next thread that waits.

    ``threading.Condition`` and ``threading.Event`` can stay locked forever if a signal handler raises just as
    their lock is acquired. SimpleQueue's methods are atomic.
    """

    __slots__ = ("_tokens",)

    def __init__(self) -> None:
        self._tokens: queue.SimpleQueue[None] = queue.SimpleQueue()

    def set(self) -> None:
        """Wake one thread. Wakeups are coalesced, so a woken thread must wake the next thread if resources
        remain.
        """
        if self._tokens.empty():
            self._tokens.put(None)

    def wait(self, timeout_s: float) -> bool:
        """Wait for a wakeup. Return False on timeout."""
        try:
            self._tokens.get(timeout=max(timeout_s, 0))
        except queue.Empty:
            return False
        except BaseException:
            self.set()  # the token may have been consumed, and another thread may need it
            raise
        return True
