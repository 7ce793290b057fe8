"""One round of a batch: sends its commands to all nodes concurrently and collects the replies."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, Final

import anyio

from pycluster.client.connections.async_connection import AsyncConnection, unwrapped
from pycluster.client.connections.async_pool import AsyncBorrowed
from pycluster.client.connections.event_loop import now_ms
from pycluster.client.connections.line import PAYLOAD_BYTES_MAX, Call, Line
from pycluster.client.errors import ClusterError
from pycluster.client.executors.async_connections import AsyncConnections, late
from pycluster.client.protocol.command_table import Access
from pycluster.client.protocol.resp import INCOMPLETE
from pycluster.client.routing.batch import Share, VolleyShare

LATE_MS_MAX: Final = 10
"""How far a batch may overrun its deadline.

Preparing the batch uses part of the timeout, but a multiplexed connection always applies the full timeout.
"""


class AsyncRoundTrip(Call):
    """The round trip for one node's part of a batch.

    Attributes:
        share: The commands for this node.
        replies: The replies received so far.
        error: The error that ended the round trip, if any.
        can_share: Whether it is small enough for a multiplexed connection. Only fan-outs qualify, because
            other batches may contain blocking commands.
    """

    __slots__ = ("_binary", "can_share", "error", "replies", "share")

    several = True

    def __init__(self, share: Share, *, retry_lost_writes: bool) -> None:
        super().__init__(b"".join(share.payloads), binary=False, repeatable=retry_lost_writes)
        self.share = share
        self.replies: list[Any] = []
        self.error: ClusterError | None = None
        self.can_share = isinstance(share, VolleyShare) and len(self.payload) <= PAYLOAD_BYTES_MAX
        self._binary = share.binary()

    def read(self, connection: AsyncConnection) -> Any:
        return self.replies if connection.next_replies(self._binary, self.replies) else INCOMPLETE

    def is_repeatable(self) -> bool:
        return self.repeatable or Access.WRITE not in self.share.accesses()

    def is_over(self) -> bool:
        """Return whether all replies have arrived or an error has occurred."""
        return self.error is not None or len(self.replies) == len(self.share.payloads)


async def exchange(
    trips: Sequence[AsyncRoundTrip], connections: AsyncConnections, *, deadline_ms: int
) -> None:
    """Run all round trips. Afterwards each has all its replies or an error. Errors are not raised."""
    left_ms, usual_ms = deadline_ms - now_ms(), connections.options.timeout_ms
    shared = left_ms <= usual_ms and all(trip.can_share for trip in trips)
    lines = connections.batch_lines.get_all(trip.share.address for trip in trips) if shared else None
    if lines is not None and left_ms >= usual_ms - LATE_MS_MAX:
        # The connections enforce the timeout themselves, and a cancel scope costs as much as twenty commands.
        return await _ask_all(trips, lines)
    with anyio.CancelScope(deadline=deadline_ms / 1_000):
        if lines is not None:
            await _ask_all(trips, lines)
        elif len(trips) == 1:
            await _make_trip(trips[0], connections, shared)
        else:
            with unwrapped():
                async with anyio.create_task_group() as group:
                    for trip in trips:
                        group.start_soon(_make_trip, trip, connections, shared)
    for trip in trips:
        if not trip.is_over():
            trip.error = late(trip.share.address, was_sent=trip.was_sent)
            if shared:
                connections.batch_lines.replace(trip.share.address)


async def _ask_all(trips: Sequence[AsyncRoundTrip], lines: Sequence[Line]) -> None:
    """Send to all nodes before waiting for the first reply, which is cheaper than one task per node."""
    begun: list[tuple[Line, AsyncRoundTrip]] = []
    finished = 0
    try:
        for line, trip in zip(lines, trips, strict=True):
            line.begin(trip)
            begun.append((line, trip))
        for line, trip in begun:
            try:
                await line.finish(trip)
            except ClusterError as exc:
                trip.error = exc
            finished += 1
    finally:
        for line, trip in begun[finished:]:
            line.forget(trip)


async def _make_trip(trip: AsyncRoundTrip, connections: AsyncConnections, shared: bool) -> None:
    """Run one round trip, opening a connection if necessary."""
    address = trip.share.address
    try:
        if shared:
            await connections.ask_on_new_line(connections.batch_lines, address, trip)
            return
        pool = connections.pool_of(address)
        borrowed: AsyncBorrowed = []
        try:
            connection = await pool.acquire(borrowed, now_ms=now_ms())
            trip.sent_ms = now_ms()
            await connection.exchange(trip.payload, trip.share.binary(), trip.replies)
            pool.release(borrowed)
        except ClusterError:
            if borrowed:
                pool.drop_idle()
            raise
        finally:
            pool.discard(borrowed)
    except ClusterError as exc:
        trip.error = exc
