"""Reads through the cache: returns the value, or has one caller at a time load it.

Everything that processes have to agree on is stored under the value's own key. A caller who finds nothing
there stores a load lock, and loads; the others wait until that is over
(:mod:`~pycluster.client.patterns.cache.load_locks`). A value replaces the lock only while that is still
there. So a key that is deleted while it is being loaded stays deleted, as the loaded value may be older than
that. A caller who refreshes a value that is still valid first makes it look fresh to others.
"""

from __future__ import annotations

import logging
import os
import weakref
from collections.abc import Callable
from typing import Any, Final, TypedDict

from pycluster.client.errors import ClusterError
from pycluster.client.options import ClientOptions
from pycluster.client.patterns.cache.counts import Counts
from pycluster.client.patterns.cache.failures import NOTHING, describe, kept
from pycluster.client.patterns.cache.load_locks import DEAD_MS, Claim, LoadLocks
from pycluster.client.patterns.cache.lookup import Lookup, Result, Seen, Wanted
from pycluster.client.patterns.cache.shared_reads import SharedReads
from pycluster.client.patterns.cache.single_flight import Event, Flight, Flights, Landed
from pycluster.client.patterns.errors import LoadFailedError, LoadTimeoutError, SerializationError
from pycluster.client.patterns.steps.steps import InBackground, Load, Steps, WaitFor
from pycluster.client.patterns.values.envelope import ERROR, SHAPED, Entry, LoadLock
from pycluster.client.patterns.values.values import Sealed, Values
from pycluster.client.routing.circuit_breaker import CircuitBreaker
from pycluster.runtime import clock

log = logging.getLogger(__name__)

BLOCKED_MAX: Final = 8
"""How many connections may wait for other processes."""


class Patience(TypedDict):
    """How callers may wait for other processes."""

    wait_slice_s: float
    blocked_max: int


def patience(options: ClientOptions) -> Patience:
    """The values that suit a client: commands always find a connection, and waiting ends before their time
    limit."""
    return {
        "wait_slice_s": min(1.0, options.timeout_s / 2),
        "blocked_max": min(BLOCKED_MAX, options.pool_size_max // 4),
    }


class ReadThrough(Lookup):
    """The steps of one cache; threads and tasks share it.

    Args:
        values: How values are stored.
        breaker: Knows whether it is worth asking the cluster.
        event: Makes events that callers of this process wait for.
        wait_slice_s: How long one command may wait for another process.
        blocked_max: How many callers may wait by a command at a time; further ones check from time to time.
        now_ms: Returns the time since 1970.
        monotonic_ms: The monotonic clock.
        random_share: Returns a random number from 0 up to 1.
    """

    def __init__(
        self,
        values: Values,
        breaker: CircuitBreaker,
        event: Callable[[], Event],
        *,
        wait_slice_s: float = 1.0,
        blocked_max: int = BLOCKED_MAX,
        now_ms: Callable[[], int] = clock.unix_ms,
        monotonic_ms: Callable[[], int] = clock.monotonic_ms,
        random_share: Callable[[], float] = clock.random_share,
    ) -> None:
        super().__init__(values, breaker, now_ms, monotonic_ms)
        self.flights, self.counts = Flights(event), Counts()
        self._shared_reads = SharedReads(event)
        self._random_share = random_share
        self.load_locks = LoadLocks(wait_slice_s, blocked_max, random_share, now_ms)
        _caches.add(self)

    def reset_after_fork(self) -> None:
        """In a forked child: forget the loads of the parent's threads."""
        self.flights.forget()
        self._shared_reads.forget()
        self.grants.forget()
        self.load_locks.reset_after_fork()

    def fetch(self, wanted: Wanted) -> Steps[Any]:
        """The value, from the cache or from the loader.

        Raises:
            LoadTimeoutError: another caller loads it, and does not finish.
            SerializationError: the loaded value cannot be stored.
            Exception: what the loader raised.
        """
        name = f"{wanted.key} {wanted.tags.names}" if wanted.tags.names else wanted.key
        # A caller who would join a load has no use for a lock.
        seen = yield from self._shared_reads.look(
            name, lambda: self._seen(wanted, wanted.key not in self.flights)
        )
        counts = self.counts
        if seen is not None and seen.entry is not None:
            result = self.result(seen.entry, wanted)
            if result is not None:
                counts.hits += 1
                if self.is_due(seen.entry, wanted):
                    result = (yield from self._refresh(wanted, seen)) or result
                return result.get()
            seen = Seen(seen.raw)
        if seen is None:
            counts.without += 1
        else:
            counts.misses += 1
        try:
            return (yield from self._load(wanted, seen))
        finally:
            if seen is not None and seen.is_granted and seen.raw is not None:
                self.grants.withdraw(seen.raw)

    # Loading a missing value.

    def _load(self, wanted: Wanted, seen: Seen | None) -> Steps[Any]:
        """The value that this caller, or another one of this process, gets or loads."""
        patience_ms = 2 * wanted.policy.load_timeout_ms
        began_after_us = False
        while True:
            flight, leading = self.flights.join(wanted.key)
            if leading:
                landed = None
                try:
                    result, landed = yield from self._lead(wanted, seen, flight)
                except Exception as exc:
                    landed = Landed(error=exc)
                    raise
                finally:
                    self.flights.land(wanted.key, flight, landed)
                return result.get()
            looks = flight.looks
            if not (yield WaitFor(flight.ended, patience_ms)):
                raise LoadTimeoutError(wanted.key, patience_ms / 1_000)
            landed = flight.landed
            # The other caller's value may be from before a change that was made before this call.
            recent = landed is not None and not landed.overtaken and looks < flight.looks
            if landed is not None and landed.error is not None and not landed.together:
                raise landed.error
            if landed is not None and landed.entry is not None and (recent or began_after_us):
                shared = self.result(landed.entry, wanted)
                if shared is not None:
                    return shared.get()
            began_after_us = True
            seen = yield from self._seen(wanted)
            if seen is not None and seen.entry is not None:
                found = self.result(seen.entry, wanted)
                if found is not None:
                    return found.get()
                seen = Seen(seen.raw)

    def _lead(self, wanted: Wanted, seen: Seen | None, flight: Flight) -> Steps[tuple[Result, Landed]]:
        """The value for all callers of this process: from another process that is loading it, or loaded
        here."""
        new = self.load_locks.new(wanted.key)
        until_ms = self.monotonic_ms() + 2 * wanted.policy.load_timeout_ms
        while seen is not None:
            if seen.entry is not None:
                result = self.result(seen.entry, wanted)
                if result is not None:
                    return result, Landed(seen.entry)
                seen = Seen(seen.raw)
            granted = None if seen.load_lock is None else self.grants.take(seen.raw, new)
            claim = granted or new
            wait_ms = 0 if granted else (yield from self._wait_ms(claim, seen, until_ms))
            if not wait_ms:
                try:
                    if (yield from self._claim(claim, seen)):
                        return (yield from self._load_and_store(wanted, claim, flight))
                except GeneratorExit:
                    raise
                except BaseException as exc:
                    yield from self._give_up(claim, describe(exc))
                    raise
            elif seen.load_lock is not None:
                heard = yield from self._wait_for(wanted.key, seen.load_lock, wait_ms)
                if isinstance(heard, LoadFailedError):
                    break  # one after the other, all would fail too late
                if isinstance(heard, Exception):
                    raise heard
                if heard is not None and (result := self.result(heard, wanted)) is not None:
                    return result, Landed(
                        heard, overtaken=True
                    )  # callers who came later may need a newer one
            flight.looks += 1
            seen = yield from self._seen(wanted)
        return (yield from self._load_and_store(wanted, None, flight))

    def _wait_ms(self, claim: Claim, seen: Seen, until_ms: int) -> Steps[int]:
        """How long to wait at most before looking again. 0: load, as nobody else does, or that process has
        died, or we have waited for long enough."""
        if seen.load_lock is None or seen.raw is None or claim.is_ours(seen.raw):
            return 0
        if self.monotonic_ms() >= until_ms:
            return 0
        try:
            life_ms = yield from self.load_locks.life_ms(claim.key, seen.load_lock)
        except ClusterError as exc:
            self.survive(exc, claim.key)
            life_ms = DEAD_MS
        return max(0, min(life_ms, until_ms - self.monotonic_ms()))

    def _claim(self, claim: Claim, seen: Seen) -> Steps[bool]:
        """Store our load lock where we have looked; False if something else is there by now."""
        if seen.raw is not None and claim.is_ours(seen.raw):  # granted, or only the reply was lost
            claim.raw = seen.raw
            return True
        try:
            return (yield from self.load_locks.claim(claim, seen.raw, join=seen.load_lock is not None))
        except ClusterError as exc:
            self.survive(exc, claim.key)
            return True  # the cluster is away, so nobody else can object

    def _wait_for(self, key: str, load_lock: LoadLock, wait_ms: int) -> Steps[Entry | Exception | None]:
        """Wait until another process has loaded the value, or for a while; see :meth:`LoadLocks.wait`."""
        try:
            return (yield from self.load_locks.wait(key, load_lock, wait_ms))
        except ClusterError as exc:
            self.survive(exc, key)
            return None

    # Loading and storing.

    def _load_and_store(
        self, wanted: Wanted, claim: Claim | None, flight: Flight
    ) -> Steps[tuple[Result, Landed]]:
        """Call the loader, and store its value in place of our lock; None: do not store it."""
        policy, tags = wanted.policy, b""
        if claim is not None and wanted.tags.names:
            try:
                tags = yield from wanted.tags.ensured(policy.ttl_ms + policy.stale_ms)
            except ClusterError as exc:
                self.survive(exc, wanted.key)
                claim = None
        started_us = clock.monotonic_us()
        result, value, flags = Result(), None, 0
        try:
            renewal = None if claim is None else self.load_locks.renewal(claim, policy.load_timeout_ms)
            value = yield Load(wanted.key, policy.cancel_after_ms, renewal)
            result = Result(value)
        except policy.absent_errors as exc:
            result, value, flags = Result(error=exc), kept(exc, policy.absent_errors), ERROR
            if value is None:
                if claim is not None:
                    yield from self._give_up(claim, describe(exc))
                return result, Landed(error=exc)
        sealed, fresh_ms = self.sealed(wanted, value, started_us, tags, flags)
        flight.looks += 1
        if claim is None:
            return result, Landed(sealed.entry)
        if not fresh_ms:  # neither this value nor the old one is kept; but those who wait for it may have it
            yield from self._give_up(claim, NOTHING if sealed.parts else sealed.head)
            return result, Landed(sealed.entry)
        stored = yield from self._store(wanted, claim, sealed, fresh_ms + policy.stale_ms)
        return result, Landed(sealed.entry, overtaken=not stored)

    def sealed(
        self, wanted: Wanted, value: Any, started_us: int, tags: bytes, flags: int = 0
    ) -> tuple[Sealed, int]:
        """The loaded value, ready to be stored, and how long it is fresh; 0: it should not be stored."""
        policy = wanted.policy
        fresh_ms = policy.absent_ttl_ms if value is None or flags else policy.fresh_ms(value)
        plain, odd = value, None
        if not flags and (shape := wanted.shaping()) is not None:
            try:
                plain, flags = shape.stored(value), SHAPED
            except SerializationError as exc:  # perhaps the serializer knows it as it is
                odd = exc
        try:
            sealed = self.values.sealed(
                wanted.key,
                plain,
                fresh_until_ms=self._now_ms() + fresh_ms,
                cost_us=clock.monotonic_us() - started_us,
                tags=tags,
                flags=flags,
            )
        except SerializationError as exc:
            hint = "" if flags else ", or say exactly what the function returns, as in `-> list[User]`"
            raise odd or SerializationError(value, exc.reason + hint) from None
        return sealed, fresh_ms

    def _store(self, wanted: Wanted, claim: Claim, sealed: Sealed, ttl_ms: int) -> Steps[bool]:
        """Store the value; False if it was overtaken by a deletion or an invalidation."""
        try:
            yield from self.values.store_parts(sealed, ttl_ms)
            stored, versions = yield from self.load_locks.replace(
                claim, sealed.head, ttl_ms, wanted.tags.reading()
            )
            return stored and wanted.tags.listed(versions) == sealed.entry.tags
        except ClusterError as exc:
            self.survive(exc, wanted.key)
            return True

    def _give_up(self, claim: Claim, said: bytes) -> Steps[None]:
        """Delete our lock, and tell those who wait."""
        try:
            yield from self.load_locks.give_up(claim, said)
        except ClusterError as exc:
            log.warning(
                "%s: others may wait for a few seconds, as the load lock cannot be deleted: %s",
                claim.key,
                exc,
            )

    # Refreshing a value that is still valid.

    def is_due(self, entry: Entry, wanted: Wanted) -> bool:
        """Whether this caller should refresh a value."""
        return wanted.policy.wants_refresh(entry, self._now_ms(), self._random_share())

    def _refresh(self, wanted: Wanted, seen: Seen) -> Steps[Result | None]:
        """Refresh a value; None: use the old one."""
        if wanted.key in self.flights:
            return None
        if (yield InBackground(lambda: self._reload(wanted, seen))):
            return None
        return (yield from self._reload(wanted, seen))

    def _reload(self, wanted: Wanted, seen: Seen) -> Steps[Result | None]:
        flight, leading = self.flights.join(wanted.key)
        if not leading:
            return None
        landed = None
        try:
            assert seen.raw is not None
            claim = yield from self.load_locks.mark(wanted.key, seen.raw, wanted.policy.load_timeout_ms)
            if claim is None:
                return None  # another process does it, or the value is gone
            result, landed = yield from self._load_and_store(wanted, claim, flight)
            return result
        except Exception as exc:
            # The value is valid until its end. It looks fresh for a moment, so that the loader is not called
            # again at once.
            log.warning("%s could not be loaded again, and is used as it is: %r", wanted.key, exc)
            landed = Landed(error=exc)
            return None
        finally:
            self.flights.land(wanted.key, flight, landed)


_caches: weakref.WeakSet[ReadThrough] = weakref.WeakSet()


def _reset_all() -> None:
    for cache in list(_caches):
        cache.reset_after_fork()


os.register_at_fork(after_in_child=_reset_all)
