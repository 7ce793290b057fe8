"""Single flight: one load per key at a time in this process. The first caller loads while the rest wait.

A waiter must not receive a value or an exception that predates an invalidation which completed before its
call. Calls, reads and loads are therefore ordered by the *ticks* of a logical clock. The leader records the
tick at which its outcome was current, and a caller that started later reads the key again.
"""

import itertools
from collections.abc import Callable
from typing import Any, Final, Protocol

import attrs

from pycluster.client.forks import check_fork
from pycluster.client.patterns.cache.tags import Tags
from pycluster.client.patterns.freshness.checks import is_in_load
from pycluster.client.patterns.values.envelope import Entry

NEVER: Final = -1
"""A tick that precedes every call."""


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
        batch_keys: All keys of a failed batch load. The error does not apply to any single key on its own.
    """

    entry: Entry | None = None
    error: Exception | None = None
    batch_keys: frozenset[str] = frozenset()


@attrs.define(eq=False)
class InFlightLoad:
    """A load in progress.

    Attributes:
        done: Set when the load finishes.
        variant: The variant of the leader's call. Other variants cannot use the outcome.
        databases: The databases that the leader's call depends on. For others, it has checked neither the
            leases nor its transactions.
        version: The fingerprint of the leader's ``version``. Other versions cannot use the outcome.
        has_stale_inputs: Whether the loader's own cached calls may miss commits from before its start.
        is_private: Whether the outcome may differ from the committed state, so it must not be shared.
        has_other_tables: Whether the loader has read tables that the leader's tags do not cover.
        loader_count: The leader, and the waiters that have stopped waiting in order to load.
        is_overtaken: Whether such a waiter has finished first, so the others need not wait either.
        loaded_at: A tick before the loader started.
        verified_at: A tick at which the key had not been deleted, overwritten or invalidated since the loader
            started.
        verified_tags: The tags that were verified at that tick.
        outcome: The outcome, or None if the leader was cancelled and another caller must load.
    """

    done: Any
    variant: bytes = b""
    databases: frozenset[object] = frozenset()
    version: bytes = b""
    has_stale_inputs: bool = False
    is_private: bool = False
    has_other_tables: bool = False
    loader_count: int = 1
    is_overtaken: bool = False
    loaded_at: int = NEVER
    verified_at: int = NEVER
    verified_tags: Tags | None = None
    outcome: LoadOutcome | None = None

    def mark_verified(self, tick: int, tags: Tags) -> None:
        """Record that commands which were sent after ``tick`` found the key and ``tags`` unchanged."""
        if not self.has_other_tables:
            self.verified_at, self.verified_tags = tick, tags

    def outcome_for(
        self, started_at: int, tags: Tags, databases: frozenset[object] = frozenset(), version: bytes = b""
    ) -> LoadOutcome | None:
        """Return the outcome, unless it may be stale for a call with these tags that began at this tick."""
        if tags.variant != self.variant or version != self.version:
            return None
        if self.is_private or not databases <= self.databases:
            return None
        if databases and self.has_stale_inputs and is_in_load():
            return None
        # A listing may differ from the actual dependencies of the leader's value.
        is_verified = started_at <= self.verified_at and tags == self.verified_tags and not tags.listing
        return self.outcome if is_verified or started_at <= self.loaded_at else None


class InFlightLoads:
    """The in-progress loads of a process, by key.

    Thread-safe, because each step is a single atomic dict operation.

    Args:
        event: Creates an :class:`Event`.
    """

    def __init__(self, event: Callable[[], Event]) -> None:
        self.event: Final = event
        self._flights: dict[str, InFlightLoad] = {}
        self.tick: Final = itertools.count().__next__
        """Advances the logical clock and returns its value."""

    def join(
        self, key: str, variant: bytes = b"", databases: frozenset[object] = frozenset(), version: bytes = b""
    ) -> tuple[InFlightLoad, bool]:
        """Join or start the load of ``key``. Return the flight and whether the caller is its leader.

        The leader must perform the load and call :meth:`complete`.
        """
        check_fork()
        candidate = InFlightLoad(self.event(), variant, databases, version)
        flight = self._flights.setdefault(key, candidate)
        return flight, flight is candidate

    def complete(self, key: str, flight: InFlightLoad, outcome: LoadOutcome | None) -> None:
        """Complete a load and wake its waiters."""
        flight.outcome = outcome
        self.discard(key, flight)
        flight.done.set()

    def discard(self, key: str, flight: InFlightLoad) -> None:
        """Keep later callers from joining ``flight``. An interrupted leader may never complete it."""
        if self._flights.get(key) is flight:
            self._flights.pop(key, None)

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
