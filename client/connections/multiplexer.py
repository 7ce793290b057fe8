"""A multiplexed connection: commands from many tasks are pipelined, and replies arrive in the same order.

This module holds the logic common to all event loops. ``asyncio_multiplexer`` and ``trio_multiplexer``
implement the waiting. A signal handler can raise at any point, after which replies could no longer be matched
to their callers. Any interrupted step therefore closes the connection.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections import deque
from collections.abc import Awaitable
from typing import Any, Final

from pycluster.client.address import Address
from pycluster.client.connections.async_connection import AsyncConnection
from pycluster.client.connections.pool import IDLE_CHECK_AFTER_MS
from pycluster.client.connections.tcp import REACHABILITY_CHECK_MS, STALL_MS
from pycluster.client.errors import (
    ClusterError,
    ConnectionFailedError,
    ConnectionLostError,
    DeadlineExceededError,
)
from pycluster.client.protocol.resp import INCOMPLETE

PAYLOAD_BYTES_MAX: Final = 65_536
"""Larger commands use a pooled connection, to avoid head-of-line blocking of small commands."""

TIMEOUT_CHECK_INTERVAL_MS: Final = 500
"""Maximum interval between checks for timed-out calls."""

ABANDONED_RECEIVES_MAX: Final = 1_024
"""Maximum number of chunks to discard from an overdue, abandoned reply. Beyond that, the connection is
closed.
"""


class Call:
    """An in-flight command.

    Attributes:
        payload: The encoded command.
        binary: Whether strings in the reply are left as bytes.
        repeatable: Whether the command is safe to retry even if it may have been executed.
        limit_ms: How long the caller waits for an unresponsive node, or 0 for the connection's timeout.
        sent_ms: When the command was sent, or -1 if it has not been sent.
        receive_count: The connection's receive count when the command was sent.
        waiter: The object that the calling task waits on. Set by the connection.
    """

    __slots__ = ("binary", "limit_ms", "payload", "receive_count", "repeatable", "sent_ms", "waiter")

    is_batch = False
    """Whether the payload contains more than one command."""

    def __init__(self, payload: bytes, binary: bool, repeatable: bool, limit_ms: int = 0) -> None:
        self.payload = payload
        self.binary = binary
        self.repeatable = repeatable
        self.limit_ms = limit_ms
        self.sent_ms = -1
        self.receive_count = 0
        self.waiter: Any = None

    @property
    def was_sent(self) -> bool:
        """Whether the command may have reached the node."""
        return self.sent_ms >= 0

    def read(self, connection: AsyncConnection) -> Any:
        """Return the reply, or ``INCOMPLETE``. Raises the same errors as
        :meth:`AsyncConnection.next_reply`.
        """
        return connection.next_reply(self.binary)

    def is_retry_safe(self) -> bool:
        """Return whether the command is safe to retry even if it may have been executed."""
        return self.repeatable


class Multiplexer(ABC):
    """A multiplexed connection to one node.

    If the node stops responding, only one task waits for its full timeout. After half the timeout without
    data, retryable commands fail so that they can try another node. When the oldest command times out, the
    remaining commands fail with ConnectionLostError.

    Attributes:
        closed: Whether the connection has stopped accepting commands.
        unresponsive: True if the last check found that no data had arrived since the oldest awaited command
            was sent.
    """

    def __init__(self, connection: AsyncConnection, timeout_ms: int) -> None:
        self.closed = False
        self.unresponsive = False
        self._connection = connection
        self._timeout_ms = timeout_ms
        self._queue: list[Call] = []
        self._in_flight: deque[Call] = deque()
        self._unsent = b""
        self._receive_count = self._checked_count = self._progress_ms = 0
        self._abandoned: Call | None = None
        self._abandoned_receives = 0
        self._used_ms = self._now_ms()
        self._closing = False
        self._open = True

    @property
    def address(self) -> Address:
        """The address of the connected node."""
        return self._connection.address

    @abstractmethod
    def request(self, call: Call) -> Awaitable[Any]:
        """Send a command and wait for its reply. An error reply is returned, not raised.

        Raises:
            ConnectionFailedError: the command was not fully sent.
            ConnectionLostError: the connection failed after sending, or the node is not responding.
            DeadlineExceededError: the command timed out.
        """

    @abstractmethod
    def submit(self, call: Call) -> None:
        """Start sending ``call`` without blocking. Follow up with :meth:`wait_reply` or :meth:`cancel`."""

    @abstractmethod
    def wait_reply(self, call: Call) -> Awaitable[Any]:
        """Wait for the reply to a call started with :meth:`submit`. Returns and raises like
        :meth:`request`.
        """

    @abstractmethod
    def cancel(self, call: Call) -> None:
        """Stop waiting for the reply."""

    @abstractmethod
    def _is_awaited(self, call: Call) -> bool:
        """Return whether a task is still waiting for the reply."""

    @abstractmethod
    def _now_ms(self) -> int:
        """Return the current time on the event loop's clock."""

    @abstractmethod
    def _deliver(self, call: Call, reply: Any) -> None:
        """Deliver ``reply`` to the calling task, if it is still waiting."""

    @abstractmethod
    def _fail(self, call: Call, error: ClusterError) -> None:
        """Raise ``error`` in the calling task, if it is still waiting."""

    def is_usable(self) -> bool:
        """Return whether a command can be sent now, and mark the connection as used.

        Closes an idle connection if the server has closed its end.
        """
        used_ms, self._used_ms = self._used_ms, self._now_ms()
        if self.closed or self._in_flight:
            return not self.closed
        if self._used_ms - used_ms > IDLE_CHECK_AFTER_MS and not self._connection.is_usable():
            self.close()
        return not self.closed

    def _enqueue(self, call: Call) -> None:
        call.sent_ms, call.receive_count = self._used_ms, self._receive_count
        self._queue.append(call)

    def _send(self) -> bool:
        """Send the queued commands. If this returns False, call it again when the socket is writable."""
        try:
            if self._queue:
                calls, self._queue = self._queue, []
                self._in_flight += calls
                self._unsent += (
                    calls[0].payload if len(calls) == 1 else b"".join([call.payload for call in calls])
                )
            if self._unsent:
                sent = self._connection.send_some(self._unsent)
                self._unsent = self._unsent[sent:] if sent < len(self._unsent) else b""
        except ConnectionFailedError as exc:
            # If there was only one command, it was not fully sent. If there were several, the first commands
            # may have been executed.
            is_batch = len(self._in_flight) > 1 or any(call.is_batch for call in self._in_flight)
            self.abort(ConnectionLostError(exc.address, exc.reason) if is_batch else exc)
        except BaseException:
            self.abort(self._connection_lost_error("interrupted"))
            raise
        return not self._unsent

    def _receive(self) -> None:
        """Read the available data and deliver complete replies to their tasks."""
        try:
            connection, waiting = self._connection, self._in_flight
            connection.receive()
            self._receive_count += 1
            while waiting:
                call = waiting[0]
                reply = call.read(connection)
                if reply is INCOMPLETE:
                    self._limit_abandoned_reply(call)
                    return
                self._deliver(call, reply)
                waiting.popleft()
            if connection.has_data() and connection.next_reply(False) is not INCOMPLETE:
                self.abort(self._connection_lost_error("received an unexpected reply"))
            elif self._closing and not self._queue:
                self.abort(self._connection_lost_error("closed"))
        except ClusterError as exc:
            self.abort(exc)
        except BaseException:
            self.abort(self._connection_lost_error("interrupted"))
            raise

    def _limit_abandoned_reply(self, call: Call) -> None:
        """Close the connection if the reply to a timed-out call keeps streaming, because that reply blocks
        all later replies.
        """
        if self._is_awaited(call) or self._now_ms() - call.sent_ms < self._timeout_ms:
            return
        self._abandoned_receives = self._abandoned_receives + 1 if call is self._abandoned else 1
        self._abandoned = call
        if self._abandoned_receives > ABANDONED_RECEIVES_MAX:
            self.abort(
                self._connection_lost_error(
                    "the reply to an earlier, timed-out command is blocking the connection"
                )
            )

    def _check_timeouts(self) -> int:
        """Fail the calls that have timed out. Return the number of milliseconds until the next check."""
        limit_ms = self._timeout_ms
        half_ms = limit_ms // 2
        self._check_reachable()
        # Commands stay in the queue while the socket's send buffer is full.
        calls = [*self._in_flight, *self._queue] if self._queue else self._in_flight
        first = next((call for call in calls if self._is_awaited(call)), None)
        if first is None:
            return min(half_ms, TIMEOUT_CHECK_INTERVAL_MS)
        now_ms = self._now_ms()
        waited_ms = now_ms - first.sent_ms
        self.unresponsive = self._receive_count == first.receive_count
        if self._checked_count != self._receive_count:
            self._checked_count, self._progress_ms = self._receive_count, now_ms
        if self.unresponsive or now_ms - self._progress_ms >= STALL_MS:
            for call in calls:
                if call.limit_ms and now_ms - call.sent_ms >= call.limit_ms:
                    self._fail(call, self._timeout_error())
        if waited_ms >= limit_ms:
            self._fail(first, self._timeout_error())
            if self.unresponsive:
                self.abort(self._connection_lost_error("the node is not responding"))
            return 1
        if waited_ms < half_ms:
            return min(half_ms - waited_ms, TIMEOUT_CHECK_INTERVAL_MS)
        if self.unresponsive:
            for call in calls:
                if call.is_retry_safe():
                    self._fail(call, self._connection_lost_error("the node is not responding"))
        return min(limit_ms - waited_ms, TIMEOUT_CHECK_INTERVAL_MS)

    def _check_reachable(self) -> None:
        """Abort the connection if a reply is overdue and the peer is unreachable, even if no task waits."""
        if not self._in_flight or self._now_ms() - self._in_flight[0].sent_ms < REACHABILITY_CHECK_MS:
            self._connection.stop_probing()
            return
        try:
            self._connection.check_reachable()
        except ConnectionLostError as exc:
            self.unresponsive = True
            self.abort(exc)

    def _timeout_error(self) -> DeadlineExceededError:
        return DeadlineExceededError("the reply", self._connection.address, maybe_executed=True)

    def _connection_lost_error(self, reason: str) -> ConnectionLostError:
        return ConnectionLostError(self._connection.address, reason)

    def close(self) -> None:
        """Stop accepting commands, and close the connection once the in-flight commands have their
        replies.
        """
        self._closing = True
        if not self._in_flight and not self._queue:
            self.abort(self._connection_lost_error("closed"))
        self.closed = True

    def abort(self, error: ClusterError) -> None:
        """Close the connection immediately and fail all waiting tasks with ``error``."""
        self.closed = True
        if self._open:  # close only once: the descriptor may have been reused
            self._open = False
            self._close_socket()
        sent, unsent = tuple(self._in_flight), self._queue
        self._in_flight.clear()
        self._queue = []
        for call in sent:
            self._fail(call, error)
        for call in unsent:
            self._fail(call, ConnectionFailedError(self._connection.address, str(error)))

    def _close_socket(self) -> None:
        self._connection.close()

    def abandon(self) -> None:
        """Close this process's socket descriptor, in a forked child or after the event loop has stopped."""
        self.closed, self._open = True, False
        self._connection.close()
