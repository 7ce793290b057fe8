"""A multiplexed connection: commands from many tasks are pipelined, and replies arrive in the same order.

This module holds the logic common to all event loops. ``asyncio_multiplexer`` and ``trio_multiplexer``
implement the waiting. A signal handler can raise at any point, after which replies could no longer be matched
to their callers. Any interrupted step therefore closes the connection.
"""

from abc import ABC, abstractmethod
from collections import deque
from collections.abc import Awaitable, Callable
from typing import Any, Final

from pycluster.client.connections.async_calls import Call
from pycluster.client.connections.async_connection import AsyncConnection
from pycluster.client.connections.channel import RECEIVES_PAST_DEADLINE_MAX
from pycluster.client.connections.pool import IDLE_CHECK_AFTER_MS
from pycluster.client.connections.tcp import REACHABILITY_CHECK_MS
from pycluster.client.errors import NOT_RESPONDING, ClusterError, ConnectionFailedError, ConnectionLostError
from pycluster.client.protocol.resp import INCOMPLETE
from pycluster.client.silence import SHORT_WAIT_MS
from pycluster.runtime.clock import monotonic_ms, monotonic_ns

PAYLOAD_BYTES_MAX: Final = 65_536
"""Larger commands use a pooled connection, to avoid head-of-line blocking of small commands."""

SEND_BYTES: Final = 262_144
"""Queued commands are joined until they reach this size, so each byte is copied once however many wait."""

CHECK_INTERVAL_MS_MIN: Final = 10
CALLS_PER_INTERVAL_MS: Final = 200
"""A check for timeouts visits every call, so the shortest interval grows by 1 ms for this many calls."""

NEVER_MS: Final = 1 << 62

ABANDONED_RECEIVES_MAX: Final = 1_024
"""Maximum number of chunks to discard from an overdue, abandoned reply. Beyond that, the connection is
closed.
"""


class Multiplexer(ABC):
    """A multiplexed connection to one node.

    If the node stops responding, only one task waits for its full timeout. After half the timeout without
    data, retryable commands fail so that they can try another node. When the oldest command times out, the
    remaining commands fail with ConnectionLostError.

    Attributes:
        closed: Whether the connection has stopped accepting commands.
    """

    def __init__(self, connection: AsyncConnection, timeout_ms: int) -> None:
        self.closed = False
        self._connection = connection
        self._timeout_ms = timeout_ms
        self._queue: deque[Call] = deque()
        self._in_flight: deque[Call] = deque()
        self._unsent: bytes | memoryview = b""
        # When the node last sent data that left a call waiting, or made room in a full send buffer.
        self._progress_ms = 0
        self._checked_ms, self._check_due_ms = 0, NEVER_MS
        self._abandoned: Call | None = None
        self._abandoned_receives = 0
        self._used_ms = monotonic_ms()
        self._closing = False
        self._open = True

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
    def _schedule_check(self, due_ms: int) -> None:
        """Have :meth:`_check_timeouts` called at ``due_ms``, and store that time in ``_check_due_ms``."""

    @abstractmethod
    def _deliver(self, call: Call, reply: Any) -> None:
        """Deliver ``reply`` to the calling task, if it is still waiting."""

    @abstractmethod
    def _fail(self, call: Call, error: ClusterError) -> None:
        """Raise ``error`` in the calling task, if it is still waiting."""

    def is_usable(self, now_ms: int) -> bool:
        """Return whether a command can be sent now, and mark the connection as used.

        Closes an idle connection if the server has closed its end.
        """
        used_ms, self._used_ms = self._used_ms, now_ms
        if self.closed or self._in_flight:
            return not self.closed
        if now_ms - used_ms > IDLE_CHECK_AFTER_MS and not self._connection.is_usable():
            self.close()
        return not self.closed

    def catch_up(self, silent_ms: int) -> None:
        """Count the silence that a task has measured on another node, if no task has read this connection."""
        if self._checked_ms < self._check_due_ms <= (now_ms := monotonic_ms()):
            for call in self._in_flight:
                call.silent_ms = max(call.silent_ms, min(silent_ms, now_ms - call.progress_ms))
            self._checked_ms = now_ms

    def _enqueue(self, call: Call) -> None:
        now_ms = call.progress_ms
        self._queue.append(call)
        due_ms = self._check_due_ms
        if due_ms - now_ms > call.limit_ms // 2 or due_ms > call.end_ms:
            self._schedule_check(now_ms + call.step_ms(now_ms))

    def _send(self) -> bool:
        """Send the queued commands. If this returns False, call it again when the socket is writable."""
        try:
            was_full, now_ms = bool(self._unsent), monotonic_ns() // 1_000_000
            while self._unsent or self._queue:
                unsent = self._unsent or self._dequeue(now_ms, was_full)
                sent = self._connection.send_some(unsent)
                if was_full and sent:
                    self._progress_ms = now_ms
                if sent < len(unsent):
                    self._unsent = memoryview(unsent)[sent:]
                    break
                self._unsent = b""
        except ConnectionFailedError as exc:
            # If there was only one command, it was not fully sent. If there were several, the first commands
            # may have been executed.
            is_batch = len(self._in_flight) > 1 or any(call.is_batch for call in self._in_flight)
            self.abort(ConnectionLostError(exc.address, exc.reason) if is_batch else exc)
        except BaseException:
            self.abort(self._connection_lost_error("interrupted"))
            raise
        return not self._unsent

    def _dequeue(self, now_ms: int, was_full: bool) -> bytes:
        """Move the next calls in flight, and return their commands.

        If they have waited for a full send buffer, drop those that have been cancelled or have timed out.
        """
        queue, payloads, size = self._queue, [], 0
        while queue and size < SEND_BYTES:
            call = queue[0]
            if not was_full or self._is_awaited(call):
                self._in_flight.append(call)
                payloads.append(call.payload)
                size += len(call.payload)
                if was_full:
                    call.record_progress(now_ms)
                call.progress_ms = now_ms
            queue.popleft()  # last, so that an interruption cannot lose the call
        return b"".join(payloads)

    def _receive(self) -> None:
        """Read the available data and deliver complete replies to their tasks."""
        try:
            connection, waiting = self._connection, self._in_flight
            connection.receive()
            while waiting:
                call = waiting[0]
                reply = call.read(connection)
                if reply is INCOMPLETE:
                    self._progress_ms = monotonic_ms()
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
        if self._is_awaited(call) or self._progress_ms < call.end_ms:
            return
        self._abandoned_receives = self._abandoned_receives + 1 if call is self._abandoned else 1
        self._abandoned = call
        if self._abandoned_receives > ABANDONED_RECEIVES_MAX:
            self.abort(
                self._connection_lost_error(
                    "the reply to an earlier, timed-out command is blocking the connection"
                )
            )

    def _check_timeouts(self) -> None:
        """Read the data that has arrived, fail the calls that have expired, and schedule the next check."""
        for _ in range(RECEIVES_PAST_DEADLINE_MAX):
            if not (self._in_flight and self._connection.is_readable()):
                break
            self._receive()
        now_ms = monotonic_ms()
        start_ms, self._checked_ms = self._checked_ms, now_ms
        calls = [*self._in_flight, *self._queue]
        # A queued command waits for the node only if the socket's send buffer is full.
        for call in calls if self._unsent else self._in_flight:
            if call.progress_ms < self._progress_ms:
                call.record_progress(self._progress_ms)
            call.count_step(start_ms, self._check_due_ms, now_ms)
        silent_ms = calls[0].silent_ms if calls else 0
        self._check_reachable(silent_ms)
        self._fail_expired(calls, silent_ms, now_ms)
        if not self._in_flight and not self._queue:
            self._schedule_check(NEVER_MS)
            return
        steps_ms = [SHORT_WAIT_MS, *(call.step_ms(now_ms) for call in calls if self._is_awaited(call))]
        if 2 * silent_ms < self._timeout_ms:
            steps_ms.append(self._timeout_ms // 2 - silent_ms)
        interval_ms_min = CHECK_INTERVAL_MS_MIN + len(calls) // CALLS_PER_INTERVAL_MS
        self._schedule_check(now_ms + max(interval_ms_min, min(steps_ms)))

    def _fail_expired(self, calls: list[Call], silent_ms: int, now_ms: int) -> None:
        """Fail calls as the class describes. The node has been silent for ``silent_ms``."""
        is_hung = 2 * silent_ms >= self._timeout_ms
        for call in filter(self._is_awaited, calls):
            if call.is_expired(now_ms):
                call.silent_ms = silent_ms
                self._fail(call, call.timeout_error("the reply", call.address, maybe_executed=True))
                if is_hung and now_ms >= call.end_ms:
                    return self.abort(self._connection_lost_error(NOT_RESPONDING))
            elif is_hung and call.is_retry_safe():
                self._fail(call, self._connection_lost_error(NOT_RESPONDING))
        if silent_ms >= self._timeout_ms:  # or else the commands of tasks that no longer wait would pile up
            self.abort(self._connection_lost_error(NOT_RESPONDING))

    def _check_reachable(self, silent_ms: int) -> None:
        """Abort the connection if a reply is overdue and the peer is unreachable, even if no task waits."""
        if silent_ms < REACHABILITY_CHECK_MS:
            self._connection.stop_probing()
            return
        try:
            self._connection.check_reachable()
        except ConnectionLostError as exc:
            self.abort(exc)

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
        self._queue, self._unsent = deque(), b""
        for call in sent:
            self._fail(call, error)
        for call in unsent:
            self._fail(call, ConnectionFailedError(self._connection.address, str(error)))

    def _close_socket(self) -> None:
        self._connection.close()

    def abandon(self, keep: Callable[[AsyncConnection], None]) -> None:
        """Pass the connection to ``keep`` if it is idle, or else close it, without using the event loop."""
        is_idle = not (self.closed or self._in_flight or self._queue)
        self.closed, self._open = True, False
        if is_idle:
            keep(self._connection)
        else:
            self._connection.close()
