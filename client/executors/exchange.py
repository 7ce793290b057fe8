"""Scatter-gather in a single thread: sends to several nodes, then reads all their replies."""

import contextlib
import functools
import operator
from collections.abc import Callable, Collection
from typing import Any, Final

from pycluster.client.address import Address
from pycluster.client.connections.channel import RECEIVES_PAST_DEADLINE_MAX
from pycluster.client.connections.connection import Connection
from pycluster.client.connections.pool import Borrowed, ConnectionPool
from pycluster.client.connections.readiness import READABLE, WRITABLE
from pycluster.client.connections.waiting import NodeWait, wait_briefly
from pycluster.client.errors import (
    ClusterError,
    ConnectionFailedError,
    ConnectionLostError,
    is_local_timeout,
)
from pycluster.client.protocol.tokens import is_unknown_to_server
from pycluster.client.silence import LONG_WAIT_MS
from pycluster.client.time_limit import TimeLimit
from pycluster.runtime import clock

type Progress = tuple[ConnectionPool, Borrowed, bytes, list[Any], bytes | OSError | None]
"""A round trip that the accelerator has started: the pool and its entry, the unsent bytes, the replies so
far, and any unparsed bytes or socket error.
"""

_address_of: Final = operator.attrgetter("address")

RELEASE_WAIT_MS: Final = 50
"""How long a round waits for the replies of earlier nodes, before it queues for or connects to the next."""


class RoundTrip:
    """Sends encoded commands to one node and reads their replies.

    Attributes:
        address: The node.
        positions: The positions of the commands in their fan-out, if any.
        pool: The pool that the connection came from.
        borrowed: The connection's pool entry, until it is released.
        connection: The connection, or None if none could be acquired.
        replies: The replies received so far.
        error: The error that ended the round trip, if any.
    """

    pool: ConnectionPool
    _wait: NodeWait | None = None
    _late_count = 0  # the transfers after the end of the call

    def __init__(self, address: Address, payload: bytes, binary: bytes, positions: list[int]) -> None:
        self.address, self.positions = address, positions
        self.borrowed: Borrowed = []
        self.connection: Connection | None = None
        self.replies: list[Any] = []
        self.error: ClusterError | None = None
        self._unsent: bytes | memoryview = payload
        self._binary = binary  # one flag per command; see `Channel.next_replies`

    @classmethod
    def resumed(cls, progress: Progress, binary: bytes, positions: list[int]) -> RoundTrip:
        """Return a round trip that continues from ``progress``."""
        pool, borrowed, unsent, replies, outcome = progress
        trip = cls(pool.address, unsent, binary, positions)
        trip.pool, trip.borrowed, trip.connection, trip.replies = (
            pool,
            borrowed,
            borrowed[0].connection,
            replies,
        )
        assert trip.connection is not None
        trip._receive(
            functools.partial(trip.connection.receive, functools.partial(_replay_recv, outcome))
            if outcome is not None
            else None
        )
        return trip

    def send_some(self) -> bool:
        """Send as much as possible without blocking. Return whether there is more to send."""
        if self.connection is None or self.error is not None or not self._unsent:
            return False
        try:
            sent = self.connection.send_some(self._unsent)
        except ConnectionFailedError as exc:
            self._fail(exc)
            self._receive_remaining()
            return False
        self._unsent = b"" if sent == len(self._unsent) else memoryview(self._unsent)[sent:]
        return bool(self._unsent)

    def _receive_remaining(self) -> None:
        """Read the replies that arrived before the connection failed, which are still valid."""
        assert self.connection is not None
        with contextlib.suppress(ClusterError):  # `error` already reports the failure
            for _ in range(RECEIVES_PAST_DEADLINE_MAX):
                if not self.connection.receive() or self.connection.next_replies(self._binary, self.replies):
                    return

    def _receive(self, receive: Callable[[], object] | None) -> None:
        assert self.connection is not None
        try:
            if receive is not None:
                receive()
            # Parse immediately, because the reply size limits apply to unparsed input.
            self.connection.next_replies(self._binary, self.replies)
        except ConnectionLostError as exc:
            self._fail(exc)
        except ClusterError as exc:
            self.error = exc

    def _fail(self, cause: ConnectionFailedError | ConnectionLostError) -> None:
        failure = ConnectionLostError if self.maybe_executed else ConnectionFailedError
        self.error = cause if isinstance(cause, failure) else failure(cause.address, cause.reason)

    @property
    def maybe_executed(self) -> bool:
        """Whether a command may have been sent in full."""
        return len(self._binary) > 1 or not self._unsent

    def receive_promptly(self) -> None:
        """Read the replies of a fast node, which is cheaper than polling first."""
        if self.connection is not None and self.error is None and len(self.replies) < len(self._binary):
            self._receive(self.connection.receive_promptly)

    def current_wait(self) -> NodeWait:
        """Return the wait for the node's next progress."""
        assert self.connection is not None
        if self._wait is None:
            self._wait = self.connection.start_wait(READABLE | (WRITABLE if self._unsent else 0))
        return self._wait

    def advance(self, limit: TimeLimit) -> None:
        """Handle the outcome of :meth:`current_wait`."""
        assert self.connection is not None
        wait = self.current_wait()
        try:
            self.connection.check_wait(wait, limit, maybe_executed=self.maybe_executed)
        except ClusterError as exc:
            self.error = exc
        if not wait.events:
            return
        if self._late_count >= RECEIVES_PAST_DEADLINE_MAX:
            self.error = limit.timeout_error("the reply", self.address, 0, maybe_executed=self.maybe_executed)
            return
        self.pool.silence.record_progress(now_ms := clock.monotonic_ms())
        self._wait, self._late_count = None, self._late_count + (now_ms >= limit.end_ms)
        if wait.events & ~WRITABLE:
            self._receive(self.connection.receive)
        if wait.events & WRITABLE:
            self.send_some()

    def release_if_done(self) -> bool:
        """Return a finished connection to its pool, or close a failed one. Return whether it is released."""
        if self.connection is None or not self.borrowed:
            return True
        replies = self.replies
        if self.error is None and (self._unsent or len(replies) < len(self._binary)):
            return False
        # A rejected ONCE leaves its transaction open.
        if self.error is not None or (len(replies) > 1 and is_unknown_to_server(replies[-1])):
            self.pool.discard(self.borrowed)
            if not is_local_timeout(self.error):
                self.pool.drop_idle()
        else:
            self.pool.release(self.borrowed)
        return True


def run_round_trips(
    trips: Collection[RoundTrip], pool_of: Callable[[Address], ConnectionPool], now_ms: int, limit: TimeLimit
) -> None:
    """Run all round trips. Afterwards each round trip has all its replies or an error. Errors are not raised.

    Two deadlocks are avoided. All threads acquire connections in the same order. While any send buffer is
    full, replies are read from all nodes, because a server whose replies are not read stops reading commands.
    """
    try:
        is_sending = has_failed = False
        for trip in sorted(trips, key=_address_of) if len(trips) > 1 else trips:
            if trip.connection is None:
                try:
                    trip.pool = pool_of(trip.address)
                    if not trip.pool.has_idle_connection():  # a hung node must not tie up other pools
                        _exchange(trips, limit, clock.monotonic_ms() + RELEASE_WAIT_MS)
                    trip.connection = trip.pool.acquire(trip.borrowed, now_ms, limit)
                except ClusterError as exc:
                    # The remaining nodes keep their time after one failure, but not after each of many.
                    limit = limit.after_silence(exc._silent_ms) if has_failed else limit
                    trip.error, has_failed = exc, True
                    if trip.borrowed:
                        trip.pool.discard(trip.borrowed)
            is_sending |= trip.send_some()
        for trip in () if is_sending else trips:
            trip.receive_promptly()
        _exchange(trips, limit)
    finally:
        for trip in trips:
            if trip.borrowed:  # an exception has interrupted the exchange
                trip.pool.discard(trip.borrowed)


def _replay_recv(outcome: bytes | OSError, _socket: object) -> bytes:
    if isinstance(outcome, OSError):
        raise outcome
    return outcome


def _exchange(trips: Collection[RoundTrip], limit: TimeLimit, until_ms: int | None = None) -> None:
    """Send and receive until each round trip with a connection has released it, or until ``until_ms``."""
    while trips := [trip for trip in trips if not trip.release_if_done()]:
        wait_ms_max = LONG_WAIT_MS if until_ms is None else until_ms - clock.monotonic_ms()
        if wait_ms_max <= 0:
            return
        wait_briefly([trip.current_wait() for trip in trips], limit, wait_ms_max)
        for trip in trips:
            trip.advance(limit)
