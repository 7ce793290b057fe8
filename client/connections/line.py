"""A connection that many tasks share: their commands are sent together, and replies come in the same order.

This module has what is the same for every event loop; ``asyncio_line`` and ``trio_line`` do the waiting. A
signal handler may raise an exception anywhere, after which it would be unclear to whom the next reply
belongs. So whatever interrupts a step ends the connection.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections import deque
from collections.abc import Awaitable
from typing import Any, Final

from pycluster.client.address import Address
from pycluster.client.connections.async_connection import AsyncConnection
from pycluster.client.connections.pool import IDLE_TRUSTED_MS
from pycluster.client.errors import (
    ClusterError,
    ConnectionFailedError,
    ConnectionLostError,
    DeadlineExceededError,
)
from pycluster.client.protocol.resp import INCOMPLETE

PAYLOAD_BYTES_MAX: Final = 65_536
"""Larger commands get a connection of their own, so that small ones need not wait for them."""

LOOK_MS: Final = 500
"""How often a line checks, at most, whether a task has waited for too long."""

ABANDONED_RECEIVES_MAX: Final = 1_024
"""How many chunks of an overdue reply that nobody awaits are skipped before the connection is closed."""


class Call:
    """One command under way.

    Attributes:
        payload: Its bytes.
        binary: Whether strings in the reply stay bytes.
        repeatable: Whether it may be sent again although it may have been executed.
        limit_ms: How long its caller waits for a silent node; 0: as long as the line does.
        sent_ms: When it was sent; -1: not yet.
        received: How often the line had received something by then.
        waiter: What the caller's task waits with; the line sets it.
    """

    __slots__ = ("binary", "limit_ms", "payload", "received", "repeatable", "sent_ms", "waiter")

    several = False
    """Whether there are more commands in it."""

    def __init__(self, payload: bytes, binary: bool, repeatable: bool, limit_ms: int = 0) -> None:
        self.payload = payload
        self.binary = binary
        self.repeatable = repeatable
        self.limit_ms = limit_ms
        self.sent_ms = -1
        self.received = 0
        self.waiter: Any = None

    @property
    def was_sent(self) -> bool:
        """Whether it may have reached the node."""
        return self.sent_ms >= 0

    def read(self, connection: AsyncConnection) -> Any:
        """The reply, or ``INCOMPLETE``; raises as :meth:`AsyncConnection.next_reply`."""
        return connection.next_reply(self.binary)

    def is_repeatable(self) -> bool:
        """Whether it may be sent again although it may have been executed."""
        return self.repeatable


class Line(ABC):
    """One shared connection.

    If the node is silent, one task loses its time limit, and not all. When nothing has come for half of it,
    repeatable commands try another node. When the first command's time is over, the others learn that the
    connection is lost.

    Attributes:
        ended: Whether it takes no more commands.
        silent: Whether nothing has come for half of the time limit.
    """

    def __init__(self, connection: AsyncConnection, timeout_ms: int) -> None:
        self.ended = False
        self.silent = False
        self._connection = connection
        self._timeout_ms = timeout_ms
        self._queue: list[Call] = []
        self._waiting: deque[Call] = deque()
        self._unsent = b""
        self._received = 0
        self._abandoned: Call | None = None
        self._abandoned_receives = 0
        self._used_ms = self._now_ms()
        self._closing = False
        self._open = True

    @property
    def address(self) -> Address:
        """The node."""
        return self._connection.address

    @abstractmethod
    def ask(self, call: Call) -> Awaitable[Any]:
        """Send a command and wait for its reply; an error reply is returned, not raised.

        Raises:
            ConnectionFailedError: it was not sent whole.
            ConnectionLostError: the connection broke afterwards, or the node is silent.
            DeadlineExceededError: its time is over.
        """

    @abstractmethod
    def begin(self, call: Call) -> None:
        """Send it, as far as that is possible without waiting. Then pass it to :meth:`finish` or to
        :meth:`forget`."""

    @abstractmethod
    def finish(self, call: Call) -> Awaitable[Any]:
        """Wait for the reply to a command that was begun; as :meth:`ask`."""

    @abstractmethod
    def forget(self, call: Call) -> None:
        """Stop waiting for the reply."""

    @abstractmethod
    def _is_awaited(self, call: Call) -> bool:
        """Whether a task waits for the reply."""

    @abstractmethod
    def _now_ms(self) -> int:
        """The event loop's clock."""

    @abstractmethod
    def _settle(self, call: Call, reply: Any) -> None:
        """Wake the task of a call, if it still waits, with the reply."""

    @abstractmethod
    def _fail(self, call: Call, error: ClusterError) -> None:
        """Wake the task of a call, if it still waits, with an error to raise."""

    def is_usable(self) -> bool:
        """Whether a command can be sent, as the caller does next. An idle connection that the server has
        closed ends here."""
        used_ms, self._used_ms = self._used_ms, self._now_ms()
        if self.ended or self._waiting:
            return not self.ended
        if self._used_ms - used_ms > IDLE_TRUSTED_MS and not self._connection.is_usable():
            self.close()
        return not self.ended

    def _enqueue(self, call: Call) -> None:
        call.sent_ms, call.received = self._used_ms, self._received
        self._queue.append(call)

    def _send(self) -> bool:
        """Send what is queued; False: wait until the socket accepts more, and call it again."""
        try:
            if self._queue:
                calls, self._queue = self._queue, []
                self._waiting += calls
                self._unsent += (
                    calls[0].payload if len(calls) == 1 else b"".join([call.payload for call in calls])
                )
            if self._unsent:
                sent = self._connection.send_some(self._unsent)
                self._unsent = self._unsent[sent:] if sent < len(self._unsent) else b""
        except ConnectionFailedError as exc:
            # A single command has not been sent completely. Of several, the first may have been.
            several = len(self._waiting) > 1 or any(call.several for call in self._waiting)
            self.end(ConnectionLostError(exc.address, exc.reason) if several else exc)
        except BaseException:
            self.end(self._lost("interrupted"))
            raise
        return not self._unsent

    def _receive(self) -> None:
        """Receive what has come, and wake the tasks that it is for."""
        try:
            connection, waiting = self._connection, self._waiting
            connection.receive()
            self._received += 1
            while waiting:
                call = waiting[0]
                reply = call.read(connection)
                if reply is INCOMPLETE:
                    self._limit_abandoned(call)
                    return
                self._settle(call, reply)
                waiting.popleft()
            if connection.has_data() and connection.next_reply(False) is not INCOMPLETE:
                self.end(self._lost("a reply that nobody asked for"))
            elif self._closing and not self._queue:
                self.end(self._lost("closed"))
        except ClusterError as exc:
            self.end(exc)
        except BaseException:
            self.end(self._lost("interrupted"))
            raise

    def _limit_abandoned(self, call: Call) -> None:
        """End the connection if the reply to a timed-out call does not stop: it blocks all later replies."""
        if self._is_awaited(call) or self._now_ms() - call.sent_ms < self._timeout_ms:
            return
        self._abandoned_receives = self._abandoned_receives + 1 if call is self._abandoned else 1
        self._abandoned = call
        if self._abandoned_receives > ABANDONED_RECEIVES_MAX:
            self.end(self._lost("the reply to an earlier command does not end"))

    def _look(self) -> int:
        """Check whether a task has waited for too long; returns after how many ms to check again."""
        limit_ms = self._timeout_ms
        half_ms = limit_ms // 2
        first = next((call for call in self._waiting if self._is_awaited(call)), None)
        if first is None:
            return min(half_ms, LOOK_MS)
        now_ms = self._now_ms()
        waited_ms = now_ms - first.sent_ms
        self.silent = self._received == first.received
        if self.silent:
            for call in self._waiting:
                if call.limit_ms and now_ms - call.sent_ms >= call.limit_ms:
                    self._fail(call, self._late())
        if waited_ms >= limit_ms:
            self._fail(first, self._late())
            if self.silent:
                self.end(self._lost("the node does not answer"))
            return 1
        if waited_ms < half_ms:
            return min(half_ms - waited_ms, LOOK_MS)
        if self.silent:
            for call in self._waiting:
                if call.is_repeatable():
                    self._fail(call, self._lost("the node does not answer"))
        return min(limit_ms - waited_ms, LOOK_MS)

    def _late(self) -> DeadlineExceededError:
        return DeadlineExceededError("the reply", self._connection.address, maybe_executed=True)

    def _lost(self, reason: str) -> ConnectionLostError:
        return ConnectionLostError(self._connection.address, reason)

    def close(self) -> None:
        """Take no more commands, and end when the present ones have their replies."""
        self._closing = True
        if not self._waiting and not self._queue:
            self.end(self._lost("closed"))
        self.ended = True

    def end(self, error: ClusterError) -> None:
        """Close the connection; waiting tasks get the error."""
        self.ended = True
        if self._open:  # only once: another connection may have the descriptor by now
            self._open = False
            self._hang_up()
        sent, unsent = tuple(self._waiting), self._queue
        self._waiting.clear()
        self._queue = []
        for call in sent:
            self._fail(call, error)
        for call in unsent:
            self._fail(call, ConnectionFailedError(self._connection.address, str(error)))

    def _hang_up(self) -> None:
        self._connection.close()

    def abandon(self) -> None:
        """In a forked child, or after the end of the event loop: close our copy of the socket."""
        self.ended, self._open = True, False
        self._connection.close()
