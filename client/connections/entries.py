"""Connection pool entries. This module does no I/O.

A signal handler can raise between any two steps of a command, as job queue time limits and Ctrl-C do. That
could leave a counter or lock permanently inconsistent, so the pool uses neither. Instead, each entry is an
object that lives in one of two containers: the pool's free list, or the ``borrowed`` list of the command
using it. A single expression, ``there.append(here.pop())``, moves an entry, and an entry that is lost in
transit is replaced.
"""

import contextlib
import sys
import weakref
from collections import deque
from collections.abc import Callable

from pycluster.client.connections.channel import Channel


class PoolEntry[C: Channel]:
    """A pool entry that can hold one connection.

    Attributes:
        connection: The open connection, if any.
    """

    # Class-level defaults, so that `__del__` works even if `__init__` was interrupted.
    connection: C | None = None
    _pool: weakref.ref[PoolEntries[C]] | None = None

    def __init__(self, pool: weakref.ref[PoolEntries[C]]) -> None:
        self._pool = pool

    def close(self) -> None:
        """Close the entry's connection, if any."""
        if self.connection is not None:
            self.connection.close()
            self.connection = None

    def retire(self) -> None:
        """Close the entry's connection, and keep the pool from replacing the entry."""
        self._pool = None
        self.close()

    def __del__(self, is_finalizing: Callable[[], bool] = sys.is_finalizing) -> None:
        if is_finalizing():  # module globals may already be None, and the socket closes itself
            return
        self.close()
        pool = None if self._pool is None else self._pool()
        if pool is not None:
            pool.replace_leaked_entry()


class PoolEntries[C: Channel]:
    """A thread-safe LIFO stack of pool entries.

    Args:
        count: The number of entries.

    Attributes:
        take: Removes and returns the most recently used free entry. Raises IndexError if there is none.
        put: Frees an entry with a reusable connection, without calling :meth:`notify_free`.
    """

    __slots__ = ("__weakref__", "_free", "put", "take")

    def __init__(self, count: int) -> None:
        # Entries with an open connection are on the right, empty entries on the left.
        self._free: deque[PoolEntry[C]] = deque()
        self._free.extend(PoolEntry(weakref.ref(self)) for _ in range(count))
        self.take, self.put = self._free.pop, self._free.append

    def try_acquire(self, borrowed: list[PoolEntry[C]]) -> bool:
        """Move a free entry to ``borrowed``. Return False if none is free."""
        try:
            borrowed.append(self._free.pop())
        except IndexError:  # checking for emptiness first would be racy
            return False
        return True

    def release(self, borrowed: list[PoolEntry[C]]) -> None:
        """Return the borrowed entry to the pool. Its connection, if any, must be reusable."""
        try:
            if borrowed[0].connection is None:
                self._free.appendleft(borrowed.pop())
            else:
                self._free.append(borrowed.pop())
        finally:
            self.notify_free()

    def discard(self, borrowed: list[PoolEntry[C]]) -> None:
        """Close the connection of the borrowed entry, if there is one, and return the entry to the pool."""
        if borrowed:
            borrowed[0].close()
            self.release(borrowed)

    def close_idle_connections(self) -> None:
        """Close the connections of all free entries."""
        borrowed: list[PoolEntry[C]] = []
        for _ in range(len(self._free)):
            if not self.try_acquire(borrowed):
                return
            is_last = borrowed[0].connection is None
            self.discard(borrowed)
            if is_last:
                return

    def abandon(self) -> None:
        """Close the inherited socket descriptors in a forked child."""
        for entry in tuple(self._free):
            entry.close()

    def has_free(self) -> bool:
        return bool(self._free)

    def has_idle_connection(self) -> bool:
        """Return whether the next free entry has a connection."""
        try:
            return self._free[-1].connection is not None
        except IndexError:  # checking for emptiness first would be racy
            return False

    def grow(self, borrowed: list[PoolEntry[C]]) -> None:
        """Put an additional entry into ``borrowed``. Call :meth:`shrink` after each release."""
        borrowed.append(PoolEntry(weakref.ref(self)))

    def shrink(self, count: int) -> None:
        """Remove the least recently used free entries, until at most ``count`` remain."""
        with contextlib.suppress(IndexError):  # other threads have taken the entries
            while len(self._free) > count:
                self._free.popleft().retire()

    def notify_free(self) -> None:
        """Called when an entry has become free. A subclass hands it to a waiter."""

    def replace_leaked_entry(self) -> None:
        """Replace an entry that was garbage-collected instead of being returned."""
        self._free.appendleft(PoolEntry(weakref.ref(self)))
        self.notify_free()
