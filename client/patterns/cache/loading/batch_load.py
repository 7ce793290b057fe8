"""Batch read-through: reads many values and loads the missing ones with a single loader call.

As with single values, only one caller loads each value while the rest wait. To avoid deadlock, a caller first
loads the values that no other caller is loading, and waits only once it holds no locks.
"""

from collections.abc import Iterable, Mapping, Sequence
from contextvars import ContextVar
from typing import Any, Final, cast

import attrs

from pycluster.client.errors import ClusterError, UsageError
from pycluster.client.key_names import describe_key
from pycluster.client.patterns.cache.loading.failures import OMITTED_KEY_MARKER
from pycluster.client.patterns.cache.loading.holders import running_loader
from pycluster.client.patterns.cache.loading.load_locks import LOCK_TTL_MS, Claim, holder_count
from pycluster.client.patterns.cache.loading.lookup import CacheRequest, ReadResult, Result
from pycluster.client.patterns.cache.loading.patience import Patience
from pycluster.client.patterns.cache.loading.read_through import ReadThrough
from pycluster.client.patterns.cache.loading.refresh import run_refresh
from pycluster.client.patterns.cache.loading.single_flight import InFlightLoad, LoadOutcome
from pycluster.client.patterns.cache.loading.verification import HitVerifier, Results, verifiable_hits
from pycluster.client.patterns.freshness.recording import check_plain_read
from pycluster.client.patterns.steps.steps import (
    CallLoader,
    Sleep,
    Steps,
)
from pycluster.client.patterns.values.compare_and_set import Swap
from pycluster.client.patterns.values.envelope import FLAG_ERROR, Entry
from pycluster.runtime import clock

POLL_INTERVAL_MIN_MS: Final = 5
_ABSENT: Final = object()
_active_flights: ContextVar[frozenset[InFlightLoad]] = ContextVar("_loading", default=frozenset())
"""The loads that are being run by the current caller. A loader that requests these values must not wait for
itself.
"""


@attrs.define(eq=False)
class BatchLoad:
    """The steps for reading several keys that share the same tags and policy, but may differ in variant.

    Attributes:
        read_through: The cache's read-through logic.
        requests: The request for each value, by the caller's identifier.
        verifier: Verifies the hits, if this call is sampled.
        missing: The identifiers to pass to the loader.
    """

    read_through: ReadThrough
    requests: Mapping[Any, CacheRequest]
    verifier: HitVerifier | None = None
    missing: Sequence[Any] = ()
    _found: dict[Any, Any] = attrs.field(factory=dict, init=False)
    _patience: Patience = attrs.field(init=False)
    _abandoned: set[InFlightLoad] = attrs.field(factory=set, init=False)

    def fetch(self) -> Steps[dict[Any, Any]]:
        """Return all values that exist, in the order of the keys."""
        if not self.requests:
            return {}
        first, count = next(iter(self.requests.values())), self.read_through.count
        check_plain_read(first.key)
        started_at = self.read_through.flights.tick()
        seen = yield from self._read(self.requests)
        due = {name: one for name, one in seen.items() if self._is_refresh_due(name, one)}
        count(first, "hits", len(self._found) - len(due))
        if self.verifier is not None:
            yield from self._verify(self.verifier, {name: seen[name] for name in seen if name not in due})
        ruled_out = yield from self._ruled_out([name for name in self.requests if name not in self._found])
        self._found |= dict.fromkeys(ruled_out, _ABSENT)
        count(first, "ruled_out", len(ruled_out))
        count(first, "misses", len(self.requests) - len(self._found))
        self._patience = self.read_through.patience(first.policy)
        while remaining := [name for name in self.requests if name not in self._found]:
            led, followed, unshared = dict[Any, InFlightLoad](), dict[Any, InFlightLoad](), []
            own = set(_active_flights.get())
            for name in remaining:
                flight, is_leader = self._join_flight(name)
                if is_leader:
                    led[name] = flight
                    own.add(flight)
                elif flight in own or flight in self._abandoned:
                    unshared.append(name)
                else:
                    followed[name] = flight
            yield from self._load_as_leader(led, unshared, seen)
            if followed:
                yield from self._wait_for_other_loads(followed, started_at)
                seen = yield from self._read([name for name in followed if name not in self._found])
        if due:
            subject = f"{describe_key(self.requests[next(iter(due))].key)} in a batch of {len(due)}"
            refreshed = (yield from run_refresh(first.policy, subject, lambda: self._refresh(due))) or 0
            count(first, "misses", refreshed)
            count(first, "hits", len(due) - refreshed)
        return {name: self._found[name] for name in self.requests if self._found[name] is not _ABSENT}

    def _join_flight(self, name: Any) -> tuple[InFlightLoad, bool]:
        request = self.requests[name]
        return self.read_through.flights.join(
            request.key, request.tags.variant, frozenset(), request.results.version_fingerprint
        )

    def _read(self, names: Iterable[Any]) -> Steps[dict[Any, ReadResult]]:
        """Read the keys and record usable values in `_found`. Return an empty dict if the cluster is
        unavailable.
        """
        requests = {name: self.requests[name] for name in names}
        if not requests:
            return {}
        first = next(iter(requests.values()))
        try:
            results = yield from self.read_through.read_many(list(requests.values()))
        except ClusterError as exc:
            self.read_through.handle_read_error(exc, first.key)
            return {}
        seen = {name: one for name, one in zip(requests, results, strict=True) if one is not None}
        for name, one in seen.items():
            if one.entry is not None and not self._record_outcome(name, LoadOutcome(one.entry)):
                seen[name] = ReadResult(one.raw)
        return seen

    def _verify(self, verifier: HitVerifier, seen: Mapping[Any, ReadResult]) -> Steps[None]:
        """Verify the hits with one call of the loader, and replace those that differ in `_found`."""
        hits = verifiable_hits(self.requests, seen)

        def load() -> Steps[Results]:
            self.missing = list(hits)
            first = self.requests[self.missing[0]]
            loaded = check_mapping((yield CallLoader(first.key, first.policy.cancel_after_ms)))
            return {
                name: Result(loaded[name]) if name in loaded else Result(_ABSENT, KeyError()) for name in hits
            }

        differing = yield from verifier.verify_many(hits, load)
        self._found |= {name: result.value for name, result in differing.items()}

    def _ruled_out(self, names: Iterable[Any]) -> Steps[set[Any]]:
        """Return the identifiers that the penetration guard rules out, if there is one."""
        checks = {name: check for name in names if (check := self.requests[name].guard) is not None}
        if not checks:
            return set()
        absent = yield from next(iter(checks.values())).filter.ruled_out([one.id for one in checks.values()])
        return {name for name, check in checks.items() if check.id in absent}

    def _record_outcome(self, name: Any, outcome: LoadOutcome) -> bool:
        """Record a cached value or a cached absence in `_found`. Return False if the entry is unusable."""
        if outcome.entry is None:
            return False
        if self.read_through.is_omitted(outcome.entry, self.requests[name]):
            self._found[name] = _ABSENT
            return True
        result = self.read_through.decode_result(outcome.entry, self.requests[name])
        if result is not None:
            self._found[name] = result.get()
        return result is not None

    # Refreshing values that are still usable.

    def _is_refresh_due(self, name: Any, seen: ReadResult) -> bool:
        return (
            seen.entry is not None
            and self.requests[name].key not in self.read_through.flights
            and self.read_through.should_refresh(seen.entry, self.requests[name])
        )

    def _refresh(self, due: Mapping[Any, ReadResult]) -> Steps[int]:
        """Reload the values that no other caller is refreshing, and return their number."""
        led, ruled_out = dict[Any, InFlightLoad](), (yield from self._ruled_out(due))
        for name in (name for name in due if name not in ruled_out):
            flight, is_leader = self._join_flight(name)
            if is_leader:
                led[name] = flight
        try:
            stored = {name: (self.requests[name], due[name].raw or b"") for name in led}
            marked = yield from self.read_through.load_locks.mark_fresh_many(
                [(one.key, raw, one.policy.load_timeout_ms) for one, raw in stored.values()]
            )
            claims = {name: claim for name, claim in zip(led, marked, strict=True) if claim is not None}
            if names := list(claims):
                first = self.requests[names[0]]
                tags = yield from _ensure_versions(first)
                yield from self._load(names, led, claims, tags)
            return len(names)
        finally:
            self._complete_flights(list(led), led, {})

    # Following: values that another caller in this process is loading.

    def _wait_for_other_loads(self, followed: Mapping[Any, InFlightLoad], started_at: int) -> Steps[None]:
        """Wait for other callers' loads. Values that are still missing afterwards must be read again."""
        keys = {one.key for one in self.requests.values()}
        timeout_ms = 2 * next(iter(self.requests.values())).policy.load_timeout_ms
        until_ms = self.read_through.monotonic_ms() + timeout_ms
        for name, flight in followed.items():
            wait = self.read_through.wait_for_flight(self.requests[name], flight, self._patience, until_ms)
            if not (yield from wait):
                self._abandoned.update(followed.values())
                return
            request = self.requests[name]
            outcome = flight.outcome_for(
                started_at, request.tags, version=request.results.version_fingerprint
            )
            if outcome is not None:
                if outcome.error is not None and outcome.batch_keys and outcome.batch_keys <= keys:
                    raise outcome.error
                self._record_outcome(name, outcome)

    # Leading: values that this caller fetches on behalf of all callers in this process.

    def _load_as_leader(
        self, led: dict[Any, InFlightLoad], unshared: list[Any], seen: Mapping[Any, ReadResult]
    ) -> Steps[None]:
        """Load the values, or wait for the other processes that are loading them.

        Args:
            led: The flights that this caller leads. Emptied as they complete.
            unshared: Additional values, loaded for this caller only.
            seen: The result of the last read of each key.
        """
        start_ms = self.read_through.monotonic_ms()
        try:
            while led or unshared:
                tags, claims = yield from self._acquire_load_locks(led, seen, start_ms)
                free = [name for name in led if claims is None or name in claims or name not in seen]
                if loading := [*free, *unshared]:
                    yield from self._load(loading, led, claims or {}, tags)
                    unshared = []
                if not led:
                    return
                # Back off in proportion to the time already waited, but do not sleep past the deadline.
                waited_ms = self.read_through.monotonic_ms() - start_ms
                remaining_ms = 2 * self.requests[next(iter(led))].policy.load_timeout_ms - waited_ms
                pause_ms = POLL_INTERVAL_MIN_MS + waited_ms // 5
                yield Sleep(min(pause_ms, remaining_ms) if remaining_ms > 0 else pause_ms)
                read_at = self.read_through.flights.tick()
                seen = yield from self._read(led)
                for name in [name for name in led if name in self._found]:
                    led[name].mark_verified(read_at, self.requests[name].tags)
                    self._complete_flights([name], led, {name: LoadOutcome(seen[name].entry)})
        finally:
            self._complete_flights(list(led), led, {})

    def _complete_flights(
        self, names: Iterable[Any], led: dict[Any, InFlightLoad], outcome: Mapping[Any, LoadOutcome | None]
    ) -> None:
        for name in names:
            if name in led:
                self.read_through.flights.complete(self.requests[name].key, led.pop(name), outcome.get(name))

    def _acquire_load_locks(
        self, names: Iterable[Any], seen: Mapping[Any, ReadResult], start_ms: int
    ) -> Steps[tuple[bytes, dict[Any, Claim] | None]]:
        """Acquire the load locks that no other process holds.

        Return the encoded tag versions and the claims. The claims are None if the cluster is unavailable.
        """
        locks, claims = self.read_through.load_locks, dict[Any, Claim]()
        current = {name: seen[name] for name in names if name in seen}
        if not current:
            return b"", {}
        first = self.requests[next(iter(current))]
        is_late = self.read_through.monotonic_ms() - start_ms >= 2 * first.policy.load_timeout_ms
        try:
            held = {self.requests[name].key: one.load_lock for name, one in current.items() if one.load_lock}
            dead = set(held) if is_late else (yield from locks.find_stale_locks(held))
            if held and self._patience.should_load(max(map(holder_count, held.values()))):
                dead = set(held)
            for name, one in current.items():
                key = self.requests[name].key
                if one.load_lock is not None and self.read_through.grants.withdraw_lock(one.load_lock.raw):
                    dead.add(key)  # granted to a caller in this process that is waiting for this one
                if one.load_lock is None or key in dead:
                    claims[name] = locks.new(key)
                if one.load_lock is not None and key in dead and one.raw is not None:
                    claims[name].raw = one.raw + claims[name].token  # the previous holder may still finish
            if not claims:
                return b"", {}
            tags = yield from _ensure_versions(first)
            swaps = [Swap(one.key, current[name].raw, one.raw, LOCK_TTL_MS) for name, one in claims.items()]
            claimed = yield from locks.cas.swap_many(swaps)
            return tags, {
                name: claims[name] for name, is_ours in zip(claims, claimed, strict=True) if is_ours
            }
        except ClusterError as exc:
            self.read_through.handle_cluster_error(exc, first.key)
            return b"", None

    def _load(
        self, names: Sequence[Any], led: dict[Any, InFlightLoad], claims: dict[Any, Claim], tags: bytes
    ) -> Steps[None]:
        """Call the loader, store its results and pass them to the waiters."""
        first = self.requests[names[0]]
        flights = {name: led[name] for name in names if name in led}
        renewal = self.read_through.load_locks.make_batch_renewal(
            [*claims.values()], first.policy.load_timeout_ms
        )
        started_us, swaps, encoded = clock.monotonic_us(), dict[Any, Swap](), dict[Any, Entry]()
        for flight in flights.values():
            flight.loaded_at = self.read_through.flights.tick()
        outer, self.missing = _active_flights.get(), names
        _active_flights.set(outer | set(flights.values()))
        try:
            try:
                with running_loader():
                    loaded = check_mapping(
                        (yield CallLoader(first.key, first.policy.cancel_after_ms, renewal))
                    )
            finally:
                _active_flights.set(outer)
            for name in flights:
                encoded[name], ttl_ms = self._encode(name, loaded, started_us, tags)
                if ttl_ms and name in claims:
                    claim = claims.pop(name)
                    swaps[name] = Swap(claim.key, claim.raw, encoded[name].raw, ttl_ms)
        except GeneratorExit:
            raise
        except BaseException as exc:
            locks = {name: one for name, one in claims.items() if one.token}
            verified_tags = tags if isinstance(exc, Exception) else None
            sent_at, intact = yield from self._store_and_unlock(locks, swaps, verified_tags)
            if intact.issuperset(names):  # any of the keys may have caused the error
                for name, flight in flights.items():
                    flight.mark_verified(sent_at, self.requests[name].tags)
            if isinstance(exc, Exception):
                failed = LoadOutcome(
                    error=exc, batch_keys=frozenset(self.requests[name].key for name in names)
                )
                self._complete_flights(names, led, dict.fromkeys(names, failed))
            raise
        sent_at, intact = yield from self._store_and_unlock(claims, swaps, tags)
        for name in intact:
            flights[name].mark_verified(sent_at, self.requests[name].tags)
        self._found |= {name: loaded.get(name, _ABSENT) for name in names}
        self._complete_flights(names, led, {name: LoadOutcome(one) for name, one in encoded.items()})

    def _encode(
        self, name: Any, loaded: Mapping[Any, Any], started_us: int, tags: bytes
    ) -> tuple[Entry, int]:
        """Return the encoded value for ``name`` and its TTL. A TTL of 0 means that it is not stored."""
        requests = self.requests[name]
        tags = requests.tags.variant + tags
        if name in loaded:
            encoded, fresh_ms = self.read_through.encode(requests, loaded[name], started_us, tags)
        else:
            encoded, _ = self.read_through.encode(requests, OMITTED_KEY_MARKER, started_us, tags, FLAG_ERROR)
            fresh_ms = requests.policy.omitted_ttl_ms
        return encoded, fresh_ms + requests.policy.stale_ms if fresh_ms else 0

    def _store_and_unlock(
        self, claims: Mapping[Any, Claim], swaps: Mapping[Any, Swap], tags: bytes | None
    ) -> Steps[tuple[int, set[Any]]]:
        """Replace the load locks in ``swaps`` with their values, and delete the locks in ``claims``.

        Return a tick, and the identifiers of the values that had not been deleted or invalidated by then.
        ``tags`` holds the tag versions at the start of the load, or is None to verify no value.
        """
        changes = {**swaps, **{name: Swap(one.key, one.raw) for name, one in claims.items()}}
        sent_at, intact = self.read_through.flights.tick(), set[Any]()
        try:
            applied = yield from self.read_through.load_locks.cas.swap_many([*changes.values()], cleanup=True)
            first = next(iter(self.requests.values()))
            if changes and tags is not None and (yield from first.tags.without_variant().has_versions(tags)):
                intact = {name for name, is_applied in zip(changes, applied, strict=True) if is_applied}
        except ClusterError as exc:
            self.read_through.handle_cluster_error(exc, next(iter(changes.values())).key)
        return sent_at, intact


def _ensure_versions(request: CacheRequest) -> Steps[bytes]:
    """Return the encoded tag versions that all values of a batch share."""
    return request.tags.without_variant().ensure_versions(request.policy.ttl_ms + request.policy.stale_ms)


def check_mapping(loaded: Any) -> Mapping[Any, Any]:
    """Return a batch loader's result. Raises UsageError unless ``dict`` would take it for a mapping."""
    if not hasattr(loaded, "keys"):
        raise UsageError(
            "the loader of get_or_load_many() must return a mapping of identifiers to values, such as "
            f"{{row.id: row for row in rows}}, not {type(loaded).__name__}"
        )
    return cast(Mapping[Any, Any], loaded)
