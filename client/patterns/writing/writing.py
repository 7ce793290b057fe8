"""The steps of write-through. The writer holds a load lock, which stops readers from caching older values."""

from __future__ import annotations

import logging
from collections.abc import Iterable
from typing import Any, Final

from pycluster.client.errors import ClusterError
from pycluster.client.patterns.cache.load_locks import waking
from pycluster.client.patterns.cache.store import Store
from pycluster.client.patterns.cache.tags import Tags
from pycluster.client.patterns.errors import StaleCacheError
from pycluster.client.patterns.steps.compare import Comparing
from pycluster.client.patterns.steps.steps import Ask, AskAll, Load, Renewal, Steps, write
from pycluster.client.patterns.values.envelope import LoadLock
from pycluster.runtime import clock

log = logging.getLogger(__name__)

_WRITER: Final = b"w"
"""Token prefix of a writer's load lock, which distinguishes it from a reader's."""


def write_through(
    store: Store,
    comparing: Comparing,
    key: str,
    value: Any,
    names: Iterable[str],
    *,
    ttl_ms: int,
    timeout_ms: int,
) -> Steps[None]:
    """Save a value by calling the loader, then store it in the cache."""
    full_key = store.prefix + key
    tags = Tags.of(store.prefix, names)
    store.values.codec.dumps(value)  # fail before saving if the value cannot be cached
    load_lock, alone, listed = LoadLock(_WRITER + clock.new_token().encode()), False, b""
    try:
        try:
            listed = yield from tags.ensured(ttl_ms)
            before = yield Ask(
                write("SET", full_key, load_lock.raw, "PX", timeout_ms, "GET", repeatable=True)
            )
            # With two concurrent writers, neither can know whose value was saved last.
            alone = before is None or not before.startswith(LoadLock(_WRITER).raw)
        except ClusterError as exc:
            log.warning("saving %s without caching it: %s", full_key, exc)
        store.flights.forget(full_key)

        def renew() -> Steps[bool]:
            return comparing.replace(full_key, load_lock.raw, load_lock.raw, timeout_ms)

        yield Load(full_key, None, Renewal(renew, max(1, timeout_ms // 3)) if alone else None)
        stored = alone and (yield from _store(store, comparing, full_key, value, ttl_ms, listed, load_lock))
    except GeneratorExit:
        raise
    except BaseException:
        try:
            yield from _leave_empty(full_key, load_lock)
        except StaleCacheError as exc:
            log.warning("%s", exc)
        raise
    if not stored:
        yield from _leave_empty(full_key, load_lock)


def _store(
    store: Store,
    comparing: Comparing,
    full_key: str,
    value: Any,
    ttl_ms: int,
    listed: bytes,
    load_lock: LoadLock,
) -> Steps[bool]:
    """Replace the load lock with the value. Return False if the lock is gone or the cluster is
    unavailable.
    """
    sealed = store.values.sealed(full_key, value, fresh_until_ms=clock.unix_ms() + ttl_ms, tags=listed)
    try:
        yield from store.values.store_parts(sealed, ttl_ms)
        others = waking(full_key, load_lock)
        reply, *_ = yield from comparing.replace_and(full_key, load_lock.raw, sealed.head, ttl_ms, others)
    except ClusterError as exc:
        log.warning("saved %s but failed to cache it: %s", full_key, exc)
        return False
    return bool(reply)


def _leave_empty(full_key: str, load_lock: LoadLock) -> Steps[None]:
    """Delete the key so that the next reader reloads it, as the saved value is unknown. Raises
    StaleCacheError.
    """
    commands = [write("UNLINK", full_key, repeatable=True), *waking(full_key, load_lock)]
    try:
        reply = (yield AskAll(commands, closing=True))[0]
        if isinstance(reply, Exception):
            raise reply
    except ClusterError as exc:
        raise StaleCacheError([full_key], exc) from exc
