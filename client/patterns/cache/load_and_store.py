"""The cache's write path: calls the loader, and replaces the load lock with the loaded value."""

import contextlib
import logging
from collections.abc import Callable, Sequence
from typing import Any

from pycluster.client.errors import ClusterError
from pycluster.client.key_names import describe_key
from pycluster.client.patterns.cache.failures import (
    NO_RESULT_MESSAGE,
    UNSHAREABLE_ERROR_MESSAGE,
    encode_absent_error,
    encode_failure,
)
from pycluster.client.patterns.cache.holders import running_loader
from pycluster.client.patterns.cache.load_locks import WAKEUP_BYTES_MAX, Claim, LoadLocks
from pycluster.client.patterns.cache.lookup import CacheRequest, Lookup, Result
from pycluster.client.patterns.cache.single_flight import (
    InFlightLoad,
    InFlightLoads,
    LoadOutcome,
)
from pycluster.client.patterns.cache.tags import TAG_LIST_BYTES_MAX, Tags
from pycluster.client.patterns.freshness import schemas
from pycluster.client.patterns.freshness.checks import is_in_load, is_in_transaction, loading
from pycluster.client.patterns.freshness.listing import listing_in
from pycluster.client.patterns.freshness.loads import Load
from pycluster.client.patterns.freshness.recording import Recording
from pycluster.client.patterns.freshness.rows import Dependency
from pycluster.client.patterns.freshness.tracker import Feature, TransactionState
from pycluster.client.patterns.steps.runners import Runner
from pycluster.client.patterns.steps.steps import CallLoader, Renewal, Steps
from pycluster.client.patterns.values.envelope import FINGERPRINT_LINE_BYTES, FLAG_ERROR, Entry, replace_tags
from pycluster.runtime import clock

log = logging.getLogger(__name__)


class LoadAndStore(Lookup):
    """The steps for loading one value and storing it.

    Attributes:
        flights: This process's loads in progress.
        load_locks: The steps for the locks that all processes share.
        new_runner: Returns the means by which the calling loader's statements can use the cache's client.
    """

    flights: InFlightLoads
    load_locks: LoadLocks
    new_runner: Callable[[], Runner]

    def _load_and_store(
        self, request: CacheRequest, claim: Claim | None, flight: InFlightLoad
    ) -> Steps[tuple[Result, LoadOutcome | None]]:
        """Call the loader and replace the claim with its value. If ``claim`` is None, the value is not
        stored.
        """
        policy, tags, known = request.policy, request.tags.variant, request.tags
        if request.source is not None:
            known = Tags(known.prefix, known.names, known.variant)
        if claim is not None and known.has_keys:
            try:
                tags = yield from known.ensure_versions(policy.ttl_ms + policy.stale_ms)
            except ClusterError as exc:
                self.handle_cluster_error(exc, request.key)
                claim = None
        if claim is not None:
            claim.tag_versions = tags
        load = self._load_and_encode if request.source is None else self._load_and_record
        result, entry, fresh_ms = yield from load(request, claim, flight, tags)
        if entry is None:
            if claim is not None:
                message = encode_failure(result.error, request.failure_variant)
                yield from self._release_load_lock(request, claim, message, flight)
            return result, LoadOutcome(error=result.error)
        if flight.is_private or flight.has_other_tables:
            if claim is not None:
                yield from self._release_load_lock(request, claim, NO_RESULT_MESSAGE, flight)
            return result, None if flight.is_private else LoadOutcome(entry)
        if claim is not None and fresh_ms:
            yield from self._store(request, claim, entry, fresh_ms + policy.stale_ms, flight)
        elif claim is not None:  # cache neither this value nor the old one, but pass this one to the waiters
            message = NO_RESULT_MESSAGE if len(entry.raw) > WAKEUP_BYTES_MAX else entry.raw
            yield from self._release_load_lock(request, claim, message, flight)
        return result, LoadOutcome(entry)

    def _load_and_encode(
        self, request: CacheRequest, claim: Claim | None, flight: InFlightLoad, tags: bytes
    ) -> Steps[tuple[Result, Entry | None, int]]:
        """Return the loader's result, its encoding unless it is an error that has none, and its freshness."""
        policy, started_us, flight.loaded_at = request.policy, clock.monotonic_us(), self.flights.tick()
        try:
            renewal = None if claim is None else self.load_locks.make_renewal(claim, policy.load_timeout_ms)
            with running_loader():
                value = yield from self._call_loader(request, renewal, flight)
            result, flags = Result(value), 0
        except policy.absent_errors as exc:
            result, flags = Result(error=exc), FLAG_ERROR
            if (value := encode_absent_error(exc, policy.absent_errors)) is None:
                return result, None, 0
        return result, *self.encode(request, value, started_us, tags, flags)

    def _load_and_record(
        self, request: CacheRequest, claim: Claim | None, flight: InFlightLoad, tags: bytes
    ) -> Steps[tuple[Result, Entry | None, int]]:
        """Like :meth:`_load_and_encode`, and add the automatic dependencies to the encoding.

        A result with unknown inputs may depend on the caller's session, so it is not shared either.
        """
        assert request.source is not None
        tracker, policy, found = request.source._tracker, request.policy, None
        try:
            if claim is None or (subscription := tracker.subscription) is None:
                return (yield from self._load_and_encode(request, claim, flight, tags))
            library_count = request.source._install_hooks()
            ttl_ms, name = policy.ttl_ms + policy.stale_ms, request.loader_name
            # The encoding belongs to the load, because it can evaluate a lazy query.
            with Recording(tracker, subscription, ttl_ms, name, request.key, self.new_runner()) as recording:
                recording.arguments = request.key_arguments
                result, entry, fresh_ms = yield from self._load_and_encode(request, claim, flight, tags)
            if entry is None or flight.is_private:
                return result, entry, fresh_ms
            # The statements of a driver that the loader has imported were not seen.
            recording.is_outdated |= request.source._install_hooks() != library_count
            try:
                found = yield from recording.finish(TAG_LIST_BYTES_MAX - FINGERPRINT_LINE_BYTES - len(tags))
            except ClusterError as exc:
                self.handle_cluster_error(exc, request.key)
            if found is not None:
                tracker.is_confirmed = True
                self._remember_listing(request, listing_in(found))
                return result, replace_tags(entry, tags + found), fresh_ms
            if recording.problem:
                recording.warn(tracker)
            return result, entry, fresh_ms
        finally:
            flight.is_private = found is None

    def _call_loader(
        self, request: CacheRequest, renewal: Renewal | None, flight: InFlightLoad
    ) -> Steps[Any]:
        """Call the loader, and record in ``flight`` who may share its outcome.

        ``renewal`` is None if the value will not be stored.
        """
        step = CallLoader(request.key, request.policy.cancel_after_ms, renewal)
        if not request.databases:
            return (yield step)
        next(iter(request.databases)).install_hooks(Feature.LOADS)
        # Inner calls wait for the follower only if the value ends up in the cache, here or in an outer load.
        flight.has_stale_inputs = renewal is None and not is_in_load()
        # A call may have no checks only because its table names are not resolved yet.
        resolves = renewal is not None or not request.tags.checks
        known = [one for one in request.dependencies if resolves and one.tracker.subscription is not None]
        names = (one.selection.table for one in known)
        load = Load(names, request.loader_name, known if renewal else (), request.key)
        load.arguments = request.key_arguments
        flight.is_private = True  # it stays private if a check raises
        try:
            with load, contextlib.nullcontext() if flight.has_stale_inputs else loading():
                value = yield step
        except request.policy.absent_errors:
            yield from self._verify_tables(request, known, load, flight)
            raise
        else:
            yield from self._verify_tables(request, known, load, flight)
            return value
        finally:
            # The outcome may be from an older state, or include writes that are rolled back later.
            load.check_sources([(one.tracker, one.subscription) for one in request.tags.checks])
            if not load.problem:
                flight.is_private = is_in_transaction(request.databases, TransactionState.WRITING)
            elif renewal is not None:
                load.warn(next(iter(request.databases)))

    def _verify_tables(
        self, request: CacheRequest, dependencies: Sequence[Dependency], load: Load, flight: InFlightLoad
    ) -> Steps[None]:
        """Compare the loader's servers and tables with the checked ones. Store the tables for later calls."""
        flight.has_other_tables = not schemas.verify(dependencies, request.resolution, load)
        try:
            for tracker in {one.tracker for one in request.tags.checks}:
                yield from tracker.poll_unless_followed(load.primaries)
        except ClusterError as exc:
            self.handle_cluster_error(exc, request.key)
        found = {name: sorted(tables) for name, tables in load.tables.items() if tables}
        if found and any(map(schemas.is_ambiguous, dependencies)) and not self._breaker.is_open:
            try:
                yield from schemas.write_resolution(request.key, found, request.policy.ttl_ms)
            except ClusterError as exc:
                self.handle_cluster_error(exc, request.key)

    def encode(
        self, request: CacheRequest, value: Any, started_us: int, tags: bytes, flags: int = 0
    ) -> tuple[Entry, int]:
        """Encode a loaded value. Return it with its freshness period, which is 0 if it should not be
        cached.
        """
        policy = request.policy
        fresh_ms = policy.absent_ttl_ms if value is None or flags else policy.fresh_duration_ms(value)
        cost_us = max(1, clock.monotonic_us() - started_us)  # 0 would mean that no loader stored the value
        until_ms = self._now_ms() + fresh_ms
        entry = self.values.encode_result(request.results, value, until_ms, cost_us, tags, flags)
        return entry, fresh_ms

    def _store(
        self, request: CacheRequest, claim: Claim, entry: Entry, ttl_ms: int, flight: InFlightLoad
    ) -> Steps[None]:
        """Store the value, unless the key was deleted or overwritten during the load."""
        try:
            steps = self.load_locks.replace_claim(claim, entry.raw, ttl_ms, request.tags.read_commands)
            yield from self._end_claim(request, claim, steps, flight)
        except ClusterError as exc:
            self.handle_cluster_error(exc, request.key)

    def _end_claim(
        self, request: CacheRequest, claim: Claim, steps: Steps[tuple[bool, list[Any]]], flight: InFlightLoad
    ) -> Steps[None]:
        """Run ``steps``, which remove the claim and read the tags. If both were intact, verify the load."""
        sent_at = self.flights.tick()
        was_held, versions = yield from steps
        has_loaded = claim.tag_versions is not None
        if was_held and has_loaded and request.tags.encode_versions(versions) == claim.tag_versions:
            flight.mark_verified(sent_at, request.tags)

    def _release_load_lock(
        self, request: CacheRequest, claim: Claim, message: bytes, flight: InFlightLoad
    ) -> Steps[None]:
        """Release the load lock and notify the waiters."""
        if flight.is_private or flight.has_other_tables:
            # If the value can never be stored, let the waiters load concurrently instead of in sequence.
            message = NO_RESULT_MESSAGE if request.source is None else UNSHAREABLE_ERROR_MESSAGE
        try:
            steps = self.load_locks.release(claim, message, request.tags.read_commands)
            yield from self._end_claim(request, claim, steps, flight)
        except ClusterError as exc:
            log.warning(
                "failed to release the load lock of %s; other callers may wait a few seconds: %s",
                describe_key(claim.key),
                exc,
            )
