"""Caches, locks, rate limiters and other common patterns. Each class can be used on its own."""

from pycluster.client.lazy_exports import guard_lazy_imports
lazy from pycluster.client.patterns.cache.async_cache import AsyncCache, AsyncCached
lazy from pycluster.client.patterns.cache.cache import Cache, Cached
lazy from pycluster.client.patterns.cache.guard.async_guard import AsyncPenetrationGuard
lazy from pycluster.client.patterns.cache.guard.guard import PenetrationGuard
lazy from pycluster.client.patterns.database.database import Database
lazy from pycluster.client.patterns.drivers.dropped import dropped_invalidations
lazy from pycluster.client.patterns.errors import (
    JournalFullError,
    LoadFailedError,
    LoadTimeoutError,
    LockError,
    LockLostError,
    LockTimeoutError,
    OutdatedResultError,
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
lazy from pycluster.client.patterns.freshness.rows import Rows
lazy from pycluster.client.patterns.limits.algorithms import Permit
lazy from pycluster.client.patterns.limits.async_limits import AsyncSlidingWindow, AsyncTokenBucket
lazy from pycluster.client.patterns.limits.limits import SlidingWindow, TokenBucket
lazy from pycluster.client.patterns.locks.lock import AsyncLock, Lock
lazy from pycluster.client.patterns.locks.locking import Held
lazy from pycluster.client.patterns.near.async_near_cache import AsyncNearCache
lazy from pycluster.client.patterns.near.near_cache import NearCache
lazy from pycluster.client.patterns.semantic.async_semantic_cache import AsyncSemanticCache
lazy from pycluster.client.patterns.semantic.entries import SemanticHit
lazy from pycluster.client.patterns.semantic.semantic_cache import SemanticCache
lazy from pycluster.client.patterns.spreading.async_spread_keys import AsyncSpreadKeys
lazy from pycluster.client.patterns.spreading.ring import Ring
lazy from pycluster.client.patterns.spreading.ring_client import RingClient
lazy from pycluster.client.patterns.spreading.spread_keys import SpreadKeys
lazy from pycluster.client.patterns.values.serializers import JSON, MSGPACK, PICKLE, Serializer
lazy from pycluster.client.patterns.writing.async_changes import AsyncChanges
lazy from pycluster.client.patterns.writing.async_write_through import AsyncWriteThrough
lazy from pycluster.client.patterns.writing.changes import Changes
lazy from pycluster.client.patterns.writing.journal import Change
lazy from pycluster.client.patterns.writing.write_behind import AsyncWriteBehind, WriteBehind
lazy from pycluster.client.patterns.writing.write_through import WriteThrough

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
    "OutdatedResultError",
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

__getattr__, __dir__ = guard_lazy_imports(globals())
