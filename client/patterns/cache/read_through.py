"""Read-through caching: returns the cached value, or lets one caller at a time load it.

All state that processes coordinate on is stored under the value's own key. A caller that misses stores a load
lock and calls the loader, while other callers wait (:mod:`~pycluster.client.patterns.cache.load_locks`). The
value is stored only if the lock is still in place. A key deleted during a load therefore stays deleted,
because the loaded value may predate the deletion. A caller that refreshes a usable value first marks it as
fresh, so that other callers do not refresh it too.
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
"""Maximum number of connections that may block waiting for other processes."""


class Patience(TypedDict):
    """Limits on how callers wait for other processes."""

    wait_slice_s: float
    blocked_max: int


def patience(options: ClientOptions) -> Patience:
    """Derive wait limits that leave connections for other commands and stay within the command timeout."""
    return {
        "wait_slice_s": min(1.0, options.timeout_s / 2),
        "blocked_max": min(BLOCKED_MAX, options.pool_size_max // 4),
    }


class ReadThrough(Lookup):
    """The read-through steps of one cache, shared by threads and tasks.

    Args:
        values: Encodes and decodes stored values.
        breaker: The circuit breaker that tracks cluster outages.
        event: Creates the events that callers in this process wait on.
        wait_slice_s: How long one blocking command may wait for another process.
        blocked_max: How many callers may wait in a blocking command at once. Additional callers poll.
        now_ms: Returns the Unix time.
        monotonic_ms: The monotonic clock.
        random_share: Returns a random number in [0, 1).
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
        """Discard the parent's in-progress loads in a forked child."""
        self.flights.forget()
        self._shared_reads.forget()
        self.grants.forget()
        self.load_locks.reset_after_fork()

    def fetch(self, wanted: Wanted) -> Steps[Any]:
        """Return the value from the cache, or from the loader on a miss.

        Raises:
            LoadTimeoutError: timed out waiting for another caller to load the value.
            SerializationError: the loaded value cannot be serialized.
            Exception: any exception that the loader raises.
        """
        name = f"{wanted.key} {wanted.tags.names}" if wanted.tags.names else wanted.key
        # Request a lock only if there is no in-progress load to join.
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
        """Return the value, either as the single-flight leader or by waiting for this process's leader."""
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
            # The leader's value may predate a write that completed before this call started.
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
        """Get the value for all callers in this process: wait for another process's load, or load it here."""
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
                    break  # load without the lock: taking turns would delay every caller's failure
                if isinstance(heard, Exception):
                    raise heard
                if heard is not None and (result := self.result(heard, wanted)) is not None:
                    return result, Landed(
                        heard, overtaken=True
                    )  # callers that joined later may need a newer value
            flight.looks += 1
            seen = yield from self._seen(wanted)
        return (yield from self._load_and_store(wanted, None, flight))

    def _wait_ms(self, claim: Claim, seen: Seen, until_ms: int) -> Steps[int]:
        """Return the maximum time to wait before reading the key again.

        Return 0 if the caller should load now: no other process is loading, the lock's holder is dead, or the
        wait has timed out.
        """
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
        """Store the load lock in place of ``seen``. Return False if the key has changed in the meantime."""
        # granted by the read, or stored by an attempt whose reply was lost
        if seen.raw is not None and claim.is_ours(seen.raw):
            claim.raw = seen.raw
            return True
        try:
            return (yield from self.load_locks.claim(claim, seen.raw, join=seen.load_lock is not None))
        except ClusterError as exc:
            self.survive(exc, claim.key)
            return True  # the cluster is unavailable, so load without coordination

    def _wait_for(self, key: str, load_lock: LoadLock, wait_ms: int) -> Steps[Entry | Exception | None]:
        """Wait a limited time for another process to load the value. See :meth:`LoadLocks.wait`."""
        try:
            return (yield from self.load_locks.wait(key, load_lock, wait_ms))
        except ClusterError as exc:
            self.survive(exc, key)
            return None

    # Loading and storing.

    def _load_and_store(
        self, wanted: Wanted, claim: Claim | None, flight: Flight
    ) -> Steps[tuple[Result, Landed]]:
        """Call the loader and replace the claim with its value. If ``claim`` is None, the value is not
        stored.
        """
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
        if not fresh_ms:  # cache neither this value nor the old one, but pass this one to the waiters
            yield from self._give_up(claim, NOTHING if sealed.parts else sealed.head)
            return result, Landed(sealed.entry)
        stored = yield from self._store(wanted, claim, sealed, fresh_ms + policy.stale_ms)
        return result, Landed(sealed.entry, overtaken=not stored)

    def sealed(
        self, wanted: Wanted, value: Any, started_us: int, tags: bytes, flags: int = 0
    ) -> tuple[Sealed, int]:
        """Encode a loaded value. Return it with its freshness period, which is 0 if it should not be
        cached.
        """
        policy = wanted.policy
        fresh_ms = policy.absent_ttl_ms if value is None or flags else policy.fresh_ms(value)
        plain, odd = value, None
        if not flags and (shape := wanted.shaping()) is not None:
            try:
                plain, flags = shape.stored(value), SHAPED
            except SerializationError as exc:  # the serializer may still support the value natively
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
            hint = "" if flags else ", or annotate the function's exact return type, such as `-> list[User]`"
            raise odd or SerializationError(value, exc.reason + hint) from None
        return sealed, fresh_ms

    def _store(self, wanted: Wanted, claim: Claim, sealed: Sealed, ttl_ms: int) -> Steps[bool]:
        """Store the value. Return False if the key was deleted or invalidated during the load."""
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
        """Release the load lock and notify the waiters."""
        try:
            yield from self.load_locks.give_up(claim, said)
        except ClusterError as exc:
            log.warning(
                "failed to release the load lock of %s; other callers may wait a few seconds: %s",
                claim.key,
                exc,
            )

    # Refreshing a value that is still usable.

    def is_due(self, entry: Entry, wanted: Wanted) -> bool:
        """Return whether this caller should refresh the value."""
        return wanted.policy.wants_refresh(entry, self._now_ms(), self._random_share())

    def _refresh(self, wanted: Wanted, seen: Seen) -> Steps[Result | None]:
        """Refresh a value. Return None if the caller should use the old value."""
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
                return None  # another process is refreshing, or the value was deleted
            result, landed = yield from self._load_and_store(wanted, claim, flight)
            return result
        except Exception as exc:
            # The old value remains usable until it expires. It stays marked as fresh for a while, so the
            # loader is not retried immediately.
            log.warning("failed to refresh %s; serving the cached value: %r", wanted.key, exc)
            landed = Landed(error=exc)
            return None
        finally:
            self.flights.land(wanted.key, flight, landed)


_caches: weakref.WeakSet[ReadThrough] = weakref.WeakSet()


def _reset_all() -> None:
    for cache in list(_caches):
        cache.reset_after_fork()


os.register_at_fork(after_in_child=_reset_all)
