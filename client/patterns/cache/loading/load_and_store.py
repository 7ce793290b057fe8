"""The cache's write path: calls the loader, and replaces the load lock with the loaded value."""

import logging
from collections.abc import Callable
from typing import Any

from pycluster.client.errors import ClusterError
from pycluster.client.key_names import describe_key
from pycluster.client.patterns.cache.loading import dependent_loads
from pycluster.client.patterns.cache.loading.failures import (
    NO_RESULT_MESSAGE,
    UNSHAREABLE_ERROR_MESSAGE,
    encode_absent_error,
    encode_failure,
)
from pycluster.client.patterns.cache.loading.holders import running_loader
from pycluster.client.patterns.cache.loading.load_locks import WAKEUP_BYTES_MAX, Claim, LoadLocks
from pycluster.client.patterns.cache.loading.lookup import CacheRequest, Lookup, Result
from pycluster.client.patterns.cache.loading.single_flight import (
    InFlightLoad,
    InFlightLoads,
    LoadOutcome,
)
from pycluster.client.patterns.cache.tags import Tags
from pycluster.client.patterns.drivers.runners import Runner
from pycluster.client.patterns.steps.steps import CallLoader, Steps
from pycluster.client.patterns.values.envelope import FLAG_ERROR, Entry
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
        load = self._load_and_encode(request, claim, flight, tags)
        if request.source is not None:
            new_runner = None if claim is None else self.new_runner
            load = dependent_loads.record(self, request, load, flight, tags, new_runner)
        result, entry, fresh_ms = yield from load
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
            step = CallLoader(request.key, policy.cancel_after_ms, renewal)
            with running_loader():
                if request.databases:
                    value = yield from dependent_loads.call_loader(self, request, step, flight)
                else:
                    value = yield step
            result, flags = Result(value), 0
        except policy.absent_errors as exc:
            result, flags = Result(error=exc), FLAG_ERROR
            if (value := encode_absent_error(exc, policy.absent_errors)) is None:
                return result, None, 0
        return result, *self.encode(request, value, started_us, tags, flags)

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
