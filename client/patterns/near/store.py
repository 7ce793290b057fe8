"""The near cache's table of local copies, with invalidation and eviction."""

import sys
import threading
from collections import OrderedDict
from collections.abc import Callable, Iterable, Sequence
from typing import Any, Final

import attrs

from pycluster.client.forks import IS_CURRENT, check_fork, track_forks
from pycluster.client.patterns.errors import OutdatedResultError
from pycluster.client.patterns.steps.keys import canonical_key
from pycluster.client.protocol.resp import Argument
from pycluster.runtime import clock

MISSING: Final = object()
"""Sentinel for a miss, because None is a valid value."""
RAW_VARIANT: Final = b"raw"
"""The variant of a copy that holds a key's content, rather than a decoded value."""
BYTES_MAX_DEFAULT: Final = 64 * 1_024 * 1_024

_IMMUTABLE_TYPES: Final = frozenset({str, int, float, bool, bytes, type(None)})


@attrs.define(eq=False)
class NearEntry:
    """A local copy of a value, or a placeholder for a value that is being read.

    Attributes:
        keys: The value's key, followed by the keys it depends on. A change to any of them invalidates it.
        factory: Builds a new instance of a mutable value, which callers must not share.
        value: The value itself, if it is immutable.
        variant: `RAW_VARIANT`, or the variant of the call for which a `Cache` decoded the value.
        until_ns: The expiry time on the monotonic clock.
        valid: False once any of the keys has changed since the read started.
        used: The reference bit: whether the copy has been read since eviction last considered it.
        size_bytes: The size that counts towards the store's limit.
    """

    keys: Sequence[str]
    factory: Callable[[], Any] | None = None
    value: Any = None
    variant: bytes = b""
    until_ns: int = 0
    valid: bool = True
    used: bool = False
    size_bytes: int = 0


class NearStore:
    """A bounded, thread-safe table of local copies with lock-free reads.

    Keys are stored in the form that an invalidation message has (``canonical_key``).

    Args:
        size_max: The maximum number of copies.
        bytes_max: The maximum total size of the copies.
    """

    def __init__(self, size_max: int, bytes_max: int = BYTES_MAX_DEFAULT) -> None:
        self.bytes_max: Final = bytes_max
        self._size_max: Final = size_max
        self._init_tables()
        track_forks(self)

    def reset_after_fork(self) -> None:
        """Drop all copies and placeholders, because only the parent receives their invalidations."""
        for entries in self._by_key.values():
            for entry in entries:
                entry.valid = False
        self._init_tables()

    def _init_tables(self) -> None:
        # A dict finds its first key only after skipping all keys that were removed since its last resize.
        self._entries: OrderedDict[str, NearEntry] = OrderedDict()
        self._find = self._entries.get  # as fast as the method of a plain dict
        self._by_key: dict[str, set[NearEntry]] = {}
        self._size_bytes = 0
        # Reentrant, because a finalizer or a signal handler may write to the cache, which calls `drop`.
        self._lock = threading.RLock()

    def get(
        self, key: str, variant: bytes | None = None, read_clock: Callable[[], int] = clock.monotonic_ns
    ) -> Any:
        """Return the value of a key, or :data:`MISSING`. The copy must match ``variant``, if given."""
        if not IS_CURRENT[0]:
            check_fork()
        entry = self._find(key) or self._find(canonical_key(key))
        if entry is None or read_clock() >= entry.until_ns:
            return MISSING
        if entry.variant != variant and variant is not None:
            return MISSING
        entry.used = True
        try:
            return entry.value if entry.factory is None else entry.factory()
        except OutdatedResultError:  # a class was defined again
            return MISSING

    def has_just_expired(self, key: str, since_ns: int) -> bool:
        """Return whether the key has a copy that was in use and expired after ``since_ns``."""
        entry = self._entries.get(key)
        return entry is not None and entry.used and entry.until_ns > since_ns

    def is_reserved(self, key: str) -> bool:
        """Return whether an unfilled placeholder depends on ``key``."""
        return any(not entry.until_ns for entry in list(self._by_key.get(canonical_key(key), ())))

    def reserve(self, keys: Sequence[str], variant: bytes = b"") -> NearEntry:
        """Register a placeholder before reading ``keys``, so that invalidations during the read are not
        missed.
        """
        check_fork()
        entry = NearEntry([*map(canonical_key, keys)], variant=variant)
        with self._lock:
            for key in entry.keys:
                self._by_key.setdefault(key, set()).add(entry)
        return entry

    def put(self, entry: NearEntry, factory: Callable[[], Any], until_ns: int, size_bytes: int = 0) -> None:
        """Fill a placeholder, unless it has been invalidated or the copy alone exceeds ``bytes_max``."""
        value = factory()
        if type(value) in _IMMUTABLE_TYPES:
            entry.value = value
            size_bytes = max(size_bytes, sys.getsizeof(value))  # the stored form may be compressed
        else:
            entry.factory = factory
        entry.until_ns = until_ns
        with self._lock:
            if not entry.valid or size_bytes > self.bytes_max:
                return
            key = entry.keys[0]
            previous = self._entries.pop(key, None)
            if previous is not None:
                self._unregister(previous)
            while self._entries and (
                len(self._entries) >= self._size_max or self._size_bytes + size_bytes > self.bytes_max
            ):
                self._evict_one()
            if entry.valid:
                entry.size_bytes = size_bytes
                self._size_bytes += size_bytes
                self._entries[key] = entry

    def cancel_reservation(self, entry: NearEntry) -> None:
        """Remove a placeholder unless it has been filled."""
        with self._lock:
            if self._entries.get(entry.keys[0]) is not entry:
                self._unregister(entry)

    def drop(self, keys: Iterable[Argument]) -> None:
        """Invalidate the copies that depend on any of ``keys``."""
        check_fork()
        with self._lock:
            for key in map(canonical_key, keys):
                for entry in list(self._by_key.get(key, ())):
                    self._unregister(entry)

    def clear(self) -> None:
        """Invalidate all copies and placeholders."""
        check_fork()
        with self._lock:
            self._entries.clear()
            self.drop(list(self._by_key))

    def __len__(self) -> int:
        check_fork()
        return len(self._entries)

    def _evict_one(self) -> None:
        """Evict one copy with the second-chance algorithm: the oldest that has not been read recently."""
        for _ in range(len(self._entries)):
            key, entry = self._entries.popitem(last=False)
            if not entry.used:
                break
            entry.used = False
            self._entries[key] = entry
        else:
            _, entry = self._entries.popitem(last=False)
        self._unregister(entry)

    def _unregister(self, entry: NearEntry) -> None:
        """Remove an entry. The index is updated last, so that `drop` can finish an interrupted removal."""
        entry.valid = False
        if self._entries.get(entry.keys[0]) is entry:
            self._entries.pop(entry.keys[0], None)
        self._size_bytes -= entry.size_bytes
        entry.size_bytes = 0
        for key in entry.keys:
            entries = self._by_key.get(key)
            if entries is not None:
                entries.discard(entry)
                if not entries:
                    del self._by_key[key]
