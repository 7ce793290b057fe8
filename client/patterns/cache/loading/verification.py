"""Measures staleness: runs the loader on a share of the hits, and compares its result with the cached value.

A hit counts as stale only under two conditions. The loader must return the same result twice. The cached
value must also remain valid after the follower has applied every commit that the loader may have read.
"""

import contextlib
import logging
from collections.abc import Callable, Mapping
from typing import Any, Final

import attrs

from pycluster.client.errors import ClusterError
from pycluster.client.events import StaleHit
from pycluster.client.key_names import describe_key
from pycluster.client.patterns.cache.loading.holders import (
    can_abort_transaction,
    may_hold_connection,
    running_loader,
)
from pycluster.client.patterns.cache.loading.lookup import CacheRequest, ReadResult, Result
from pycluster.client.patterns.cache.loading.read_through import ReadThrough
from pycluster.client.patterns.cache.settings import validate_share
from pycluster.client.patterns.errors import LoadTimeoutError
from pycluster.client.patterns.freshness.checks import is_in_transaction, loading
from pycluster.client.patterns.freshness.loads import Load, enclosing_loads
from pycluster.client.patterns.freshness.tracker import Barrier, Feature, TransactionState
from pycluster.client.patterns.steps.jitter import random_fraction
from pycluster.client.patterns.steps.steps import CallLoader, Steps
from pycluster.client.patterns.values.compare_and_set import Swap
from pycluster.client.patterns.values.comparison import has_same_content
from pycluster.client.patterns.values.envelope import FLAG_ERROR, FLAG_UNWRITTEN, Entry
from pycluster.runtime import clock

log = logging.getLogger(__name__)

WARNING_INTERVAL_MS: Final = 60_000
WARNINGS_MAX: Final = 1_000
_ABSENT: Final = object()


@attrs.frozen(eq=False)
class Hit:
    """A request, the bytes under its key, and the valid entry that they hold."""

    request: CacheRequest
    raw: bytes
    entry: Entry


type Results = dict[Any, Result]
"""A loader's result for each identifier."""


class _VerifyingLoad(Load):
    """A run of a loader whose result is compared, but not stored."""


class _InconclusiveError(Exception):
    """A hit cannot be verified. The message gives the reason."""


class HitVerifier:
    """Verifies the hits of one cache. It raises only errors that may have aborted the caller's transaction.

    Args:
        read_through: The cache's read-through steps.
        share: The share of the hits to verify.
        on_stale: Receives an event for each stale hit.
        delete_later: Receives the key of a stale value whose deletion has failed, and the error.
    """

    def __init__(
        self,
        read_through: ReadThrough,
        share: float,
        on_stale: Callable[[StaleHit], None],
        delete_later: Callable[[str, Exception], None],
    ) -> None:
        self._cache, self._share, self._on_stale = read_through, validate_share(share), on_stale
        self._delete_later = delete_later
        self._warned_ms: dict[str, int] = {}

    def is_sampled(self) -> bool:
        """Return whether to verify the hits of a call that starts now."""
        # Skip verification inside a regular load, which would record the statements as its own.
        return random_fraction() < self._share and all(
            type(one) is _VerifyingLoad for one in enclosing_loads()
        )

    def verify(self, request: CacheRequest, seen: ReadResult) -> Steps[Result | None]:
        """Verify one hit. Return the loader's result if it differs from the cached one."""

        def load() -> Steps[Results]:
            try:
                return {request.key: Result((yield CallLoader(request.key, request.policy.cancel_after_ms)))}
            except request.policy.absent_errors as exc:
                return {request.key: Result(error=exc)}

        hits = verifiable_hits({request.key: request}, {request.key: seen})
        return (yield from self.verify_many(hits, load)).get(request.key)

    def verify_many(self, hits: Mapping[Any, Hit], load: Callable[[], Steps[Results]]) -> Steps[Results]:
        """Verify hits that ``load`` loads together. Return its results that differ from the cached ones."""
        if not hits:
            return {}
        first = next(iter(hits.values())).request
        differing: Results = {}
        may_be_in_transaction = may_hold_connection(ignores_autocommit=True)
        is_in_loader = False

        def run_loader() -> Steps[Results]:
            nonlocal is_in_loader
            is_in_loader = True
            results = yield from load()
            is_in_loader = False
            return results

        try:
            results = yield from self._load(first, run_loader)
            loaded = {name: self._content(hit, results[name]) for name, hit in hits.items()}
            differing = {
                name: results[name]
                for name, hit in hits.items()
                if not has_same_content(self._stored_content(hit.entry, hit.request), loaded[name])
            }
            stale = yield from self._find_stale({name: hits[name] for name in differing}, loaded, run_loader)
        except Exception as exc:  # a loader, a serializer or a comparison can raise any exception
            self._cache.count(first, "unverified", len(hits))
            is_from_cache = isinstance(exc, ClusterError) and not isinstance(exc, LoadTimeoutError)
            # A loader can replace a driver's error with its own exception. Pickle can run a lazy query.
            if may_be_in_transaction and not is_from_cache and (is_in_loader or can_abort_transaction(exc)):
                raise  # PostgreSQL would silently turn the caller's COMMIT into a rollback
            self._warn(first, str(exc) if isinstance(exc, _InconclusiveError) else f"of {exc!r}")
            return differing
        self._cache.count(first, "verified", len(hits))
        self._cache.count(first, "stale", len(stale))
        for hit in stale:
            yield from self._delete_and_report(hit)
        return differing

    def _load(self, request: CacheRequest, load: Callable[[], Steps[Results]]) -> Steps[Results]:
        """Run the loader. Raises _InconclusiveError if it may not have read the latest committed state."""
        if request.source is not None:
            request.source._install_hooks()
        for tracker in request.databases:
            tracker.install_hooks(Feature.LOADS)
        running = _VerifyingLoad(name=request.loader_name)
        with running_loader(), contextlib.ExitStack() as stack:
            if request.databases:
                stack.enter_context(running)
                stack.enter_context(loading())
            results = yield from load()
        running.check_sources([(one, one.subscription) for one in request.databases if one.subscription])
        if running.problem:
            raise _InconclusiveError(running.problem)
        if is_in_transaction(request.databases, TransactionState.SNAPSHOT):
            raise _InconclusiveError("its loader has left a transaction that is not READ COMMITTED open")
        return results

    def _content(self, hit: Hit, result: Result) -> Any:
        """Return a loader's result as a hit would return it."""
        if result.error is not None:
            return _ABSENT
        encoded, _ = self._cache.encode(hit.request, result.value, clock.monotonic_us(), b"")
        return self._stored_content(encoded, hit.request)

    def _stored_content(self, entry: Entry, request: CacheRequest) -> Any:
        return _ABSENT if entry.flags & FLAG_ERROR else self._cache.decode_value(entry, request)

    def _find_stale(
        self, differing: Mapping[Any, Hit], loaded: Mapping[Any, Any], load: Callable[[], Steps[Results]]
    ) -> Steps[list[Hit]]:
        """Return the hits whose difference no invalidation explains. Raises _InconclusiveError."""
        if not differing:
            return []
        first = next(iter(differing.values())).request
        repeated, barrier = (yield from self._load(first, load)), Barrier()
        for tracker in first.databases:
            if not (yield from tracker.wait_for(barrier, None, tracker.max_lag_ms)):
                raise _InconclusiveError("the follower is down or lags; see `pycluster status`")
        stale = []
        for name, hit in differing.items():
            if (seen := (yield from self._cache.try_read(hit.request))) is None:
                raise _InconclusiveError("the cache is unavailable")
            if seen.entry is None or seen.raw != hit.raw:
                continue
            if not has_same_content(loaded[name], self._content(hit, repeated[name])):
                raise _InconclusiveError("two runs of its loader have returned different values")
            stale.append(hit)
        return stale

    def _delete_and_report(self, hit: Hit) -> Steps[None]:
        key, function = hit.request.key, hit.request.loader_name
        log.warning(
            "stale hit: %s returns another value than the one cached under %s, and nothing has invalidated "
            "it; check the loader for inputs that its key, `tags` and `depends` omit",
            function,
            describe_key(key),
        )
        try:
            yield from self._cache.load_locks.cas.swap_many([Swap(key, hit.raw)])
        except ClusterError as exc:
            self._delete_later(key, exc)
        try:
            self._on_stale(StaleHit(function, key))
        except Exception:
            log.exception("the on_event callback failed for the stale hit of %s", describe_key(key))

    def _warn(self, request: CacheRequest, reason: str) -> None:
        """Log why a function's hit is not verified, at most once a minute."""
        name, now_ms = request.loader_name, self._cache.monotonic_ms()
        if (last_ms := self._warned_ms.get(name)) is None or now_ms - last_ms >= WARNING_INTERVAL_MS:
            if len(self._warned_ms) >= WARNINGS_MAX:
                self._warned_ms.clear()
            self._warned_ms[name] = now_ms
            log.warning(
                "cannot verify the hit of %s for %s, because %s", describe_key(request.key), name, reason
            )


def verifiable_hits(requests: Mapping[Any, CacheRequest], seen: Mapping[Any, ReadResult]) -> dict[Any, Hit]:
    """Return the hits among ``seen``, without write-behind values that the loader's database may lack."""
    return {
        name: Hit(requests[name], one.raw, one.entry)
        for name, one in seen.items()
        if one.raw and one.entry is not None and not one.entry.flags & FLAG_UNWRITTEN
    }
