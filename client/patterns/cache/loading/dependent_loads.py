"""The load path of values with ``depends``, which records or verifies what the loader reads."""

import contextlib
from collections.abc import Callable, Sequence
from typing import Any

from pycluster.client.errors import ClusterError
from pycluster.client.patterns.cache.loading.dependent_reads import remember_listing
from pycluster.client.patterns.cache.loading.lookup import CacheRequest, Lookup, Result
from pycluster.client.patterns.cache.loading.single_flight import InFlightLoad
from pycluster.client.patterns.cache.tags import TAG_LIST_BYTES_MAX
from pycluster.client.patterns.drivers.runners import Runner
from pycluster.client.patterns.freshness import schemas
from pycluster.client.patterns.freshness.checks import is_in_load, is_in_transaction, loading
from pycluster.client.patterns.freshness.coverage import check_inner_schema
from pycluster.client.patterns.freshness.dates import check_call_dates
from pycluster.client.patterns.freshness.listing import listing_in
from pycluster.client.patterns.freshness.loads import Load, running_loads
from pycluster.client.patterns.freshness.recording import Recording, check_inner_call
from pycluster.client.patterns.freshness.rows import Dependency, DependencySource
from pycluster.client.patterns.freshness.tracker import Feature, TransactionState
from pycluster.client.patterns.steps.steps import CallLoader, Steps
from pycluster.client.patterns.values.envelope import FINGERPRINT_LINE_BYTES, Entry, replace_tags


def check_enclosing_loads(request: CacheRequest) -> None:
    """Reject the caller's loads that cannot be stored if they use the result of this request."""
    check_inner_call(request.databases)
    if request.databases:
        check_call_dates(request.key, request.key_arguments)
        for load in running_loads.get():
            check_inner_schema(load, request.databases, request.schema)


def record(
    cache: Lookup,
    request: CacheRequest,
    load: Steps[tuple[Result, Entry | None, int]],
    flight: InFlightLoad,
    tags: bytes,
    new_runner: Callable[[], Runner] | None,
) -> Steps[tuple[Result, Entry | None, int]]:
    """Run ``load``, which loads and encodes a value, and add the automatic dependencies to its ``tags``.

    ``new_runner`` is None if the value will not be stored. A result with unknown inputs may depend on the
    caller's session, so it is not shared either.
    """
    assert request.source is not None
    tracker, policy, found = request.source._tracker, request.policy, None
    try:
        if new_runner is None or (subscription := tracker.subscription) is None:
            return (yield from load)
        library_count = request.source._install_hooks()
        ttl_ms, name = policy.ttl_ms + policy.stale_ms, request.loader_name
        # The encoding belongs to the load, because it can evaluate a lazy query.
        with Recording(tracker, subscription, ttl_ms, name, request.key, new_runner()) as recording:
            _declare(recording, request)
            result, entry, fresh_ms = yield from load
        if entry is None or flight.is_private:
            return result, entry, fresh_ms
        # The statements of a driver that the loader has imported were not seen.
        recording.is_outdated |= request.source._install_hooks() != library_count
        try:
            found = yield from recording.finish(TAG_LIST_BYTES_MAX - FINGERPRINT_LINE_BYTES - len(tags))
        except ClusterError as exc:
            cache.handle_cluster_error(exc, request.key)
        if found is not None:
            tracker.is_confirmed = True
            remember_listing(cache, request, listing_in(found))
            return result, replace_tags(entry, tags + found), fresh_ms
        if recording.problem:
            recording.warn(tracker)
        return result, entry, fresh_ms
    finally:
        flight.is_private = found is None


def call_loader(cache: Lookup, request: CacheRequest, step: CallLoader, flight: InFlightLoad) -> Steps[Any]:
    """Call the loader, and record in ``flight`` who may share its outcome."""
    renewal = step.renewal  # None if the value will not be stored
    next(iter(request.databases)).install_hooks(Feature.LOADS)
    # Inner calls wait for the follower only if the value ends up in the cache, here or in an outer load.
    flight.has_stale_inputs = renewal is None and not is_in_load()
    # A call may have no checks only because its table names are not resolved yet.
    resolves = renewal is not None or not request.tags.checks
    known = [one for one in request.dependencies if resolves and one.tracker.subscription is not None]
    names = (one.selection.table for one in known)
    load = Load(names, request.loader_name, known if renewal else (), request.key)
    _declare(load, request)
    flight.is_private = True  # it stays private if a check raises
    try:
        with load, contextlib.nullcontext() if flight.has_stale_inputs else loading():
            value = yield step
    except request.policy.absent_errors:
        yield from _verify_tables(cache, request, known, load, flight)
        raise
    else:
        yield from _verify_tables(cache, request, known, load, flight)
        return value
    finally:
        # The outcome may be from an older state, or include writes that are rolled back later.
        load.check_sources([(one.tracker, one.subscription) for one in request.tags.checks])
        if not load.problem:
            flight.is_private = is_in_transaction(request.databases, TransactionState.WRITING)
        elif renewal is not None:
            load.warn(next(iter(request.databases)))


def confirm_database(source: DependencySource, name: str, steps: Steps[Any]) -> Steps[Any]:
    """Run an uncached load, and let later calls use the cache if it has read the followed database."""
    tracker, load = source._tracker, Load(name=name)
    source._install_hooks()
    try:
        with load:
            return (yield from steps)
    finally:
        if (subscription := tracker.subscription) is not None and load.databases:
            if problem := load.database_problem([(tracker, subscription)]):
                tracker.warn_once(f"not caching the result of {load.name}, because {problem}")
            else:
                tracker.is_confirmed = True


def _declare(load: Load, request: CacheRequest) -> None:
    load.arguments, load.schema = request.key_arguments, request.schema
    load.has_fixed_dates = request.policy.fixed_dates


def _verify_tables(
    cache: Lookup, request: CacheRequest, dependencies: Sequence[Dependency], load: Load, flight: InFlightLoad
) -> Steps[None]:
    """Compare the loader's servers and tables with the checked ones. Store the tables for later calls."""
    flight.has_other_tables = not schemas.verify(dependencies, request.resolution, load)
    try:
        for tracker in {one.tracker for one in request.tags.checks}:
            yield from tracker.poll_unless_followed(load.primaries)
    except ClusterError as exc:
        cache.handle_cluster_error(exc, request.key)
    found = {name: sorted(tables) for name, tables in load.tables.items() if tables}
    if found and any(map(schemas.is_ambiguous, dependencies)) and not cache.has_outage:
        try:
            yield from schemas.write_resolution(request.key, found, request.policy.ttl_ms)
        except ClusterError as exc:
            cache.handle_cluster_error(exc, request.key)
