"""Caches, locks, rate limiters and other common patterns. Each class can be used on its own."""

import sys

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
from pycluster.client.patterns.locks import locking
from pycluster.client.patterns.locks.lock import AsyncLock, Lock
from pycluster.client.patterns.locks.locking import Held
from pycluster.client.patterns.near.async_near_cache import AsyncNearCache
from pycluster.client.patterns.near.near_cache import NearCache
from pycluster.client.patterns.semantic.async_semantic_cache import AsyncSemanticCache
from pycluster.client.patterns.semantic.entries import SemanticHit
from pycluster.client.patterns.semantic.semantic_cache import SemanticCache
from pycluster.client.patterns.spreading import ring
from pycluster.client.patterns.spreading.async_spread_keys import AsyncSpreadKeys
from pycluster.client.patterns.spreading.ring import Ring
from pycluster.client.patterns.spreading.ring_client import RingClient
from pycluster.client.patterns.spreading.spread_keys import SpreadKeys
from pycluster.client.patterns.steps.dropped import dropped_invalidations
from pycluster.client.patterns.values.serializers import JSON, MSGPACK, PICKLE, Serializer
from pycluster.client.patterns.writing import journal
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

# Pickles refer to classes by module path, so the module paths of earlier versions must stay importable.
_LEGACY_MODULES = {"journal": journal, "locking": locking, "ring": ring}
sys.modules.update({f"{__name__}.{name}": module for name, module in _LEGACY_MODULES.items()})
