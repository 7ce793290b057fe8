"""A thread wakeup primitive that is safe against exceptions from signal handlers."""

import contextlib
import threading


class Wakeup:
    """Wakes one waiting thread, or the next thread that waits.

    A plain lock serves as a binary semaphore, because its methods are atomic. ``threading.Condition`` and
    ``threading.Event`` can stay locked forever if a signal handler raises just as their lock is acquired.
    """

    __slots__ = ("_gate",)

    def __init__(self) -> None:
        self._gate = threading.Lock()  # unlocked while a wakeup is pending
        self._gate.acquire()

    def set(self) -> None:
        """Wake one thread. Wakeups are coalesced, so a woken thread must wake the next thread if resources
        remain.
        """
        if self._gate.locked():
            with contextlib.suppress(RuntimeError):  # another thread has just unlocked the gate
                self._gate.release()

    def wait(self, timeout_s: float) -> bool:
        """Wait for a wakeup, which may be spurious. Return False on timeout."""
        try:
            return self._gate.acquire(timeout=max(timeout_s, 0))
        except BaseException:
            self.set()  # the wakeup may have been consumed, and another thread may need it
            raise
