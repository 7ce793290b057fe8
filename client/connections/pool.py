"""A per-node connection pool shared by threads."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, Final

from pycluster.client.address import Address
from pycluster.client.connections.connection import Connection
from pycluster.client.connections.entries import PoolEntries, PoolEntry
from pycluster.client.connections.wakeup import Wakeup
from pycluster.client.errors import FREE_CONNECTION, ConnectionFailedError, DeadlineExceededError
from pycluster.client.events import Reconnected
from pycluster.client.options import ClientOptions
from pycluster.client.protocol.resp import Argument
from pycluster.runtime import clock

IDLE_CHECK_AFTER_MS: Final = 50
"""A connection that has been idle for longer than this is health-checked before reuse."""

Borrowed = list[PoolEntry[Connection]]
"""Holds the pool entry that a command has borrowed. Contains at most one item."""


class ConnectionPool:
    """A thread-safe LIFO pool of at most ``pool_size_max`` connections.

    Attributes:
        take_entry: ``PoolEntries.take``, with which the accelerator borrows without running Python code.
        return_entry: ``PoolEntries.put``. Check ``needs_notification`` afterwards.
        needs_notification: Whether :meth:`notify_returned` must follow ``return_entry``.
    """

    def __init__(self, address: Address, options: ClientOptions) -> None:
        self.address = address
        self._options = options
        self._freed = Wakeup()
        self._entries: PoolEntries[Connection] = PoolEntries(options.pool_size_max, self._freed.set)
        self._closed = False
        self._broken = False  # a connection has failed since the last connect
        self.take_entry, self.return_entry = self._entries.take, self._entries.put
        self.needs_notification = False

    def acquire(self, borrowed: Borrowed, *, now_ms: int, deadline_ms: int) -> Connection:
        """Check out a connection for exclusive use.

        Any entry left in ``borrowed``, even after an error, must be returned with :meth:`release` or
        :meth:`discard`.

        Raises:
            DeadlineExceededError: all connections were in use until the deadline.
            ConnectionFailedError: connecting failed, or the pool is closed because its node left the cluster.
            AuthenticationError, LoadingError: see :meth:`Connection.open`.
        """
        if not self._entries.try_acquire(borrowed):
            self._wait(borrowed, deadline_ms)
        if self._closed:
            raise ConnectionFailedError(self.address, "the connection pool is closed")
        entry = borrowed[0]
        connection = entry.connection
        if connection is None or not (
            now_ms - connection.used_at_ms <= IDLE_CHECK_AFTER_MS or connection.is_usable()
        ):
            self._broken |= connection is not None
            entry.close()
            connection = entry.connection = Connection.open(
                self.address, self._options, deadline_ms=deadline_ms
            )
            if self._broken:
                self._broken = False
                self._options.tell(Reconnected(self.address))
        connection.used_at_ms = now_ms
        return connection

    def notify_returned(self) -> None:
        """Wake a thread that waits for an entry, and close the idle connections if the pool is closed."""
        self._freed.set()
        if self._closed:
            self._entries.close_idle_connections()

    def call_many(
        self, borrowed: Borrowed, commands: Sequence[Sequence[Argument]], timeout_ms: int | None = None
    ) -> list[Any]:
        """Pipeline ``commands`` and return their replies, including error replies.

        Uses the connection in ``borrowed``, or acquires a connection if there is none. The connection stays
        in ``borrowed``. ``timeout_ms`` defaults to the command timeout.

        Raises:
            ClusterError: see :meth:`acquire` and :meth:`Connection.call_many`.
        """
        now_ms = clock.monotonic_ms()
        deadline_ms = now_ms + (timeout_ms or self._options.timeout_ms)
        if not borrowed:
            self.acquire(borrowed, now_ms=now_ms, deadline_ms=deadline_ms)
        connection = borrowed[0].connection
        assert connection is not None
        return connection.call_many(commands, deadline_ms - clock.monotonic_ms())

    def _wait(self, borrowed: Borrowed, deadline_ms: int) -> None:
        self.needs_notification = True
        try:
            while not self._entries.try_acquire(borrowed):
                if not self._freed.wait((deadline_ms - clock.monotonic_ms()) / 1_000):
                    raise DeadlineExceededError(FREE_CONNECTION, self.address, maybe_executed=False)
        finally:
            if self._entries.has_free():
                self._freed.set()  # several releases may have been coalesced into this one wakeup

    def release(self, borrowed: Borrowed) -> None:
        """Return a connection to the pool. All of its replies must have been read."""
        self._entries.release(borrowed)
        if self._closed:  # if the pool was closed concurrently, nothing else would close this connection
            self._entries.close_idle_connections()

    def discard(self, borrowed: Borrowed) -> None:
        """Close the borrowed connection, if any, so that it is not reused."""
        self._entries.discard(borrowed)

    def drop_idle(self) -> None:
        """Close idle connections. Called when one connection fails, because the rest have probably failed
        too.
        """
        self._broken = True
        self._entries.close_idle_connections()

    def close(self) -> None:
        """Close idle connections now and borrowed ones on release. Waiting callers get an error."""
        self._closed = self.needs_notification = True
        self._entries.close_idle_connections()
        self._freed.set()

    def abandon(self) -> None:
        """Close the inherited socket descriptors in a forked child."""
        self._entries.abandon()
