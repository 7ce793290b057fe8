"""Single flight: one load per key at a time in this process. The first caller loads while the rest wait."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Final, Protocol

import attrs

from pycluster.client.patterns.values.envelope import Entry


class Event(Protocol):
    """``threading.Event`` or ``anyio.Event``: set once, with any number of waiters."""

    def set(self) -> object:
        """Wake all waiters."""


@attrs.frozen(eq=False)
class LoadOutcome:
    """The outcome of a load, as passed to its waiters.

    Attributes:
        entry: The encoded value. Each caller decodes its own copy, as on a cache hit.
        error: The loader's exception, if it failed.
        invalidated: Whether the key was deleted or its tags invalidated during the load. If so, the value is
            too old for callers that arrived afterwards.
        batch_keys: All keys of a failed batch load. The error does not apply to any single key on its own.
    """

    entry: Entry | None = None
    error: Exception | None = None
    invalidated: bool = False
    batch_keys: frozenset[str] = frozenset()


@attrs.define(eq=False)
class InFlightLoad:
    """A load in progress.

    Attributes:
        done: Set when the load finishes.
        check_count: The number of freshness checks that the leader has started on its value. A check is
            valid only for callers that joined before that check started.
        outcome: The outcome, or None if the leader was cancelled and another caller must load.
    """

    done: Any
    check_count: int = 0
    outcome: LoadOutcome | None = None


class InFlightLoads:
    """The in-progress loads of a process, by key.

    Thread-safe, because each step is a single atomic dict operation.

    Args:
        event: Creates an :class:`Event`.
    """

    def __init__(self, event: Callable[[], Event]) -> None:
        self._event: Final = event
        self._flights: dict[str, InFlightLoad] = {}

    def join(self, key: str) -> tuple[InFlightLoad, bool]:
        """Join or start the load of ``key``. Return the flight and whether the caller is its leader.

        The leader must perform the load and call :meth:`complete`.
        """
        candidate = InFlightLoad(self._event())
        flight = self._flights.setdefault(key, candidate)
        return flight, flight is candidate

    def complete(self, key: str, flight: InFlightLoad, outcome: LoadOutcome | None) -> None:
        """Complete a load and wake its waiters."""
        flight.outcome = outcome
        if self._flights.get(key) is flight:
            self._flights.pop(key, None)
        flight.done.set()

    def forget(self, key: str | None = None) -> None:
        """Make later callers start a new load, because the current one may return stale data.

        If ``key`` is None, this applies to all keys.
        """
        if key is None:
            self._flights.clear()
        else:
            self._flights.pop(key, None)

    def __contains__(self, key: str) -> bool:
        return key in self._flights

    def __len__(self) -> int:
        return len(self._flights)
