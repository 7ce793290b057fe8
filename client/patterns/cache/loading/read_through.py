"""Read-through caching: returns the cached value, or lets one caller at a time load it.

All coordination state is stored under the value's own key. On a miss, a caller stores a load lock and calls
the loader, while other callers wait (:mod:`~pycluster.client.patterns.cache.loading.load_locks`). The value
is stored only if the lock is still in place. A key deleted during a load therefore stays deleted, because the
loaded value may predate the deletion. Before refreshing a usable value, a caller marks it as fresh, so that
other callers do not refresh it too.
"""

from collections.abc import Callable
from typing import Any, Final, TypedDict

from pycluster.client.errors import ClusterError
from pycluster.client.forks import track_forks
from pycluster.client.key_names import describe_key
from pycluster.client.options import ClientOptions
from pycluster.client.patterns.cache.counts import CacheCounters, CounterName, export_function_totals
from pycluster.client.patterns.cache.loading import dependent_loads, dependent_reads, holders, shared_reads
from pycluster.client.patterns.cache.loading.failures import encode_failure
from pycluster.client.patterns.cache.loading.load_and_store import LoadAndStore
from pycluster.client.patterns.cache.loading.load_locks import (
    HOLDER_TIMEOUT_MS,
    Claim,
    LoadLocks,
    holder_count,
    wakeup_key,
)
from pycluster.client.patterns.cache.loading.lookup import (
    CacheOutage,
    CacheRequest,
    KeyRead,
    ReadResult,
    Result,
)
from pycluster.client.patterns.cache.loading.patience import Patience
from pycluster.client.patterns.cache.loading.refresh import run_refresh
from pycluster.client.patterns.cache.loading.shared_reads import SharedReads
from pycluster.client.patterns.cache.loading.single_flight import (
    NEVER,
    Event,
    InFlightLoad,
    InFlightLoads,
    LoadOutcome,
)
from pycluster.client.patterns.cache.policy import Policy
from pycluster.client.patterns.drivers.deletion_queue import QUEUED
from pycluster.client.patterns.errors import LoadFailedError, LoadTimeoutError
from pycluster.client.patterns.freshness.loads import (
    process_loads,
    running_loads,
    warn_about_unfollowed_input,
)
from pycluster.client.patterns.freshness.recording import discard_recordings
from pycluster.client.patterns.near.store import MISSING
from pycluster.client.patterns.steps.jitter import random_fraction
from pycluster.client.patterns.steps.steps import (
    CallLoader,
    Steps,
    WaitForEvent,
)
from pycluster.client.patterns.steps.waiters import Waiters
from pycluster.client.patterns.values.envelope import (
    FLAG_COMPRESSED,
    FLAG_FINGERPRINT,
    FLAG_TYPE_CONVERTED,
    HEADER_BYTES,
    Entry,
    LoadLock,
    parse_if_tagged,
)
from pycluster.client.patterns.values.pickled_classes import PICKLE_END
from pycluster.client.patterns.values.values import ValueCodec
from pycluster.client.routing.circuit_breaker import CircuitBreaker
from pycluster.runtime import clock

_FLAGS_WITH_STEPS: Final = ~(FLAG_COMPRESSED | FLAG_FINGERPRINT | FLAG_TYPE_CONVERTED)
_RANDOM_FRACTION_MAX: Final = 1 - 2**-53


class WaitLimits(TypedDict):
    """Limits on how callers wait for other processes."""

    wait_slice_s: float
    may_hold_connection: Callable[[], bool]


def wait_limits(options: ClientOptions) -> WaitLimits:
    """Derive wait limits that stay within the command timeout."""
    holders.watch_pools()
    return {
        "wait_slice_s": min(1.0, options.timeout_s / 2),
        "may_hold_connection": holders.may_hold_connection,
    }


class ReadThrough(LoadAndStore):
    """The read-through steps of one cache, shared by threads and tasks.

    Args:
        values: Encodes and decodes stored values.
        breaker: The circuit breaker that tracks cluster outages.
        event: Creates the events that callers in this process wait on.
        outage: Whether a failed read bypasses the cache or raises its error.
        wait_slice_s: How long one blocking command may wait for another process.
        waiters: The client's waiting callers, by default only those of this cache.
        may_hold_connection: Returns whether the caller may hold a database connection.
        now_ms: Returns the Unix time.
        monotonic_ms: The monotonic clock.
        random_share: Returns a random number in [0, 1).
    """

    def __init__(
        self,
        values: ValueCodec,
        breaker: CircuitBreaker,
        event: Callable[[], Event],
        *,
        outage: CacheOutage = "allow",
        wait_slice_s: float = 1.0,
        waiters: Waiters | None = None,
        may_hold_connection: Callable[[], bool] = lambda: False,
        now_ms: Callable[[], int] = clock.unix_ms,
        monotonic_ms: Callable[[], int] = clock.monotonic_ms,
        random_share: Callable[[], float] = random_fraction,
    ) -> None:
        super().__init__(values, breaker, now_ms, monotonic_ms, outage)
        self.flights, self.counts = InFlightLoads(event), CacheCounters()
        self.shared_reads = SharedReads(event)
        self._random_fraction, self._may_hold_connection = random_share, may_hold_connection
        self.load_locks = LoadLocks(
            wait_slice_s, waiters or Waiters(event, monotonic_ms=monotonic_ms), now_ms
        )
        track_forks(self)
        export_function_totals()

    def reset_after_fork(self) -> None:
        """Discard the parent's in-progress loads in a forked child."""
        self.flights.forget()
        self.shared_reads.reset()
        self.grants.reset()

    def count(self, request: CacheRequest, name: CounterName, amount: int = 1) -> None:
        """Add to a counter of this cache, and to that of the request's function."""
        for counts in (self.counts, request.counts):
            setattr(counts, name, getattr(counts, name) + amount)

    def plan_first_read(self, request: CacheRequest) -> KeyRead | None:
        """Return the read with which :meth:`fetch` would start, or None if other work must precede it."""
        if (
            process_loads
            or QUEUED
            or self._breaker.is_open
            or len(self.shared_reads.uncounted) >= shared_reads.UNSHARED_READS_MAX
        ):
            return None
        started_at = self.flights.tick()
        if request.databases:
            return dependent_reads.plan_first_read(request, started_at)
        return self._plan_read(request, request.guard is None and request.key not in self.flights, started_at)

    def decode_plain_hit(self, first: KeyRead) -> Any:
        """Return a valid value that needs no further work, or ``MISSING``. Then pass ``first`` to `fetch`."""
        request, raw = first.request, first.raw
        if type(raw) is not bytes or process_loads or running_loads.get():
            return MISSING
        try:
            versions = (
                request.tags.encode_versions(first.versions) if first.versions else request.tags.variant
            )
            entry = parse_if_tagged(raw, versions)
            if (
                entry is None
                or entry.flags & _FLAGS_WITH_STEPS
                or request.policy.wants_refresh(entry, self._now_ms(), _RANDOM_FRACTION_MAX)
            ):
                return MISSING
            if first.lock is not None:
                self.grants.withdraw_lock(first.lock)
            if entry.flags or request.results.fingerprint or (raw[-1] == PICKLE_END and entry.cost_us):
                value = request.results.loads(self.values.codec, entry)
            else:
                value = self.values.codec.loads(entry.code, raw[HEADER_BYTES + len(entry.tags) :])
        except ClusterError:  # `fetch` encounters the same error, and handles it
            return MISSING
        self.counts.hits += 1
        request.counts.hits += 1
        return value

    def fetch(
        self,
        request: CacheRequest,
        verify: Callable[[CacheRequest, ReadResult], Steps[Result | None]] | None = None,
        first: KeyRead | None = None,
    ) -> Steps[Any]:
        """Return the value from the cache, or from the loader on a miss.

        ``verify`` receives a hit, and may return another result for the caller. ``first`` is the result of
        :meth:`plan_first_read`, with its replies.

        Raises:
            LoadTimeoutError: timed out waiting for another caller to load the value.
            SerializationError: the loaded value cannot be serialized.
            Exception: any exception that the loader raises.
        """
        started_at, guard = self.flights.tick(), request.guard
        if process_loads:
            dependent_loads.check_enclosing_loads(request)
        if first is not None:
            request, started_at = first.request, first.started_at
        elif request.databases:
            if (checked := (yield from dependent_reads.prepare(self, request))) is None:
                self.count(request, "without")
                return (yield from self._load_alone(request))
            request = checked
            if request.source is not None and request.source._tracker.may_use_other_database():
                self.count(request, "without")
                load = self._load_alone(request)
                return (
                    yield from dependent_loads.confirm_database(request.source, request.loader_name, load)
                )
        # Request a lock only if there is no in-progress load to join, and no guard may rule out the load.
        locking, reads = guard is None and request.key not in self.flights, self.shared_reads.uncounted
        if first is not None:
            seen = yield from self.try_read(request, first=first)
        elif len(reads) < shared_reads.UNSHARED_READS_MAX:
            reads.append(None)
            try:
                seen = yield from self.try_read(request, locking)
            finally:
                reads.pop()
        else:
            seen = yield from self._read_shared(request)
        if seen is not None and seen.entry is not None:
            hit = self.decode_result(seen.entry, request)
            if hit is not None:
                if process_loads and not request.databases:
                    warn_about_unfollowed_input(request.key)
                is_due = self.should_refresh(seen.entry, request)
                if is_due and (refreshed := (yield from self._refresh(request, seen))) is not None:
                    self.count(request, "misses")
                    return refreshed.get()
                self.counts.hits += 1
                request.counts.hits += 1
                if verify is not None and not is_due:
                    hit = (yield from verify(request, seen)) or hit
                return hit.value if hit.error is None else hit.get()
            seen = ReadResult(seen.raw)
        if guard is not None and (yield from guard.is_ruled_out()):
            self.count(request, "ruled_out")
            return Result(error=None if guard.error is None else guard.error(guard.id)).get()
        if seen is None:
            self.count(request, "without")
            if request.source is not None:
                return (yield from self._load_alone(request))
        else:
            self.counts.misses += 1
            request.counts.misses += 1
        try:
            return (yield from self._load(request, seen, started_at))
        finally:
            if seen is not None and seen.is_granted and seen.raw is not None:
                self.grants.withdraw_lock(seen.raw)

    def try_read(
        self, request: CacheRequest, locking: bool = False, first: KeyRead | None = None
    ) -> Steps[ReadResult | None]:
        """Read a key with or without dependencies. See :meth:`read_plain`."""
        if request.databases:
            return dependent_reads.read(self, request, first)
        return self.read_plain(request, locking, first)

    def _read_shared(self, request: CacheRequest) -> Steps[ReadResult | None]:
        def read() -> Steps[ReadResult | None]:
            return self.try_read(request, request.guard is None and request.key not in self.flights)

        return self.shared_reads.read((request.key, request.tags, request.databases), read)

    # Loading a missing value.

    def _load_alone(self, request: CacheRequest) -> Steps[Any]:
        """Call the loader, and neither store nor share its result."""
        value = yield CallLoader(request.key, request.policy.cancel_after_ms)
        self.encode(request, value, clock.monotonic_us(), b"")  # rejects the same values as a miss
        return value

    def patience(self, policy: Policy) -> Patience:
        """Start a call's wait for other callers' loads."""
        return Patience(policy, self.monotonic_ms, self._may_hold_connection)

    def wait_for_flight(
        self, request: CacheRequest, flight: InFlightLoad, patience: Patience, until_ms: int
    ) -> Steps[bool]:
        """Wait for a load in this process. Return False if the caller should stop waiting for it.

        Raises:
            LoadTimeoutError: the load is still running at ``until_ms``.
        """
        while True:
            remaining_ms = max(0, until_ms - self.monotonic_ms())
            wait_ms = patience.limit_ms(remaining_ms)
            if (yield WaitForEvent(flight.done, wait_ms)):
                return True
            if patience.should_load(flight.loader_count):
                flight.loader_count += 1
                return False
            if flight.is_overtaken:
                self.flights.discard(request.key, flight)
                return False
            if wait_ms == remaining_ms:
                self.flights.discard(request.key, flight)
                raise LoadTimeoutError(request.key, 2 * request.policy.load_timeout_ms / 1_000)

    def _load(self, request: CacheRequest, seen: ReadResult | None, started_at: int) -> Steps[Any]:
        """Return the value, either as the single-flight leader or by waiting for this process's leader."""
        patience, read_at = self.patience(request.policy), started_at
        abandoned: InFlightLoad | None = None
        while True:
            if abandoned is None:
                flight, is_leader = self.flights.join(
                    request.key, request.tags.variant, request.databases, request.results.version_fingerprint
                )
            else:
                flight, is_leader = InFlightLoad(self.flights.event()), True
            if is_leader:
                outcome: LoadOutcome | None = None
                try:
                    result, outcome = yield from self._load_as_leader(
                        request, seen, read_at, flight, patience
                    )
                except Exception as exc:
                    outcome = LoadOutcome(error=exc)
                    raise
                finally:
                    self.flights.complete(request.key, flight, outcome)
                if abandoned is not None:
                    abandoned.is_overtaken = True
                return result.get()
            until_ms = self.monotonic_ms() + 2 * request.policy.load_timeout_ms
            if not (yield from self.wait_for_flight(request, flight, patience, until_ms)):
                abandoned = flight
            elif flight.is_private and request.source is not None:
                return (yield from self._load_alone(request))  # taking turns would serialize all calls
            outcome = flight.outcome_for(
                started_at, request.tags, request.databases, request.results.version_fingerprint
            )
            if outcome is not None and outcome.error is not None and not outcome.batch_keys:
                discard_recordings()
                raise outcome.error
            if outcome is not None and outcome.entry is not None:
                shared = self.decode_result(outcome.entry, request)
                if shared is not None:
                    return shared.get()
            read_at = self.flights.tick()
            seen = yield from self.try_read(request)
            if seen is not None and seen.entry is not None:
                found = self.decode_result(seen.entry, request)
                if found is not None:
                    return found.get()
                seen = ReadResult(seen.raw)

    def _load_as_leader(
        self,
        request: CacheRequest,
        seen: ReadResult | None,
        read_at: int,
        flight: InFlightLoad,
        patience: Patience,
    ) -> Steps[tuple[Result, LoadOutcome | None]]:
        """Get the value for all callers in this process: wait for another process's load, or load it here.

        ``read_at`` is a logical time before the read that returned ``seen``.
        """
        new = self.load_locks.new(request.key)
        until_ms = self.monotonic_ms() + 2 * request.policy.load_timeout_ms
        locked_after = NEVER  # a logical time before the lock in `seen` was stored
        while seen is not None:
            if seen.entry is not None:
                result = self.decode_result(seen.entry, request)
                if result is not None:
                    flight.mark_verified(read_at, request.tags)
                    return result, LoadOutcome(seen.entry)
                seen = ReadResult(seen.raw)
            granted = None if seen.load_lock is None else self.grants.take_granted_lock(seen.raw, new)
            claim = granted or new
            wait_ms = 0 if granted else (yield from self._wait_ms(claim, seen, until_ms, patience))
            if not wait_ms:
                try:
                    is_acquired = yield from self._acquire_load_lock(claim, seen)
                    if is_acquired:
                        return (yield from self._load_and_store(request, claim, flight))
                except GeneratorExit:
                    raise
                except BaseException as exc:
                    message = encode_failure(exc, request.failure_variant)
                    yield from self._release_load_lock(request, claim, message, flight)
                    raise
                if is_acquired is None:
                    break
            elif seen.load_lock is not None:
                is_new_load = locked_after != NEVER
                notified = yield from self._wait_for_other_load(request, seen.load_lock, wait_ms, is_new_load)
                if isinstance(notified, LoadFailedError):
                    break  # load without the lock: taking turns would delay every caller's failure
                if isinstance(notified, Exception):
                    flight.mark_verified(locked_after if request.tags.has_keys else read_at, request.tags)
                    discard_recordings()
                    raise notified
                if notified is not None and (result := self.decode_result(notified, request)) is not None:
                    flight.mark_verified(read_at, request.tags)
                    return result, LoadOutcome(notified)
            previous, previous_at, read_at = seen, read_at, self.flights.tick()
            seen = yield from self.try_read(request)
            if seen is not None and _load_id(request, seen) != _load_id(request, previous):
                locked_after = previous_at
        return (yield from self._load_and_store(request, None, flight))

    def _wait_ms(self, claim: Claim, seen: ReadResult, until_ms: int, patience: Patience) -> Steps[int]:
        """Return the maximum time to wait before reading the key again.

        Return 0 if the caller should load now: no other process is loading, the lock's holder is dead, the
        wait has timed out, or the caller may be blocking the holder.
        """
        if seen.load_lock is None or seen.raw is None or claim.is_ours(seen.raw):
            return 0
        if self.monotonic_ms() >= until_ms or patience.should_load(holder_count(seen.load_lock)):
            return 0
        try:
            life_ms = yield from self.load_locks.remaining_lease_ms(claim.key, seen.load_lock)
        except ClusterError as exc:
            self.handle_cluster_error(exc, claim.key)
            life_ms = HOLDER_TIMEOUT_MS
        return max(0, min(life_ms, until_ms - self.monotonic_ms()))

    def _acquire_load_lock(self, claim: Claim, seen: ReadResult) -> Steps[bool | None]:
        """Store the load lock in place of ``seen``.

        Return False if the key has changed in the meantime, or None if the cluster is unavailable. In that
        case the lock may still arrive after a deletion, so it must not be used to store a value.
        """
        # granted by the read, or stored by an attempt whose reply was lost
        if seen.raw is not None and claim.is_ours(seen.raw):
            claim.raw = seen.raw
            return True
        try:
            return (yield from self.load_locks.claim(claim, seen.raw, join=seen.load_lock is not None))
        except ClusterError as exc:
            self.handle_cluster_error(exc, claim.key)
            return None

    def _wait_for_other_load(
        self, request: CacheRequest, load_lock: LoadLock, wait_ms: int, is_new_load: bool
    ) -> Steps[Entry | Exception | None]:
        """Like :meth:`LoadLocks.wait`, but return None if the result may predate an invalidation.

        The presence of the lock shows that the key was not deleted before this call. A value also lists its
        tag versions. An exception does not, so with tags it is valid only if ``is_new_load``: its load began
        during this call.
        """
        try:
            notified = yield from self.load_locks.wait(
                request.key, load_lock, wait_ms, request.failure_variant
            )
            if isinstance(notified, Entry):
                return notified if (yield from request.tags.has_versions(notified.tags)) else None
        except ClusterError as exc:
            self.handle_cluster_error(exc, request.key)
            return None
        is_usable = is_new_load or not request.tags.has_keys or isinstance(notified, LoadFailedError)
        return notified if is_usable else None

    # Refreshing a value that is still usable.

    def should_refresh(self, entry: Entry, request: CacheRequest) -> bool:
        """Return whether this caller should refresh the value."""
        return request.policy.wants_refresh(entry, self._now_ms(), self._random_fraction())

    def _refresh(self, request: CacheRequest, seen: ReadResult) -> Steps[Result | None]:
        """Refresh a value. Return None if the caller should use the old value."""
        if request.key in self.flights:
            return None
        return (
            yield from run_refresh(
                request.policy, describe_key(request.key), lambda: self._reload(request, seen)
            )
        )

    def _reload(self, request: CacheRequest, seen: ReadResult) -> Steps[Result | None]:
        if request.guard is not None and (yield from request.guard.is_ruled_out()):
            return None
        flight, is_leader = self.flights.join(
            request.key, request.tags.variant, request.databases, request.results.version_fingerprint
        )
        if not is_leader:
            return None
        outcome = claim = None
        try:
            assert seen.raw is not None
            (claim,) = yield from self.load_locks.mark_fresh_many(
                [(request.key, seen.raw, request.policy.load_timeout_ms)]
            )
            if claim is None:
                return None  # another process is refreshing, or the value was deleted
            result, outcome = yield from self._load_and_store(request, claim, flight)
            return result
        except Exception as exc:
            # Without a claim the loader has not run, so callers that wait for this load must run it.
            outcome = None if claim is None else LoadOutcome(error=exc)
            raise
        finally:
            self.flights.complete(request.key, flight, outcome)


def _load_id(request: CacheRequest, seen: ReadResult) -> str | None:
    """Identify the load whose lock was read. The ID stays the same if another process takes over."""
    return None if seen.load_lock is None else wakeup_key(request.key, seen.load_lock)
