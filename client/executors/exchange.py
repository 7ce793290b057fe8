"""Scatter-gather in a single thread: sends to several nodes, then reads all their replies."""

from __future__ import annotations

import functools
import operator
from collections.abc import Callable, Collection
from typing import Any, Final, TypeAlias

from pycluster.client.address import Address
from pycluster.client.connections.channel import RECEIVES_PAST_DEADLINE_MAX
from pycluster.client.connections.connection import Connection
from pycluster.client.connections.pool import Borrowed, ConnectionPool
from pycluster.client.connections.readiness import READABLE, WRITABLE, wait_ready
from pycluster.client.connections.tcp import REACHABILITY_CHECK_MS
from pycluster.client.errors import (
    ClusterError,
    ConnectionFailedError,
    ConnectionLostError,
    is_local_timeout,
)
from pycluster.client.protocol.tokens import is_unknown_to_server
from pycluster.client.time_limit import TimeLimit
from pycluster.runtime import clock

Progress: TypeAlias = tuple[ConnectionPool, Borrowed, bytes, list[Any], bytes | OSError | None]
"""A round trip that the accelerator has started: the pool and its entry, the unsent bytes, the replies so
far, and any unparsed bytes or socket error.
"""

_address_of: Final = operator.attrgetter("address")
_EXPIRED: Final = TimeLimit(0, 0, 0)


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
        if outcome is not None:
            trip._receive(functools.partial(_replay_recv, outcome))
        return trip

    def send_some(self) -> bool:
        """Send as much as possible without blocking. Return :attr:`is_sending`."""
        if self.connection is None or self.error is not None or not self._unsent:
            return False
        try:
            sent = self.connection.send_some(self._unsent)
        except ConnectionFailedError as exc:
            self._fail(exc)
            return False
        self._unsent = b"" if sent == len(self._unsent) else memoryview(self._unsent)[sent:]
        return bool(self._unsent)

    def _receive(self, recv: Callable[[Any], bytes] | None = None) -> None:
        assert self.connection is not None
        try:
            self.connection.receive(recv)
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

    @property
    def is_sending(self) -> bool:
        """Whether there is unsent data."""
        return bool(self._unsent) and self.error is None

    def advance(self, events: int) -> None:
        """Handle the ``events`` that ``wait_ready`` reported."""
        self.pool.silence.record_progress(clock.monotonic_ms())
        if events & ~WRITABLE and self.error is None:
            self._receive()
        if events & WRITABLE:
            self.send_some()

    def check_reachable(self) -> None:
        """End the round trip with an error if its node has stopped acknowledging the data."""
        if self.connection is not None and self.is_sending:
            try:
                self.connection.check_reachable()
            except ConnectionLostError as exc:
                self.error = exc

    def finish(self, limit: TimeLimit, silent_ms: int) -> int:
        """Read the replies. Then return the connection to its pool, or close it if it has failed.

        ``silent_ms`` is the time that the round has waited so far. Returns the additional wait.
        """
        if self.connection is None:
            return 0
        replies, before_ms = self.replies, self.connection.silent_ms
        try:
            # Replies that arrived before the connection failed are still valid.
            self.connection.read_replies(self._binary, replies, _EXPIRED if self.error else limit, silent_ms)
        except ClusterError as exc:
            self.error = self.error or exc
        waited_ms = self.connection.silent_ms - before_ms
        # A rejected ONCE leaves its transaction open.
        if self.error is not None or (len(replies) > 1 and is_unknown_to_server(replies[-1])):
            self.pool.discard(self.borrowed)
            if not is_local_timeout(self.error):
                self.pool.drop_idle()
        else:
            self.pool.release(self.borrowed)
        return waited_ms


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
                    trip.connection = trip.pool.acquire(trip.borrowed, now_ms, limit)
                except ClusterError as exc:
                    # The remaining nodes keep their time after one failure, but not after each of many.
                    limit = limit.after_silence(exc._silent_ms) if has_failed else limit
                    trip.error, has_failed = exc, True
            is_sending |= trip.send_some()
        silent_ms = _send_remaining(trips, limit) if is_sending else 0
        for trip in trips:
            silent_ms += trip.finish(limit, silent_ms)
    finally:
        for trip in trips:
            if trip.borrowed:  # connecting has failed, or an exception has interrupted the exchange
                trip.pool.discard(trip.borrowed)


def _replay_recv(outcome: bytes | OSError, _socket: object) -> bytes:
    if isinstance(outcome, OSError):
        raise outcome
    return outcome


def _send_remaining(trips: Collection[RoundTrip], limit: TimeLimit) -> int:
    """Send the rest of the commands, and return how long all nodes have been silent."""
    by_descriptor = {trip.connection.fileno(): trip for trip in trips if trip.connection is not None}
    silent_ms = late_count = 0
    while sending := [trip for trip in trips if trip.is_sending]:
        interests = {
            descriptor: READABLE | (WRITABLE if trip.is_sending else 0)
            for descriptor, trip in by_descriptor.items()
            if trip.error is None
        }
        start_ms = clock.monotonic_ms()
        ready = wait_ready(interests, wait_ms := limit.next_wait_ms(silent_ms, start_ms))
        if ready and late_count < RECEIVES_PAST_DEADLINE_MAX:
            for descriptor, events in ready:
                by_descriptor[descriptor].advance(events)
            silent_ms, late_count = 0, late_count + (clock.monotonic_ms() >= limit.end_ms)
        elif wait_ms <= 0:
            for trip in sending:
                trip.error = limit.timeout_error(
                    "the commands to be sent", trip.address, silent_ms, maybe_executed=trip.maybe_executed
                )
        else:
            silent_ms += wait_ms
            for trip in sending:
                if silent_ms > limit.block_ms:
                    trip.pool.silence.count(start_ms, start_ms + wait_ms)
                if silent_ms >= REACHABILITY_CHECK_MS:
                    trip.check_reachable()
    return silent_ms
