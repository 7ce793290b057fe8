"""Caches, locks, rate limiters and other common patterns. Each class can be used on its own."""

from typing import TYPE_CHECKING, Any, Final

from pycluster.client.lazy_exports import load_export

if TYPE_CHECKING:
    from pycluster.client.patterns.cache.async_cache import AsyncCache, AsyncCached
    from pycluster.client.patterns.cache.async_guard import AsyncPenetrationGuard
    from pycluster.client.patterns.cache.cache import Cache, Cached
    from pycluster.client.patterns.cache.guard import PenetrationGuard
    from pycluster.client.patterns.database.database import Database
    from pycluster.client.patterns.errors import (
        JournalFullError,
        LoadFailedError,
        LoadTimeoutError,
        LockError,
        LockLostError,
        LockTimeoutError,
        PatternError,
        PendingChangeError,
        RateLimitedError,
        SerializationError,
        StaleCacheError,
        StaleRingWarning,
        UnpicklableError,
        UnreadableValueError,
        WriteBehindError,
    )
    from pycluster.client.patterns.freshness.rows import Rows
    from pycluster.client.patterns.limits.algorithms import Permit
    from pycluster.client.patterns.limits.async_limits import AsyncSlidingWindow, AsyncTokenBucket
    from pycluster.client.patterns.limits.limits import SlidingWindow, TokenBucket
    from pycluster.client.patterns.locks.lock import AsyncLock, Lock
    from pycluster.client.patterns.locks.locking import Held
    from pycluster.client.patterns.near.async_near_cache import AsyncNearCache
    from pycluster.client.patterns.near.near_cache import NearCache
    from pycluster.client.patterns.semantic.async_semantic_cache import AsyncSemanticCache
    from pycluster.client.patterns.semantic.entries import SemanticHit
    from pycluster.client.patterns.semantic.semantic_cache import SemanticCache
    from pycluster.client.patterns.spreading.async_spread_keys import AsyncSpreadKeys
    from pycluster.client.patterns.spreading.ring import Ring
    from pycluster.client.patterns.spreading.ring_client import RingClient
    from pycluster.client.patterns.spreading.spread_keys import SpreadKeys
    from pycluster.client.patterns.steps.dropped import dropped_invalidations
    from pycluster.client.patterns.values.serializers import JSON, MSGPACK, PICKLE, Serializer
    from pycluster.client.patterns.writing.async_changes import AsyncChanges
    from pycluster.client.patterns.writing.async_write_through import AsyncWriteThrough
    from pycluster.client.patterns.writing.changes import Changes
    from pycluster.client.patterns.writing.journal import Change
    from pycluster.client.patterns.writing.write_behind import AsyncWriteBehind, WriteBehind
    from pycluster.client.patterns.writing.write_through import WriteThrough

__all__ = [
    "JSON",
    "MSGPACK",
    "PICKLE",
    "AsyncCache",
    "AsyncCached",
    "AsyncChanges",
    "AsyncLock",
    "AsyncNearCache",
    "AsyncPenetrationGuard",
    "AsyncSemanticCache",
    "AsyncSlidingWindow",
    "AsyncSpreadKeys",
    "AsyncTokenBucket",
    "AsyncWriteBehind",
    "AsyncWriteThrough",
    "Cache",
    "Cached",
    "Change",
    "Changes",
    "Database",
    "Held",
    "JournalFullError",
    "LoadFailedError",
    "LoadTimeoutError",
    "Lock",
    "LockError",
    "LockLostError",
    "LockTimeoutError",
    "NearCache",
    "PatternError",
    "PendingChangeError",
    "PenetrationGuard",
    "Permit",
    "RateLimitedError",
    "Ring",
    "RingClient",
    "Rows",
    "SemanticCache",
    "SemanticHit",
    "SerializationError",
    "Serializer",
    "SlidingWindow",
    "SpreadKeys",
    "StaleCacheError",
    "StaleRingWarning",
    "TokenBucket",
    "UnpicklableError",
    "UnreadableValueError",
    "WriteBehind",
    "WriteBehindError",
    "WriteThrough",
    "dropped_invalidations",
]

_MODULE_BY_NAME: Final = {
    **dict.fromkeys(__all__, "errors"),
    "AsyncCache": "cache.async_cache",
    "AsyncCached": "cache.async_cache",
    "AsyncPenetrationGuard": "cache.async_guard",
    "Cache": "cache.cache",
    "Cached": "cache.cache",
    "PenetrationGuard": "cache.guard",
    "Database": "database.database",
    "Rows": "freshness.rows",
    "Permit": "limits.algorithms",
    "AsyncSlidingWindow": "limits.async_limits",
    "AsyncTokenBucket": "limits.async_limits",
    "SlidingWindow": "limits.limits",
    "TokenBucket": "limits.limits",
    "AsyncLock": "locks.lock",
    "Lock": "locks.lock",
    "Held": "locks.locking",
    "AsyncNearCache": "near.async_near_cache",
    "NearCache": "near.near_cache",
    "AsyncSemanticCache": "semantic.async_semantic_cache",
    "SemanticHit": "semantic.entries",
    "SemanticCache": "semantic.semantic_cache",
    "AsyncSpreadKeys": "spreading.async_spread_keys",
    "Ring": "spreading.ring",
    "RingClient": "spreading.ring_client",
    "SpreadKeys": "spreading.spread_keys",
    "dropped_invalidations": "steps.dropped",
    "JSON": "values.serializers",
    "MSGPACK": "values.serializers",
    "PICKLE": "values.serializers",
    "Serializer": "values.serializers",
    "AsyncChanges": "writing.async_changes",
    "AsyncWriteThrough": "writing.async_write_through",
    "Changes": "writing.changes",
    "Change": "writing.journal",
    "AsyncWriteBehind": "writing.write_behind",
    "WriteBehind": "writing.write_behind",
    "WriteThrough": "writing.write_through",
}
"""The submodule that defines each exported name. It is imported on first use."""


def __getattr__(name: str) -> Any:
    return load_export(globals(), name, _MODULE_BY_NAME)


def __dir__() -> list[str]:
    return sorted({*globals(), *__all__})
