"""Batch read-through: reads many values and loads the missing ones with a single loader call.

As with single values, only one caller loads each value while the rest wait. To avoid deadlock, a caller first
loads the values that no other caller is loading, and waits only once it holds no locks.
"""

from __future__ import annotations

import logging
from collections.abc import Iterable, Mapping, Sequence
from contextvars import ContextVar
from typing import Any, Final

import attrs

from pycluster.client.errors import ClusterError
from pycluster.client.patterns.cache.failures import LEFT_OUT
from pycluster.client.patterns.cache.load_locks import LOCK_MS, RENEW_MS, Claim
from pycluster.client.patterns.cache.lookup import Seen, Wanted
from pycluster.client.patterns.cache.read_through import ReadThrough
from pycluster.client.patterns.cache.single_flight import Flight, Landed
from pycluster.client.patterns.errors import LoadTimeoutError
from pycluster.client.patterns.steps.compare import Swap
from pycluster.client.patterns.steps.steps import AskAll, InBackground, Load, Pause, Renewal, Steps, WaitFor
from pycluster.client.patterns.values.envelope import ERROR
from pycluster.client.patterns.values.values import Sealed
from pycluster.runtime import clock

log = logging.getLogger(__name__)

PAUSE_MIN_MS: Final = 5
_ABSENT: Final = object()
_loading: ContextVar[frozenset[Flight]] = ContextVar("_loading", default=frozenset())
"""The loads that the current caller is running. A loader that requests these values must not wait for
itself.
"""


@attrs.define(eq=False)
class LoadingMany:
    """The steps for reading several keys that share the same tags and policy.

    Attributes:
        reading: The cache's read-through logic.
        wanted: The request for each value, by the caller's identifier.
        missing: The identifiers to pass to the loader.
    """

    reading: ReadThrough
    wanted: Mapping[Any, Wanted]
    missing: Sequence[Any] = ()
    _found: dict[Any, Any] = attrs.field(factory=dict, init=False)
    _waited: set[Any] = attrs.field(factory=set, init=False)

    def fetch(self) -> Steps[dict[Any, Any]]:
        """Return all values that exist, in the order of the keys."""
        if not self.wanted:
            return {}
        seen = yield from self._look(self.wanted)
        due = {name: one for name, one in seen.items() if self._is_due(name, one)}
        self.reading.counts.hits += len(self._found)
        self.reading.counts.misses += len(self.wanted) - len(self._found)
        while left := [name for name in self.wanted if name not in self._found]:
            ours, others, alone = dict[Any, Flight](), dict[Any, tuple[Flight, int]](), []
            own = set(_loading.get())
            for name in left:
                flight, leading = self.reading.flights.join(self.wanted[name].key)
                if leading:
                    ours[name] = flight
                    own.add(flight)
                elif flight in own:
                    alone.append(name)
                else:
                    others[name] = flight, flight.looks
            yield from self._lead(ours, alone, seen)
            if others:
                yield from self._follow(others)
                seen = yield from self._look([name for name in others if name not in self._found])
        if due and not (yield InBackground(lambda: self._refresh(due))):
            yield from self._refresh(due)
        return {name: self._found[name] for name in self.wanted if self._found[name] is not _ABSENT}

    def _look(self, names: Iterable[Any]) -> Steps[dict[Any, Seen]]:
        """Read the keys and record usable values in `_found`. Return an empty dict if the cluster is
        unavailable.
        """
        wanted = {name: self.wanted[name] for name in names}
        if not wanted:
            return {}
        first = next(iter(wanted.values()))
        if not (yield from self.reading.is_there(first.key)):
            return {}
        try:
            looked = yield from self.reading.look_many(list(wanted.values()))
        except ClusterError as exc:
            self.reading.survive(exc, first.key)
            return {}
        seen = {name: one for name, one in zip(wanted, looked, strict=True) if one is not None}
        for name, one in seen.items():
            if one.entry is not None and not self._take(name, Landed(one.entry)):
                seen[name] = Seen(one.raw)
        return seen

    def _take(self, name: Any, landed: Landed) -> bool:
        """Record a cached value or a cached absence in `_found`. Return False if the entry is unusable."""
        if landed.entry is None:
            return False
        if self.reading.is_left_out(landed.entry):
            self._found[name] = _ABSENT
            return True
        result = self.reading.result(landed.entry, self.wanted[name])
        if result is not None:
            self._found[name] = result.get()
        return result is not None

    # Refreshing values that are still usable.

    def _is_due(self, name: Any, seen: Seen) -> bool:
        return (
            seen.entry is not None
            and self.wanted[name].key not in self.reading.flights
            and self.reading.is_due(seen.entry, self.wanted[name])
        )

    def _refresh(self, due: Mapping[Any, Seen]) -> Steps[None]:
        """Reload the values that no other caller is refreshing. On failure, the old values remain in use."""
        ours = dict[Any, Flight]()
        for name in due:
            flight, leading = self.reading.flights.join(self.wanted[name].key)
            if leading:
                ours[name] = flight
        try:
            stored = {name: (self.wanted[name], due[name].raw or b"") for name in ours}
            marked = yield from self.reading.load_locks.mark_many(
                [(one.key, raw, one.policy.load_timeout_ms) for one, raw in stored.values()]
            )
            claims = {name: claim for name, claim in zip(ours, marked, strict=True) if claim is not None}
            if claims:
                first = self.wanted[next(iter(claims))]
                tags = yield from first.tags.ensured(first.policy.ttl_ms + first.policy.stale_ms)
                yield from self._load(list(claims), ours, claims, tags)
        except Exception as exc:
            log.warning("failed to refresh %d values; serving the cached values: %r", len(ours), exc)
        finally:
            self._land(list(ours), ours, {})

    # Following: values that another caller in this process is loading.

    def _follow(self, others: Mapping[Any, tuple[Flight, int]]) -> Steps[None]:
        """Wait for other callers' loads. Values that are still missing afterwards must be read again."""
        keys = {one.key for one in self.wanted.values()}
        patience_ms = 2 * next(iter(self.wanted.values())).policy.load_timeout_ms
        until_ms = self.reading.monotonic_ms() + patience_ms
        for name, (flight, looks) in others.items():
            if not (yield WaitFor(flight.ended, max(0, until_ms - self.reading.monotonic_ms()))):
                raise LoadTimeoutError(self.wanted[name].key, patience_ms / 1_000)
            landed = flight.landed
            if landed is not None:
                if landed.error is not None and landed.together and landed.together <= keys:
                    raise landed.error
                # The loaded value may predate a write that completed before this call started.
                if name in self._waited or (looks < flight.looks and not landed.overtaken):
                    self._take(name, landed)
            self._waited.add(name)

    # Leading: values that this caller fetches on behalf of all callers in this process.

    def _lead(self, ours: dict[Any, Flight], alone: list[Any], seen: Mapping[Any, Seen]) -> Steps[None]:
        """Load the values, or wait for the other processes that are loading them.

        Args:
            ours: The flights that this caller leads. Emptied as they complete.
            alone: Additional values, loaded for this caller only.
            seen: The result of the last read of each key.
        """
        began_ms = self.reading.monotonic_ms()
        try:
            while ours or alone:
                tags, claims = yield from self._claim(ours, seen, began_ms)
                free = [name for name in ours if claims is None or name in claims or name not in seen]
                if loading := [*free, *alone]:
                    yield from self._load(loading, ours, claims or {}, tags)
                    alone = []
                if not ours:
                    return
                # Back off in proportion to the time already waited, but do not sleep past the deadline.
                waited_ms = self.reading.monotonic_ms() - began_ms
                left_ms = 2 * self.wanted[next(iter(ours))].policy.load_timeout_ms - waited_ms
                pause_ms = PAUSE_MIN_MS + waited_ms // 5
                yield Pause(min(pause_ms, left_ms) if left_ms > 0 else pause_ms)
                for flight in ours.values():
                    flight.looks += 1
                seen = yield from self._look(ours)
                for name in [name for name in ours if name in self._found]:
                    self._land([name], ours, {name: Landed(seen[name].entry)})
        finally:
            self._land(list(ours), ours, {})

    def _land(
        self, names: Iterable[Any], ours: dict[Any, Flight], landed: Mapping[Any, Landed | None]
    ) -> None:
        for name in names:
            if name in ours:
                self.reading.flights.land(self.wanted[name].key, ours.pop(name), landed.get(name))

    def _claim(
        self, names: Iterable[Any], seen: Mapping[Any, Seen], began_ms: int
    ) -> Steps[tuple[bytes, dict[Any, Claim] | None]]:
        """Acquire the load locks that no other process holds.

        Return the encoded tag versions and the claims. The claims are None if the cluster is unavailable.
        """
        locks, claims = self.reading.load_locks, dict[Any, Claim]()
        there = {name: seen[name] for name in names if name in seen}
        if not there:
            return b"", {}
        first = self.wanted[next(iter(there))]
        is_late = self.reading.monotonic_ms() - began_ms >= 2 * first.policy.load_timeout_ms
        try:
            held = {self.wanted[name].key: one.load_lock for name, one in there.items() if one.load_lock}
            dead = set(held) if is_late else (yield from locks.dead_among(held))
            for name, one in there.items():
                key = self.wanted[name].key
                if one.load_lock is not None and self.reading.grants.withdraw(one.load_lock.raw):
                    dead.add(key)  # granted to a caller in this process that is waiting for this one
                if one.load_lock is None or key in dead:
                    claims[name] = locks.new(key)
                if one.load_lock is not None and key in dead and one.raw is not None:
                    claims[name].raw = one.raw + claims[name].token  # the previous holder may still finish
            if not claims:
                return b"", {}
            tags = yield from first.tags.ensured(first.policy.ttl_ms + first.policy.stale_ms)
            swaps = [Swap(one.key, there[name].raw, one.raw, LOCK_MS) for name, one in claims.items()]
            claimed = yield from locks.comparing.swap_many(swaps)
            return tags, {
                name: claims[name] for name, is_ours in zip(claims, claimed, strict=True) if is_ours
            }
        except ClusterError as exc:
            self.reading.survive(exc, first.key)
            return b"", None

    def _load(
        self, names: Sequence[Any], ours: dict[Any, Flight], claims: dict[Any, Claim], tags: bytes
    ) -> Steps[None]:
        """Call the loader, store its results and pass them to the waiters."""
        first, comparing = self.wanted[names[0]], self.reading.load_locks.comparing
        flights = {name: ours[name] for name in names if name in ours}

        def renew() -> Steps[list[bool]]:
            locks = [one for one in claims.values() if one.token]
            return comparing.swap_many([Swap(one.key, one.raw, one.raw, LOCK_MS) for one in locks])

        started_us, swaps, sealed = clock.monotonic_us(), dict[Any, Swap](), dict[Any, Sealed]()
        outer, self.missing = _loading.get(), names
        _loading.set(outer | set(flights.values()))
        try:
            try:
                loaded: Mapping[Any, Any] = yield Load(
                    first.key, first.policy.cancel_after_ms, Renewal(renew, RENEW_MS)
                )
            finally:
                _loading.set(outer)
            for name, flight in flights.items():
                flight.looks += 1
                sealed[name], ttl_ms = self._sealed(name, loaded, started_us, tags)
                if ttl_ms and name in claims and (yield from self._store_parts(name, sealed[name], ttl_ms)):
                    claim = claims.pop(name)
                    swaps[name] = Swap(claim.key, claim.raw, sealed[name].head, ttl_ms)
        except GeneratorExit:
            raise
        except BaseException as exc:
            yield from self._finish({name: one for name, one in claims.items() if one.token}, swaps)
            if isinstance(exc, Exception):
                failed = Landed(error=exc, together=frozenset(self.wanted[name].key for name in names))
                self._land(names, ours, dict.fromkeys(names, failed))
            raise
        overtaken = yield from self._finish(claims, swaps, tags)
        self._found |= {name: loaded.get(name, _ABSENT) for name in names}
        self._land(
            names,
            ours,
            {name: Landed(one.entry, overtaken=name in overtaken) for name, one in sealed.items()},
        )

    def _sealed(
        self, name: Any, loaded: Mapping[Any, Any], started_us: int, tags: bytes
    ) -> tuple[Sealed, int]:
        """Return the encoded value for ``name`` and its TTL. A TTL of 0 means that it is not stored."""
        wanted = self.wanted[name]
        if name in loaded:
            sealed, fresh_ms = self.reading.sealed(wanted, loaded[name], started_us, tags)
        else:
            sealed, _ = self.reading.sealed(wanted, LEFT_OUT, started_us, tags, ERROR)
            fresh_ms = wanted.policy.left_out_ms
        return sealed, fresh_ms + wanted.policy.stale_ms if fresh_ms else 0

    def _store_parts(self, name: Any, sealed: Sealed, ttl_ms: int) -> Steps[bool]:
        try:
            yield from self.reading.values.store_parts(sealed, ttl_ms)
            return True
        except ClusterError as exc:
            self.reading.survive(exc, self.wanted[name].key)
            return False

    def _finish(
        self, claims: Mapping[Any, Claim], swaps: Mapping[Any, Swap], tags: bytes = b""
    ) -> Steps[set[Any]]:
        """Replace the load locks in ``swaps`` with their values, and delete the locks in ``claims``.

        Return the identifiers of the values that were deleted or invalidated during the load.
        """
        changes = {**swaps, **{name: Swap(one.key, one.raw) for name, one in claims.items()}}
        try:
            made = yield from self.reading.load_locks.comparing.swap_many([*changes.values()], closing=True)
            if tags and changes:
                wanted = self.wanted[next(iter(changes))]
                if wanted.tags.listed((yield AskAll(wanted.tags.reading()))) != tags:
                    return set(changes)
            return {name for name, is_made in zip(changes, made, strict=True) if not is_made}
        except ClusterError as exc:
            self.reading.survive(exc, next(iter(changes.values())).key)
            return set()
