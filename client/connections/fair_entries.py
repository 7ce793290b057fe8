"""Pool entries for which threads or tasks wait in order of arrival.

Waiting costs nothing: a waiter sleeps until it is served, must give up, or times out. Only the newest waiter
wakes periodically, and checks on behalf of the entire queue.

Like :mod:`~pycluster.client.connections.entries`, this module takes no lock and tolerates an exception at any
point. A waiter creates its wakeup when it starts to wait, so gevent may patch ``threading`` at any time.
"""

from collections import OrderedDict
from collections.abc import Callable, Iterator
from typing import Any, Final

from pycluster.client.connections.channel import Channel
from pycluster.client.connections.entries import PoolEntries, PoolEntry
from pycluster.client.connections.wakeup import Wakeup
from pycluster.runtime import clock

RECHECK_MS: Final = 200
"""How often the newest waiter checks for waiters that should give up, and for an interrupted handoff."""

type Condition = Callable[[], bool]


class Waiter[C: Channel]:
    """A waiting thread or task. Two threads may serve it at once, so it can receive more than one entry.

    Attributes:
        wake: Ends the waiter's current or next sleep.
        end_ms: When the wait times out.
        gives_up: Returns whether to leave the queue early. None for a waiter that never does.
        is_suspect: Returns whether ``gives_up`` can be true for any waiter of the queue.
        is_polling: Whether the current sleep ends within ``RECHECK_MS``.
    """

    __slots__ = ("end_ms", "gives_up", "is_polling", "is_suspect", "received", "wake")

    def __init__(
        self, wake: Callable[[], None], end_ms: int, gives_up: Condition | None, is_suspect: Condition
    ) -> None:
        self.wake, self.end_ms, self.gives_up, self.is_suspect = wake, end_ms, gives_up, is_suspect
        self.is_polling = False
        self.received: list[PoolEntry[C]] = []


class FairEntries[C: Channel](PoolEntries[C]):
    """Entries that are handed directly to the longest waiter, so that no later caller can take them first.

    Threads call :meth:`acquire`. A task does the same steps with its own sleep.

    Attributes:
        waiters: The queue. Nobody else may take an entry unless this is empty.
    """

    __slots__ = ("_checked_ms", "_impatient", "_is_closed", "waiters")

    def __init__(self, count: int) -> None:
        self.waiters: Final[OrderedDict[Waiter[C], None]] = OrderedDict()
        self._impatient: dict[Waiter[C], Condition] = {}
        self._checked_ms, self._is_closed = 0, False
        super().__init__(count)

    def acquire(
        self,
        borrowed: list[PoolEntry[C]],
        end_ms: int,
        gives_up: Condition | None,
        is_suspect: Condition = lambda: True,
    ) -> bool:
        """Block until an entry has moved to ``borrowed``, or return False. See :class:`Waiter`."""
        wakeup = Wakeup()
        waiter = Waiter[C](wakeup.set, end_ms, gives_up, is_suspect)
        try:
            self.join(waiter)
            while (sleep_ms := self.next_sleep_ms(waiter, borrowed)) > 0:
                wakeup.wait(sleep_ms / 1_000)
            return bool(borrowed)
        finally:
            self.leave(waiter)

    def join(self, waiter: Waiter[C]) -> None:
        """Append a waiter to the queue. Follow up with :meth:`leave` in any case."""
        if waiter.gives_up is not None:
            self._impatient[waiter] = waiter.gives_up
        self.waiters[waiter] = None
        self.notify_free()

    def next_sleep_ms(self, waiter: Waiter[C], borrowed: list[PoolEntry[C]]) -> int:
        """Return how long to sleep, or 0 if the wait is over. Move a received entry to ``borrowed``."""
        now_ms = clock.monotonic_ms()
        if now_ms - self._checked_ms >= RECHECK_MS // 2:
            self._checked_ms = now_ms
            self._check_queue(waiter.is_suspect)
        if waiter.received:
            borrowed.append(waiter.received.pop())
            return 0
        if self._is_closed or (waiter.gives_up is not None and waiter.gives_up()):
            return 0
        waiter.is_polling = False  # first, so that a newer waiter that leaves right now wakes this one
        waiter.is_polling = self._peek(reversed) is waiter
        sleep_ms = max(0, waiter.end_ms - now_ms)
        return min(sleep_ms, RECHECK_MS) if waiter.is_polling else sleep_ms

    def leave(self, waiter: Waiter[C]) -> None:
        """Remove a waiter, and free any entry that it has not taken."""
        self._dequeue(waiter)
        while waiter.received:
            self.release(waiter.received)
        if (newest := self._peek(reversed)) is not None and not newest.is_polling:
            newest.wake()

    def notify_free(self) -> None:
        """Hand the free entries to the longest waiters."""
        while self.waiters and (waiter := self._peek(iter)) is not None:
            if not (waiter.received or self.try_acquire(waiter.received)):
                return
            waiter.wake()
            self._dequeue(waiter)

    def close(self) -> None:
        """End all current and future waits."""
        self._is_closed = True
        while (waiter := self._peek(iter)) is not None:
            waiter.wake()
            self._dequeue(waiter)

    def _check_queue(self, is_suspect: Condition) -> None:
        self.notify_free()
        if self._impatient and is_suspect():
            for waiter, gives_up in self._impatient.copy().items():
                if gives_up():
                    waiter.wake()

    def _dequeue(self, waiter: Waiter[C]) -> None:
        self.waiters.pop(waiter, None)
        self._impatient.pop(waiter, None)

    def _peek(self, order: Callable[[Any], Iterator[Waiter[C]]]) -> Waiter[C] | None:
        """Return the oldest waiter with ``iter``, or the newest with ``reversed``."""
        while True:
            try:
                return next(order(self.waiters), None)
            except RuntimeError as exc:  # another thread may have changed the queue between the two calls
                if "during iteration" not in str(exc):
                    raise
