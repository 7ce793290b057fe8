"""A per-node connection pool shared by tasks."""

from __future__ import annotations

from collections import deque
from collections.abc import Sequence
from typing import Any

import anyio
import attrs

from pycluster.client.address import Address
from pycluster.client.connections.async_connection import AsyncConnection
from pycluster.client.connections.entries import PoolEntries, PoolEntry
from pycluster.client.connections.pool import IDLE_CHECK_AFTER_MS
from pycluster.client.errors import FREE_CONNECTION, ConnectionFailedError, DeadlineExceededError
from pycluster.client.events import Reconnected
from pycluster.client.options import ClientOptions
from pycluster.client.protocol.resp import Argument

AsyncBorrowed = list[PoolEntry[AsyncConnection]]
"""Holds the pool entry that a command has borrowed. Contains at most one item."""


@attrs.frozen(eq=False)
class _Waiter:
    """A task waiting for a free pool entry."""

    borrowed: AsyncBorrowed
    served: anyio.Event = attrs.field(factory=anyio.Event)


class AsyncConnectionPool:
    """A LIFO pool of at most ``pool_size_max`` connections. Use it from one event loop only."""

    def __init__(self, address: Address, options: ClientOptions) -> None:
        self.address = address
        self._options = options
        self._waiters: deque[_Waiter] = deque()
        self._entries: PoolEntries[AsyncConnection] = PoolEntries(options.pool_size_max, self._serve_waiters)
        self._closed = False
        self._broken = False  # a connection has failed since the last connect

    async def acquire(self, borrowed: AsyncBorrowed, *, now_ms: int) -> AsyncConnection:
        """Check out a connection for exclusive use. The caller is responsible for the timeout.

        Any entry left in ``borrowed``, even after an error, must be returned with :meth:`release` or
        :meth:`discard`.

        Raises:
            ConnectionFailedError: connecting failed, or the pool is closed because its node left the cluster.
            AuthenticationError, LoadingError: see :meth:`AsyncConnection.open`.
        """
        if self._waiters or not self._entries.try_acquire(borrowed):
            await self._wait(borrowed)
        if self._closed:
            raise ConnectionFailedError(self.address, "the connection pool is closed")
        entry = borrowed[0]
        connection = entry.connection
        if connection is None or not (
            now_ms - connection.used_at_ms <= IDLE_CHECK_AFTER_MS or connection.is_usable()
        ):
            self._broken |= connection is not None
            entry.close()
            connection = entry.connection = await AsyncConnection.open(self.address, self._options)
            if self._broken:
                self._broken = False
                self._options.tell(Reconnected(self.address))
        connection.used_at_ms = now_ms
        return connection

    async def call_many(
        self, borrowed: AsyncBorrowed, commands: Sequence[Sequence[Argument]], timeout_ms: int | None = None
    ) -> list[Any]:
        """Pipeline ``commands`` and return their replies, including error replies.

        Uses the connection in ``borrowed``, or acquires a connection if there is none. The connection stays
        in ``borrowed``. ``timeout_ms`` defaults to the command timeout.

        Raises:
            ClusterError: see :meth:`acquire` and :meth:`AsyncConnection.call_many`.
        """
        start_s, timeout_ms = anyio.current_time(), timeout_ms or self._options.timeout_ms
        if not borrowed:
            with anyio.move_on_after(timeout_ms / 1_000) as waiting:
                await self.acquire(borrowed, now_ms=int(start_s * 1_000))
            if waiting.cancelled_caught:
                raise DeadlineExceededError(FREE_CONNECTION, self.address, maybe_executed=False)
        connection = borrowed[0].connection
        assert connection is not None
        elapsed_ms = int((anyio.current_time() - start_s) * 1_000)
        return await connection.call_many(commands, timeout_ms - elapsed_ms)

    async def _wait(self, borrowed: AsyncBorrowed) -> None:
        """Wait for a free entry. Waiters are served in FIFO order."""
        waiter = _Waiter(borrowed)
        self._waiters.append(waiter)
        try:
            await waiter.served.wait()
        finally:
            if not waiter.served.is_set():
                self._waiters.remove(waiter)

    def _serve_waiters(self) -> None:
        while self._waiters and self._entries.try_acquire(self._waiters[0].borrowed):
            self._waiters.popleft().served.set()

    def release(self, borrowed: AsyncBorrowed) -> None:
        """Return a connection to the pool. All of its replies must have been read."""
        if self._closed:
            self._entries.discard(borrowed)
        else:
            self._entries.release(borrowed)

    def discard(self, borrowed: AsyncBorrowed) -> None:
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
        self._closed = True
        self.drop_idle()

    def abandon(self) -> None:
        """Close this process's socket descriptors, in a forked child or after the event loop has stopped."""
        self._closed = True
        self._entries.abandon()
