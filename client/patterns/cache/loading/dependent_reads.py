"""The read path of values with ``depends``, which also checks their rows' tags and the follower's lease."""

import shlex
from typing import Final

import attrs

from pycluster.client.errors import ClusterError
from pycluster.client.patterns.cache.keys.passed_connections import are_unfollowed
from pycluster.client.patterns.cache.loading.lookup import (
    FLAGS_WITH_MORE_READS,
    CacheRequest,
    KeyRead,
    Lookup,
    ReadResult,
)
from pycluster.client.patterns.cache.tags import Tags
from pycluster.client.patterns.freshness import schemas
from pycluster.client.patterns.freshness.checks import (
    are_current,
    is_in_transaction,
    plan_checks,
    plan_key_checks,
)
from pycluster.client.patterns.freshness.coverage import requires_schemas
from pycluster.client.patterns.freshness.listing import EMPTY_LISTING, decode_listing, listing_in
from pycluster.client.patterns.freshness.tracker import TransactionState
from pycluster.client.patterns.steps.steps import SendAll, Steps
from pycluster.client.patterns.values.envelope import HEADER_BYTES, parse_if_tagged, stored_tags

LISTINGS_MAX: Final = 10_000
"""How many keys' automatic dependencies a cache remembers. A hit of another key takes two round trips."""
REMEMBERED_LISTING_BYTES_MAX: Final = 1_024
_SNAPSHOT: Final = TransactionState.SNAPSHOT  # an enum's attributes are slow to look up


def plan_first_read(request: CacheRequest, started_at: int) -> KeyRead | None:
    """Return a read with the checks of an earlier call, or None if :func:`prepare` must precede it."""
    checked, passed = request.checked, request.passed_databases
    if (
        checked is None
        or checked.is_superseded
        or is_in_transaction(request.databases, _SNAPSHOT)
        or not are_current(checked.tags.checks)
        or (passed and are_unfollowed(passed, request.databases))
        or (request.source is not None and request.source._tracker.may_use_other_database())
    ):
        return None
    return KeyRead(checked, None, ("GET", checked.key), started_at)


def prepare(cache: Lookup, request: CacheRequest) -> Steps[CacheRequest | None]:
    """Return the request with the checks of its dependencies, or None if the call must bypass the cache."""
    if is_in_transaction(request.databases, _SNAPSHOT):
        return None
    checked, passed = request.checked, request.passed_databases
    if checked is None or checked.is_superseded or not are_current(checked.tags.checks):
        checked = yield from _with_checks(cache, request)
    return None if passed and are_unfollowed(passed, request.databases) else checked


def read(cache: Lookup, request: CacheRequest, first: KeyRead | None) -> Steps[ReadResult | None]:
    """Like :meth:`Lookup.read_plain`. Also return None if the dependencies cannot be checked.

    The read takes no load lock, because the same round trip may show that the cache must be bypassed.
    """
    if not request.tags.checks and not request.tags.listing:
        return None
    must_check = first is None and cache.has_outage
    if must_check and not (yield from cache.is_available(request.key, request.tags.read_commands)):
        return None
    try:
        return (yield from _read(cache, request, first, may_wait=True))
    except ClusterError as exc:
        cache.handle_read_error(exc, request.key)
        return None


def remember_listing(cache: Lookup, request: CacheRequest, listing: bytes) -> None:
    """Let later calls read a value and its automatic dependencies in one round trip."""
    if listing == request.tags.listing:
        return
    request.is_superseded = True
    if len(cache.listings) >= LISTINGS_MAX:
        cache.listings.clear()
    if len(listing) <= REMEMBERED_LISTING_BYTES_MAX:
        cache.listings[request.key] = listing


def _read(
    cache: Lookup, request: CacheRequest, first: KeyRead | None, may_wait: bool
) -> Steps[ReadResult | None]:
    tags = request.tags
    if first is None:
        command = KeyRead(request, None, ("GET", request.key), 0).command()
        raw, *versions = yield SendAll([command, *tags.read_commands])
    else:
        raw, *versions = first.raw, *first.versions
    if isinstance(raw, Exception):
        raise raw
    tag_versions = tags.encode_versions(versions)
    if tags.listing and raw and not (tag_versions and raw.startswith(tag_versions, HEADER_BYTES)):
        listing = listing_in(stored_tags(raw))
        if listing and listing != tags.listing:
            remember_listing(cache, request, listing)
            request = _with_listing(request, tags, listing)
            if not (tags := request.tags).checks:
                return ReadResult(raw)
            versions = yield SendAll(tags.read_commands)
            tag_versions = tags.encode_versions(versions)
    if tag_versions is None and (stale := tags.stale_leases(versions)):
        for check, lease in stale:
            if not (may_wait and (yield from check.catch_up(lease))):
                return None
        return (yield from _read(cache, request, None, may_wait=False))
    entry = None if raw is None else parse_if_tagged(raw, tag_versions)
    if entry is not None and not entry.flags & FLAGS_WITH_MORE_READS:
        return ReadResult(raw, entry)
    return (yield from cache.parse_stored_value(request, raw, tag_versions))


def _with_checks(cache: Lookup, request: CacheRequest) -> Steps[CacheRequest]:
    """Return the request with the checks of its dependencies, or unchanged if they cannot be checked."""
    for tracker in request.databases:
        if not tracker.is_poll_due():
            continue
        if not (yield from cache.is_available(tracker.keys.subscription)):
            return request
        try:
            yield from tracker.poll()
        except ClusterError as exc:
            cache.handle_read_error(exc, tracker.keys.subscription)
            return request
    tags = request.tags
    if not request.schema and any(map(requires_schemas, request.databases)):
        # Accept only values whose loads were checked for a tenant's relations in the same way.
        tags = tags.with_marks("no schema")
    if request.source is not None:
        last = request.checked
        is_known = last is not None and not last.is_superseded
        listing = last.tags.listing if last and is_known else cache.listings.get(request.key, EMPTY_LISTING)
        listed = _with_listing(request, tags, listing)
        request.checked = listed if listed.tags.checks else None
        return listed
    if any(map(schemas.is_ambiguous, request.dependencies)):
        return (yield from _with_resolved_checks(cache, request, tags))
    last = request.checked
    checks = plan_checks(request.dependencies, () if last is None else last.tags.checks)
    if not checks:
        return request
    request.checked = checked = CacheRequest(
        request.key,
        Tags(tags.prefix, tags.names, tags.variant, checks),
        request.policy,
        request.results,
        dependencies=request.dependencies,
        databases=request.databases,
        command=None if last is None else last.command,
        key_arguments=request.key_arguments,
        schema=request.schema,
        loader_name=request.loader_name,
        counts=request.counts,
    )
    return checked


def _with_listing(request: CacheRequest, tags: Tags, listing: bytes) -> CacheRequest:
    """Return the request with the checks of a listing. Without a follower, the copy has no listing."""
    (tracker,) = request.databases
    if (subscription := tracker.subscription) is None:
        name = shlex.quote(tracker.keys.name)
        tracker.warn_once(
            "bypassing the cache, because no follower has this name; use a name that `pycluster status` "
            f"lists, or run `pycluster follow DSN --name {name} --schema public`"
        )
        checks, listing = tags.checks[:0], b""
    else:
        checks = plan_key_checks(tracker, subscription, decode_listing(subscription, listing))
    return CacheRequest(
        request.key,
        Tags(tags.prefix, tags.names, tags.variant, checks, listing),
        request.policy,
        request.results,
        databases=request.databases,
        source=request.source,
        key_arguments=request.key_arguments,
        schema=request.schema,
        loader_name=request.loader_name,
        counts=request.counts,
    )


def _with_resolved_checks(cache: Lookup, request: CacheRequest, tags: Tags) -> Steps[CacheRequest]:
    """Like :func:`_with_checks`, for the tables that the value's last loader has read."""
    request.checked = None
    if not (yield from cache.is_available(request.key)):
        return request
    try:
        resolution = yield from schemas.read_resolution(request.key)
    except ClusterError as exc:
        cache.handle_read_error(exc, request.key)
        return request
    is_unknown = not resolution and any(map(schemas.has_no_default, request.dependencies))
    checks = () if is_unknown else plan_checks(list(schemas.resolve(request.dependencies, resolution)))
    return attrs.evolve(request, tags=attrs.evolve(tags, checks=checks), resolution=resolution)
