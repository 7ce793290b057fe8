"""Scatter-gather in a single thread: sends to several nodes, then reads all their replies."""

from __future__ import annotations

import contextlib
from collections.abc import Sequence
from typing import Any

import attrs

from pycluster.client.connections.channel import RECEIVES_PAST_DEADLINE_MAX
from pycluster.client.connections.connection import Connection
from pycluster.client.connections.pool import Borrowed, ConnectionPool
from pycluster.client.connections.readiness import READABLE, WRITABLE, wait_ready
from pycluster.client.connections.tcp import REACHABILITY_CHECK_MS
from pycluster.client.errors import (
    ClusterError,
    ConnectionFailedError,
    ConnectionLostError,
    DeadlineExceededError,
)
from pycluster.client.protocol.tokens import is_unknown_to_server
from pycluster.client.routing.batch_items import NodeBatch
from pycluster.runtime import clock


@attrs.define(eq=False)
class RoundTrip:
    """The round trip for one node's part of a batch.

    Attributes:
        share: The commands for this node.
        pool: The pool that the connection came from.
        borrowed: The connection's pool entry, until it is released.
        connection: The connection, or None if none could be acquired.
        replies: The replies received so far.
        error: The error that ended the round trip, if any.
    """

    share: NodeBatch
    pool: ConnectionPool | None = None
    borrowed: Borrowed = attrs.field(factory=list)
    connection: Connection | None = None
    replies: list[Any] = attrs.field(factory=list)
    error: ClusterError | None = None
    _unsent: memoryview = attrs.field(default=memoryview(b""), init=False)
    _binary: bytes = attrs.field(default=b"", init=False)

    def start(self) -> None:
        """Send as much as possible without blocking."""
        self._unsent = memoryview(b"".join(self.share.payloads))
        self._send_some()

    def _send_some(self) -> None:
        connection = self.connection
        if connection is None or self.error is not None:
            return
        try:
            self._unsent = self._unsent[connection.send_some(self._unsent) :]
        except ConnectionFailedError as exc:
            # In a pipeline, the first commands may already have been sent in full.
            is_batch = self.share.reply_count() > 1
            self.error = ConnectionLostError(exc.address, exc.reason) if is_batch else exc

    @property
    def is_sending(self) -> bool:
        """Whether there is unsent data."""
        return bool(self._unsent) and self.error is None

    def advance(self, events: int) -> None:
        """Handle the ``events`` that ``wait_ready`` reported."""
        if self.connection is None or self.error is not None:
            return
        if events & ~WRITABLE:
            try:
                self.connection.receive()
                # Parse immediately, because the reply size limits apply to unparsed input.
                self._binary = self._binary or self.share.binary_reply_flags()
                self.connection.next_replies(self._binary, self.replies)
            except ClusterError as exc:
                self.error = exc
                return
        if events & WRITABLE:
            self._send_some()

    def check_reachable(self) -> None:
        """End the round trip with an error if its node has stopped acknowledging the data."""
        if self.connection is not None and self.is_sending:
            try:
                self.connection.check_reachable()
            except ConnectionLostError as exc:
                self.error = exc

    def finish(self, deadline_ms: int) -> None:
        """Read the replies."""
        if self.connection is None:
            return
        if self.error is not None:
            # Replies received before the connection failed are still valid.
            with contextlib.suppress(ClusterError):
                self.connection.read_replies(self.share.binary_reply_flags(), self.replies, deadline_ms=0)
            return
        try:
            self.connection.read_replies(
                self.share.binary_reply_flags(), self.replies, deadline_ms=deadline_ms
            )
        except ClusterError as exc:
            self.error = exc

    def release(self) -> None:
        """Return the connection to its pool, or close it if replies are outstanding."""
        if self.pool is None or not self.borrowed:
            return
        # A rejected ONCE leaves its transaction open.
        if len(self.replies) == self.share.reply_count() and not is_unknown_to_server(self.replies[-1]):
            self.pool.release(self.borrowed)
        else:
            self.pool.discard(self.borrowed)
            self.pool.drop_idle()

    def abort(self) -> None:
        """Close the connection if it is still borrowed, which means that an exception interrupted the
        exchange.
        """
        if self.pool is not None and self.borrowed:
            self.pool.discard(self.borrowed)


def run_round_trips(trips: Sequence[RoundTrip], *, deadline_ms: int) -> None:
    """Run all round trips. Afterwards each round trip has all its replies or an error. Errors are not raised.

    While any send buffer is full, replies are read from all nodes. This avoids a deadlock: a server whose
    replies are not read stops reading commands.
    """
    for trip in trips:
        trip.start()
    if any(trip.is_sending for trip in trips):
        _send_remaining(trips, deadline_ms)
    for trip in trips:
        trip.finish(deadline_ms)


def _send_remaining(trips: Sequence[RoundTrip], deadline_ms: int) -> None:
    by_descriptor = {trip.connection.fileno(): trip for trip in trips if trip.connection is not None}
    late_count = 0
    while any(trip.is_sending for trip in trips):
        interests = {
            descriptor: READABLE | (WRITABLE if trip.is_sending else 0)
            for descriptor, trip in by_descriptor.items()
            if trip.error is None
        }
        remaining_ms = deadline_ms - clock.monotonic_ms()
        ready = wait_ready(interests, min(remaining_ms, REACHABILITY_CHECK_MS))
        if not ready and remaining_ms > REACHABILITY_CHECK_MS:
            for trip in trips:
                trip.check_reachable()
            continue
        late_count += clock.monotonic_ms() >= deadline_ms
        if not ready or late_count > RECEIVES_PAST_DEADLINE_MAX:
            for trip in trips:
                if trip.is_sending:
                    address = trip.share.address
                    trip.error = DeadlineExceededError(
                        "the commands to be sent", address, maybe_executed=True
                    )
            return
        for descriptor, events in ready:
            by_descriptor[descriptor].advance(events)
