"""The near cache's table of local copies, with invalidation and eviction."""

from __future__ import annotations

import threading
from collections.abc import Callable, Iterable, Sequence
from typing import Any, Final

import attrs

from pycluster.runtime import clock

MISSING: Final = object()
"""Sentinel for a miss, because None is a valid value."""

_SHARED: Final = frozenset({str, int, float, bool, bytes, type(None)})


@attrs.define(eq=False)
class Copy:
    """A local copy of a value, or a placeholder for a value that is being read.

    Attributes:
        keys: The value's key, followed by the keys it depends on. A change to any of them invalidates it.
        make: Builds a new instance of a mutable value, which callers must not share.
        value: The value itself, if it is immutable.
        until_ns: The expiry time on the monotonic clock.
        valid: False once any of the keys has changed since the read started.
        used: The reference bit: whether it has been read since eviction last considered it.
    """

    keys: Sequence[str]
    make: Callable[[], Any] | None = None
    value: Any = None
    until_ns: int = 0
    valid: bool = True
    used: bool = False


class NearStore:
    """A bounded, thread-safe table of local copies with lock-free reads.

    Args:
        size_max: The maximum number of copies.

    Attributes:
        good_until_ns: Until this time, heartbeats from all servers guarantee that no copy exceeds the
            staleness bound.
    """

    def __init__(self, size_max: int) -> None:
        self._size_max: Final = size_max
        self.restart()

    def restart(self) -> None:
        """Reset to empty, disregarding work started by other threads or before a fork."""
        self.good_until_ns = 0
        self._copies: dict[str, Copy] = {}
        self._by_key: dict[str, set[Copy]] = {}
        self._lock = threading.Lock()

    def get(self, key: str, read_clock: Callable[[], int] = clock.monotonic_ns) -> Any:
        """Return the value of a key, or :data:`MISSING`."""
        copy = self._copies.get(key)
        if copy is None:
            return MISSING
        now_ns = read_clock()
        if now_ns >= copy.until_ns or now_ns >= self.good_until_ns:
            return MISSING
        copy.used = True
        return copy.value if copy.make is None else copy.make()

    def expect(self, keys: Sequence[str]) -> Copy:
        """Register a placeholder before reading ``keys``, so that invalidations during the read are not
        missed.
        """
        copy = Copy(keys)
        with self._lock:
            for key in keys:
                self._by_key.setdefault(key, set()).add(copy)
        return copy

    def put(self, copy: Copy, make: Callable[[], Any], until_ns: int) -> None:
        """Fill a placeholder, unless it has been invalidated since it was registered."""
        value = make()
        if type(value) in _SHARED:
            copy.value = value
        else:
            copy.make = make
        copy.until_ns = until_ns
        with self._lock:
            if not copy.valid:
                return
            key = copy.keys[0]
            previous = self._copies.pop(key, None)
            if previous is not None:
                self._forget(previous)
            while len(self._copies) >= self._size_max:
                self._make_room()
            self._copies[key] = copy

    def abandon(self, copy: Copy) -> None:
        """Remove a placeholder that will not be filled."""
        with self._lock:
            self._forget(copy)

    def drop(self, keys: Iterable[str]) -> None:
        """Invalidate the copies that depend on any of ``keys``."""
        with self._lock:
            for key in keys:
                for copy in list(self._by_key.get(key, ())):
                    self._forget(copy)
                    if self._copies.get(copy.keys[0]) is copy:
                        del self._copies[copy.keys[0]]

    def clear(self) -> None:
        """Invalidate all copies and placeholders."""
        with self._lock:
            for copies in self._by_key.values():
                for copy in copies:
                    copy.valid = False
            self._by_key.clear()
            self._copies.clear()

    def __len__(self) -> int:
        return len(self._copies)

    def _make_room(self) -> None:
        """Evict one copy with the second-chance algorithm: the oldest that has not been read recently."""
        for _ in range(len(self._copies)):
            key = next(iter(self._copies))
            copy = self._copies.pop(key)
            if not copy.used:
                break
            copy.used = False
            self._copies[key] = copy
        else:
            copy = self._copies.pop(next(iter(self._copies)))
        self._forget(copy)

    def _forget(self, copy: Copy) -> None:
        copy.valid = False
        for key in copy.keys:
            copies = self._by_key.get(key)
            if copies is not None:
                copies.discard(copy)
                if not copies:
                    del self._by_key[key]
