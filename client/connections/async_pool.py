"""A per-node connection pool shared by tasks."""

from collections.abc import Callable, Sequence
from typing import Any

import anyio

from pycluster.client.address import Address
from pycluster.client.connections.async_connection import AsyncConnection
from pycluster.client.connections.async_spares import SpareConnections
from pycluster.client.connections.async_timer import CallTimer
from pycluster.client.connections.entries import PoolEntry
from pycluster.client.connections.fair_entries import FairEntries, Waiter
from pycluster.client.connections.pool import IDLE_CHECK_AFTER_MS
from pycluster.client.connections.silence import PoolSilence
from pycluster.client.errors import (
    FREE_CONNECTION,
    ClusterError,
    ConnectionFailedError,
)
from pycluster.client.events import Reconnected
from pycluster.client.protocol.resp import Argument
from pycluster.client.routing.router import Router
from pycluster.runtime.clock import monotonic_ms

AsyncBorrowed = list[PoolEntry[AsyncConnection]]
"""Holds the pool entry that a command has borrowed. Contains at most one item."""


class _TaskWakeup:
    """Ends the current or next sleep of one task."""

    def __init__(self) -> None:
        self._event = anyio.Event()

    def set(self) -> None:
        self._event.set()

    async def wait(self, timeout_s: float) -> None:
        with anyio.move_on_after(timeout_s):
            await self._event.wait()
        if self._event.is_set():
            self._event = anyio.Event()


class AsyncConnectionPool:
    """A LIFO pool of at most ``pool_size_max`` connections. Use it from one event loop only.

    If it ``is_unbounded``, that number limits only the idle connections, so that no caller waits.

    Attributes:
        silence: The node's silence, as the holders of the connections have measured it.
    """

    def __init__(
        self, address: Address, router: Router, spares: SpareConnections, *, is_unbounded: bool
    ) -> None:
        self.address, self.silence, self._is_unbounded = address, PoolSilence(), is_unbounded
        self._router, self._options, self._spares = router, router.options, spares
        self._entries: FairEntries[AsyncConnection] = FairEntries(router.options.pool_size_max)
        self._closed = False
        self._broken = False  # a connection has failed since the last connect

    def has_free(self) -> bool:
        """Return whether :meth:`acquire` would not have to queue."""
        return self._entries.has_free()

    async def acquire(self, borrowed: AsyncBorrowed, timer: CallTimer) -> AsyncConnection:
        """Check out a connection for exclusive use.

        Any entry left in ``borrowed``, even after an error, must be returned with :meth:`release` or
        :meth:`discard`.

        Raises:
            ConnectionFailedError: connecting failed, or the pool is closed because its node left the cluster.
            DeadlineExceededError: no connection became free in time.
            AuthenticationError, LoadingError: see :meth:`AsyncConnection.open`.
        """
        if self._entries.waiters or not self._entries.try_acquire(borrowed):
            if self._is_unbounded:
                self._entries.grow(borrowed)
            else:
                await self._wait(borrowed, timer)
        if self._closed:
            raise ConnectionFailedError(self.address, "the connection pool is closed")
        entry, now_ms = borrowed[0], monotonic_ms()
        connection = entry.connection
        if connection is None or not (
            now_ms - connection.used_at_ms <= IDLE_CHECK_AFTER_MS or connection.is_usable()
        ):
            self._broken |= connection is not None
            entry.close()
            connection = entry.connection = self._spares.take(self.address) or await AsyncConnection.open(
                self.address, self._options, timer
            )
            if self._broken:
                self._broken = False
                self._options.tell(Reconnected(self.address))
        connection.used_at_ms = now_ms
        return connection

    async def call_many(
        self,
        borrowed: AsyncBorrowed,
        commands: Sequence[Sequence[Argument]],
        timeout_ms: int | None = None,
        block_ms: int = 0,
    ) -> list[Any]:
        """Pipeline ``commands`` and return their replies, including error replies.

        Uses the connection in ``borrowed``, or acquires a connection if there is none. The connection stays
        in ``borrowed``. ``timeout_ms`` defaults to the command timeout. The commands may block on the
        server for ``block_ms``.

        Raises:
            ClusterError: see :meth:`acquire` and :meth:`AsyncConnection.call_many`.
        """
        timer = CallTimer.after(timeout_ms or self._options.timeout_ms, block_ms)
        timer.pool_silence = None if block_ms else self.silence
        connection = borrowed[0].connection if borrowed else await self.acquire(borrowed, timer)
        assert connection is not None
        return await connection.call_many_within(commands, timer)

    async def _wait(self, borrowed: AsyncBorrowed, timer: CallTimer) -> None:
        """Wait for a free entry. Waiters are served in FIFO order."""
        # A caller that arrives during an outage is the probe, and must get its turn.
        is_probe, earlier_silence_ms = self._router.has_outage(self.address), self.silence.total_ms

        def is_down() -> bool:
            is_silent = self.silence.since(earlier_silence_ms) >= timer.limit_ms
            return is_silent or (not is_probe and self._router.has_outage(self.address))

        end_ms, wakeup = self._options.latency.queue_end_ms(monotonic_ms(), timer.end_ms), _TaskWakeup()
        gives_up = is_down if timer.is_fail_fast else None
        waiter = Waiter[AsyncConnection](wakeup.set, end_ms, gives_up, self._is_suspect)
        try:
            self._entries.join(waiter)
            while (sleep_ms := self._entries.next_sleep_ms(waiter, borrowed)) > 0:
                await wakeup.wait(sleep_ms / 1_000)
        finally:
            self._entries.leave(waiter)
        timer.silent_ms = self.silence.since(earlier_silence_ms)
        try:
            if timer.is_fail_fast and is_down():
                timer.charge(timer.limit_ms)  # so that it is not retried
                raise ConnectionFailedError(self.address, "the node is unavailable")
            if monotonic_ms() >= end_ms:
                waited_for = FREE_CONNECTION if timer.is_local else "an unavailable node"
                raise timer.timeout_error(waited_for, self.address)
        except ClusterError:
            if borrowed:
                self.release(borrowed)
            raise
        timer.charge(timer.silent_ms)
        timer.silent_ms = 0

    def _is_suspect(self) -> bool:
        return self.silence.since(0) > 0 or self._router.has_outage(self.address)

    def release(self, borrowed: AsyncBorrowed) -> None:
        """Return a connection to the pool. All of its replies must have been read."""
        if self._closed:
            self._entries.discard(borrowed)
        else:
            self._entries.release(borrowed)
        if self._is_unbounded:
            self._entries.shrink(self._options.pool_size_max)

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
        self._entries.close()
        self.drop_idle()

    def abandon(self, keep: Callable[[AsyncConnection], None]) -> None:
        """Pass each idle connection to ``keep``, in a forked child or after the event loop has closed."""
        self._closed = True
        self._entries.waiters.clear()
        taken: AsyncBorrowed = []
        while self._entries.try_acquire(taken) and (connection := taken[-1].connection) is not None:
            taken[-1].connection = None
            keep(connection)
