"""Lets tasks wait for the effect of the engine's turns."""

from collections.abc import Callable

import trio


class Turns:
    """Wakes tasks that wait for the engine's next turn."""

    def __init__(self) -> None:
        self._next: trio.Event | None = None

    @property
    def is_awaited(self) -> bool:
        """Whether a task waits for the end of the next turn."""
        return self._next is not None

    def turned(self) -> None:
        """The engine has had a turn."""
        if self._next is not None:
            self._next.set()
            self._next = None

    async def until(self, is_so: Callable[[], bool]) -> None:
        """Return when this condition is true; it is checked after each turn."""
        while not is_so():
            if self._next is None:
                self._next = trio.Event()
            await self._next.wait()
