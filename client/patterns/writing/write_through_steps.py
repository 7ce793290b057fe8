"""The steps of write-through. The writer holds a load lock, which stops readers from caching older values."""

import logging
from collections.abc import Callable, Iterable
from typing import Any, Final

from pycluster.client.errors import ClusterError
from pycluster.client.key_names import describe_key
from pycluster.client.patterns.cache import unwritten
from pycluster.client.patterns.cache.loading.load_locks import POLL_INTERVAL_MS, wakeup_commands
from pycluster.client.patterns.cache.store import Store
from pycluster.client.patterns.cache.tags import Tags
from pycluster.client.patterns.errors import PendingChangeError, StaleCacheError
from pycluster.client.patterns.steps.steps import CallLoader, Renewal, SendAll, Sleep, Steps
from pycluster.client.patterns.values.compare_and_set import CompareAndSet, Swap
from pycluster.client.patterns.values.envelope import LoadLock
from pycluster.runtime import clock

log = logging.getLogger(__name__)

_WRITER_TOKEN_PREFIX: Final = b"w"
"""Token prefix of a writer's load lock, which distinguishes it from a reader's."""


def write_through(
    store: Store,
    cas: CompareAndSet,
    key: str,
    value: Any,
    names: Iterable[str],
    delete_later: Callable[[str, Exception], None],
    *,
    ttl_ms: int,
    timeout_ms: int,
) -> Steps[None]:
    """Save a value by calling the loader, then store it in the cache.

    If both the save and the deletion of the key fail, ``delete_later`` receives the full key and the error.
    """
    full_key = store.prefix + key
    tags = Tags.of(store.prefix, names)
    store.values.codec.dumps(value)  # fail before saving if the value cannot be cached
    load_lock, is_sole_writer, tag_versions = (
        LoadLock(_WRITER_TOKEN_PREFIX + clock.new_token().encode()),
        False,
        b"",
    )
    is_locked = False
    try:
        try:
            tag_versions = yield from tags.ensure_versions(ttl_ms)
            previous = yield from _lock(full_key, load_lock, timeout_ms)
            is_locked = True
            # With two concurrent writers, neither can know whose value was saved last.
            is_sole_writer = not previous.startswith(LoadLock(_WRITER_TOKEN_PREFIX).raw)
        except PendingChangeError:
            raise
        except ClusterError as exc:
            log.warning("saving %s without caching it: %s", describe_key(full_key), exc)
        store.flights.forget(full_key)

        def renew() -> Steps[bool]:
            return cas.replace(full_key, load_lock.raw, load_lock.raw, timeout_ms)

        yield CallLoader(full_key, None, Renewal(renew, max(1, timeout_ms // 3)) if is_sole_writer else None)
        stored = is_sole_writer and (
            yield from _store(store, cas, full_key, value, ttl_ms, tag_versions, load_lock)
        )
    except GeneratorExit:
        raise
    except BaseException as error:
        if isinstance(error, PendingChangeError) and error.key == full_key:
            raise
        try:
            yield from _invalidate(full_key, load_lock)
        except StaleCacheError as exc:
            delete_later(full_key, exc)
        raise
    if not stored:
        yield from _invalidate(full_key, load_lock)
    if not is_locked:
        yield from _check_not_overwritten(full_key)


def _lock(full_key: str, load_lock: LoadLock, timeout_ms: int) -> Steps[bytes]:
    """Store the load lock, and return the first bytes of the replaced string. Raises PendingChangeError.

    A pending write-behind change must be written first, or it would overwrite the saved value.
    """
    until_ms = clock.monotonic_ms() + timeout_ms
    while True:
        if not (yield from unwritten.has_pending_change(full_key)):
            previous = yield from unwritten.replace(full_key, load_lock.raw, timeout_ms)
            if previous is not None:
                return previous
        if clock.monotonic_ms() >= until_ms:
            raise PendingChangeError(full_key)
        yield Sleep(POLL_INTERVAL_MS)


def _check_not_overwritten(full_key: str) -> Steps[None]:
    """After a save without the lock, raise StaleCacheError if a write-behind change may be pending."""
    try:
        if (yield from unwritten.has_pending_change(full_key)):
            raise PendingChangeError(full_key)
    except ClusterError as exc:
        raise StaleCacheError([full_key], exc) from exc


def _store(
    store: Store,
    cas: CompareAndSet,
    full_key: str,
    value: Any,
    ttl_ms: int,
    tag_versions: bytes,
    load_lock: LoadLock,
) -> Steps[bool]:
    """Replace the load lock with the value. Return False if the lock is gone or the cluster is
    unavailable.
    """
    encoded = store.values.encode(value, fresh_until_ms=clock.unix_ms() + ttl_ms, tags=tag_versions)
    try:
        wakeups = wakeup_commands(full_key, load_lock)
        reply, *_ = yield from cas.execute([Swap(full_key, load_lock.raw, encoded.raw, ttl_ms)], wakeups)
    except ClusterError as exc:
        log.warning("saved %s but failed to cache it: %s", describe_key(full_key), exc)
        return False
    return bool(reply)


def _invalidate(full_key: str, load_lock: LoadLock) -> Steps[None]:
    """Delete the key so that the next reader reloads it, as the saved value is unknown. Raises
    StaleCacheError.
    """
    try:
        yield from unwritten.delete_values([full_key], cleanup=True)
        yield SendAll(wakeup_commands(full_key, load_lock), cleanup=True)
    except ClusterError as exc:
        raise StaleCacheError([full_key], exc) from exc
