"""Pool entries for which threads wait in order of arrival.

Like :mod:`~pycluster.client.connections.entries`, this module takes no lock and tolerates an exception at any
point. A waiter creates its wakeup when it starts to wait, so gevent may patch ``threading`` at any time.
"""

import contextlib
from collections import deque
from collections.abc import Callable
from typing import Final

from pycluster.client.connections.channel import Channel
from pycluster.client.connections.entries import PoolEntries, PoolEntry
from pycluster.client.connections.wakeup import Wakeup
from pycluster.runtime import clock

RECHECK_MS: Final = 200
"""How often a waiter checks whether it should give up, or an exception has interrupted a handoff."""


class _Waiter[C: Channel]:
    """A waiting thread. Two threads may serve it at once, so it can receive more than one entry."""

    __slots__ = ("is_queued", "received", "wakeup")

    def __init__(self) -> None:
        self.is_queued = True
        self.received: list[PoolEntry[C]] = []
        self.wakeup = Wakeup()


class FairEntries[C: Channel](PoolEntries[C]):
    """Entries that are handed directly to the longest waiter, so that no later caller can take them first.

    Attributes:
        waiters: The waiting threads. Nobody else may take an entry unless this is empty.
    """

    __slots__ = ("waiters",)

    def __init__(self, count: int) -> None:
        self.waiters: Final[deque[_Waiter[C]]] = deque()
        super().__init__(count)

    def acquire(self, borrowed: list[PoolEntry[C]], end_ms: int, gives_up: Callable[[], bool]) -> bool:
        """Move an entry to ``borrowed``. Return False at ``end_ms``, or once ``gives_up`` returns True."""
        waiter = _Waiter[C]()
        try:
            self.waiters.append(waiter)
            self.notify_free()
            while not waiter.received:
                remaining_ms = end_ms - clock.monotonic_ms()
                if remaining_ms <= 0 or gives_up():
                    return False
                if not waiter.wakeup.wait(min(remaining_ms, RECHECK_MS) / 1_000):
                    self.notify_free()
            borrowed.append(waiter.received.pop())
            return True
        finally:
            self._dequeue(waiter)
            while waiter.received:
                self.release(waiter.received)

    def notify_free(self) -> None:
        """Hand the free entries to the longest waiters."""
        while self.waiters:
            try:
                waiter = self.waiters[0]
            except IndexError:  # another thread has just served it
                return
            if not (waiter.received or self.try_acquire(waiter.received)):
                return
            waiter.wakeup.set()
            self._dequeue(waiter)

    def _dequeue(self, waiter: _Waiter[C]) -> None:
        if waiter.is_queued:  # saves a search of the entire queue
            with contextlib.suppress(ValueError):  # the waiter and its server may both get here
                self.waiters.remove(waiter)
            waiter.is_queued = False
