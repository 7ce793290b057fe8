"""Request coalescing: concurrent readers of the same key in one process share a few reads."""

from collections.abc import Callable, Hashable
from typing import Any, Final

import attrs

from pycluster.client.forks import check_fork
from pycluster.client.patterns.cache.loading.single_flight import Event
from pycluster.client.patterns.steps.steps import Steps, WaitForEvent

UNSHARED_READS_MAX: Final = 16
"""Maximum number of concurrent uncoalesced reads of a key. Additional reads would mostly wait for
connections.
"""
WAIT_TIMEOUT_MS: Final = 5_000

_UNSET: Final = object()


@attrs.define(eq=False)
class _SharedRead:
    """A read shared by several callers.

    Attributes:
        done: Set when the read finishes.
        result: The result, unless the read failed.
    """

    done: Event
    result: Any = _UNSET


class SharedReads:
    """The in-progress reads of a process, by name.

    Thread-safe, because each step is a single atomic dict operation.

    Args:
        event: Creates an event.

    Attributes:
        uncounted: One item for each read that runs without :meth:`read`, which is cheaper. Callers may
            do that while there are fewer than :data:`UNSHARED_READS_MAX` items.
    """

    def __init__(self, event: Callable[[], Event]) -> None:
        self._event = event
        self.uncounted: list[None] = []
        self._unshared: dict[Hashable, list[None]] = {}
        self._shared: dict[Hashable, _SharedRead] = {}

    def read[R](self, name: Hashable, steps: Callable[[], Steps[R]]) -> Steps[R]:
        """Run ``steps``, or reuse the result of an identical read that started after this call."""
        check_fork()
        unshared = self._unshared.setdefault(name, [])
        if len(unshared) < UNSHARED_READS_MAX:
            unshared.append(None)
            try:
                return (yield from steps())
            finally:
                unshared.pop()
                if not unshared:
                    self._unshared.pop(name, None)
        first = None  # may predate a write that this caller must see, unlike every later shared read
        for _ in range(2):
            candidate = _SharedRead(self._event())
            read = self._shared.setdefault(name, candidate)
            if read is candidate:
                try:
                    candidate.result = yield from steps()
                finally:
                    self._shared.pop(name, None)
                    candidate.done.set()
                return candidate.result  # type: ignore[no-any-return]
            yield WaitForEvent(read.done, WAIT_TIMEOUT_MS)
            first = first or read
            if read is not first and read.result is not _UNSET:
                return read.result  # type: ignore[no-any-return]
        return (yield from steps())

    def reset(self) -> None:
        """Discard the parent's in-progress reads in a forked child."""
        self.uncounted = []
        self._unshared.clear()
        self._shared.clear()
