"""A per-node connection pool shared by threads."""

from collections.abc import Callable, Sequence
from typing import Any, Final

from pycluster.client.address import Address
from pycluster.client.connections.connection import Connection
from pycluster.client.connections.entries import PoolEntry
from pycluster.client.connections.fair_entries import FairEntries
from pycluster.client.connections.silence import PoolSilence
from pycluster.client.errors import (
    FREE_CONNECTION,
    ClusterError,
    ConnectionFailedError,
    DeadlineExceededError,
)
from pycluster.client.events import Reconnected
from pycluster.client.options import ClientOptions
from pycluster.client.protocol.resp import Argument
from pycluster.client.time_limit import TimeLimit
from pycluster.runtime import clock

IDLE_CHECK_AFTER_MS: Final = 50
"""A connection that has been idle for longer than this is health-checked before reuse."""

Borrowed = list[PoolEntry[Connection]]
"""Holds the pool entry that a command has borrowed. Contains at most one item."""


class ConnectionPool:
    """A thread-safe pool of at most ``pool_size_max`` connections, which serves callers in order of arrival.

    Args:
        address: The node.
        options: The client's settings.
        has_outage: Returns whether the circuit breaker is open for a node.
        is_unbounded: Whether ``pool_size_max`` limits only the idle connections, so that no caller waits.

    Attributes:
        take_entry: ``PoolEntries.take``, with which the accelerator borrows without running Python code.
        return_entry: ``PoolEntries.put``. Call :meth:`notify_returned` next if there are ``waiters`` or the
            pool is ``closed``.
        waiters: ``FairEntries.waiters``.
        silence: The node's silence, as the holders of the connections have measured it.
        closed: Whether :meth:`close` has been called.
    """

    def __init__(
        self,
        address: Address,
        options: ClientOptions,
        has_outage: Callable[[Address], bool],
        *,
        is_unbounded: bool = False,
    ) -> None:
        self._is_unbounded = is_unbounded
        self.address, self._options, self._has_outage = address, options, has_outage
        self._entries: FairEntries[Connection] = FairEntries(options.pool_size_max)
        self._broken = False  # a connection has failed since the last connect
        self.take_entry, self.return_entry = self._entries.take, self._entries.put
        self.waiters = self._entries.waiters
        self.silence = PoolSilence()
        self.closed = False

    def acquire(self, borrowed: Borrowed, now_ms: int, limit: TimeLimit) -> Connection:
        """Check out a connection for exclusive use.

        Any entry left in ``borrowed``, even after an error, must be returned with :meth:`release` or
        :meth:`discard`.

        Raises:
            DeadlineExceededError: the call has ended, or it fails fast and the node is unavailable.
            ConnectionFailedError: connecting failed, or the pool is closed because its node left the cluster.
            AuthenticationError, LoadingError: see :meth:`Connection.open`.
        """
        silent_ms = 0
        if self.waiters or not self._entries.try_acquire(borrowed):
            if self._is_unbounded:
                self._entries.grow(borrowed)
            else:
                silent_ms, now_ms = self._wait(borrowed, limit), clock.monotonic_ms()
        if self.closed:
            raise ConnectionFailedError(self.address, "the connection pool is closed")
        entry = borrowed[0]
        connection = entry.connection
        if connection is None or not (
            now_ms - connection.used_at_ms <= IDLE_CHECK_AFTER_MS or connection.is_usable()
        ):
            self._broken |= connection is not None
            entry.close()
            connection = entry.connection = self._open(limit, silent_ms)
            if self._broken:
                self._broken = False
                self._options.tell(Reconnected(self.address))
        connection.used_at_ms = now_ms
        return connection

    def _open(self, limit: TimeLimit, silent_ms: int) -> Connection:
        """Connect to a node that has been silent for ``silent_ms`` while the caller was queued."""
        try:
            limit = limit.after_silence(silent_ms)
            return Connection.open_within(self.address, self._options, limit, self.silence)
        except ClusterError as exc:
            exc._silent_ms += silent_ms
            raise

    def _wait(self, borrowed: Borrowed, limit: TimeLimit) -> int:
        """Wait for a free entry, and return how long the node has been silent in the meantime."""
        # A caller that arrives while the breaker is open is a probe, which must reach the node.
        is_probe, earlier_silence_ms = self._has_outage(self.address), self.silence.total_ms

        def is_down() -> bool:
            is_silent = self.silence.since(earlier_silence_ms) >= limit.silence_ms
            return limit.is_fail_fast and (is_silent or (not is_probe and self._has_outage(self.address)))

        end_ms = self._options.latency.queue_end_ms(limit.start_ms, limit.end_ms)
        is_served = self._entries.acquire(
            borrowed, end_ms, is_down if limit.is_fail_fast else None, self._is_suspect
        )
        silent_ms = self.silence.since(earlier_silence_ms)
        if is_down():
            silent_ms = limit.silence_ms
        elif is_served or self.closed:
            return silent_ms
        if limit.is_local(silent_ms):
            raise DeadlineExceededError(FREE_CONNECTION, self.address, maybe_executed=False)
        raise limit.timeout_error("an unavailable node", self.address, silent_ms, maybe_executed=False)

    def _is_suspect(self) -> bool:
        return self.silence.since(0) > 0 or self._has_outage(self.address)

    def has_idle_connection(self) -> bool:
        """Return whether :meth:`acquire` would probably neither wait nor connect."""
        return self._entries.has_idle_connection()

    def has_free(self) -> bool:
        """Return whether :meth:`acquire` would not have to wait."""
        return self._entries.has_free()

    def notify_returned(self) -> None:
        """Serve the waiting threads, and close the idle connections if the pool is closed."""
        self.silence.record_progress(clock.monotonic_ms())
        self._entries.notify_free()
        if self.closed:
            self._entries.close_idle_connections()

    def call_many(
        self,
        borrowed: Borrowed,
        commands: Sequence[Sequence[Argument]],
        timeout_ms: int | None = None,
        block_ms: int = 0,
    ) -> list[Any]:
        """Pipeline ``commands`` and return their replies, including error replies.

        Uses the connection in ``borrowed``, or acquires a connection if there is none. The connection stays
        in ``borrowed``. ``timeout_ms`` defaults to the command timeout. The commands may block on the
        server for ``block_ms``.

        Raises:
            ClusterError: see :meth:`acquire` and :meth:`Connection.call_many`.
        """
        limit = TimeLimit.within(timeout_ms or self._options.timeout_ms, block_ms)
        if not borrowed:
            self.acquire(borrowed, limit.start_ms, limit)
        connection = borrowed[0].connection
        assert connection is not None
        return connection.call_many_within(commands, limit)

    def release(self, borrowed: Borrowed) -> None:
        """Return a connection to the pool. All of its replies must have been read."""
        self.return_entry(borrowed.pop())
        if self.waiters or self.closed:
            self.notify_returned()
        if self._is_unbounded:
            self._entries.shrink(self._options.pool_size_max)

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
        self.closed = True
        self._entries.close()
        self._entries.close_idle_connections()

    def abandon(self) -> None:
        """Close the inherited socket descriptors in a forked child."""
        self._entries.abandon()
