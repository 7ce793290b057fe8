"""Lets tasks wait for conditions that change during the engine's event-loop iterations."""

from collections.abc import Callable

import trio

DISK_POLL_INTERVAL_S = 0.01


class TurnNotifier:
    """Wakes the tasks that are waiting for the engine's next event-loop iteration."""

    def __init__(self) -> None:
        self._next: trio.Event | None = None

    @property
    def has_waiters(self) -> bool:
        """Whether any task is waiting for the next iteration to finish."""
        return self._next is not None

    def notify(self) -> None:
        """Wake the waiting tasks. Called after each iteration."""
        if self._next is not None:
            self._next.set()
            self._next = None

    async def wait_until(self, predicate: Callable[[], bool]) -> None:
        """Wait until the predicate is true. It is checked after each iteration."""
        while not predicate():
            if self._next is None:
                self._next = trio.Event()
            await self._next.wait()

    @staticmethod
    async def wait_for_disk(predicate: Callable[[], bool]) -> None:
        """Wait until a predicate that depends on disk I/O is true, by polling.

        Waking a task causes another iteration, so `wait_until` would busy-loop throughout a disk stall.
        """
        while not predicate():  # noqa: ASYNC110 - the engine has no event for these conditions
            await trio.sleep(DISK_POLL_INTERVAL_S)
