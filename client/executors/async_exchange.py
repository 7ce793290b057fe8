"""One round of a batch: sends its commands to all nodes concurrently and collects the replies."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any, Final

import anyio

from pycluster.client.address import Address
from pycluster.client.connections.async_connection import AsyncConnection
from pycluster.client.connections.async_pool import AsyncBorrowed
from pycluster.client.connections.async_readiness import unwrap_exception_group
from pycluster.client.connections.event_loop import now_ms
from pycluster.client.connections.multiplexer import PAYLOAD_BYTES_MAX, Call, Multiplexer
from pycluster.client.connections.multiplexers import Multiplexers
from pycluster.client.errors import ClusterError
from pycluster.client.executors.async_connections import AsyncConnections, timeout_error
from pycluster.client.protocol.resp import INCOMPLETE
from pycluster.client.protocol.tokens import is_unknown_to_server
from pycluster.client.routing.batch_items import FanOutNodeBatch, NodeBatch

DEADLINE_SLACK_MS: Final = 10
"""How far a batch may overrun its deadline.

Preparing the batch uses part of the timeout, but a multiplexed connection always applies the full timeout.
"""


class AsyncRoundTrip(Call):
    """The round trip for one node's part of a batch.

    Attributes:
        address: The node.
        binary_flags: One flag per command; see ``Channel.next_replies``.
        replies: The replies received so far.
        error: The error that ended the round trip, if any.
        can_multiplex: Whether this part is small enough for a multiplexed connection. Only fan-outs qualify,
            because other batches may contain blocking commands.
    """

    __slots__ = ("_is_safe", "address", "binary_flags", "can_multiplex", "error", "replies")

    is_batch = True

    def __init__(
        self,
        address: Address,
        payload: bytes,
        binary_flags: bytes,
        is_safe: Callable[[], bool],
        repeatable: bool,
    ) -> None:
        Call.__init__(self, payload, False, repeatable)
        self.address, self.binary_flags, self._is_safe = address, binary_flags, is_safe
        self.replies: list[Any] = []
        self.error: ClusterError | None = None
        self.can_multiplex = len(payload) <= PAYLOAD_BYTES_MAX

    @classmethod
    def for_share(cls, share: NodeBatch, retry_lost_writes: bool) -> AsyncRoundTrip:
        """Return the round trip for one node's part of a round."""
        payload, flags = b"".join(share.payloads), share.binary_reply_flags()
        trip = cls(share.address, payload, flags, share.is_retry_safe, retry_lost_writes)
        trip.can_multiplex &= isinstance(share, FanOutNodeBatch)
        return trip

    def read(self, connection: AsyncConnection) -> Any:
        return self.replies if connection.next_replies(self.binary_flags, self.replies) else INCOMPLETE

    def is_retry_safe(self) -> bool:
        return self.repeatable or self._is_safe()

    def is_done(self) -> bool:
        """Return whether all replies have arrived or an error has occurred."""
        return self.error is not None or len(self.replies) == len(self.binary_flags)


async def run_round_trips(
    trips: Sequence[AsyncRoundTrip], connections: AsyncConnections, shared: Multiplexers, *, deadline_ms: int
) -> None:
    """Run all round trips. Afterwards each round trip has all its replies or an error. Errors are not
    raised. Small round trips use the ``shared`` connections.
    """
    remaining_ms, default_timeout_ms = deadline_ms - now_ms(), connections.options.timeout_ms
    multiplexed = remaining_ms <= default_timeout_ms and all(trip.can_multiplex for trip in trips)
    multiplexers = [found for trip in trips if multiplexed and (found := shared.get(trip.address))]
    if len(multiplexers) == len(trips) and remaining_ms >= default_timeout_ms - DEADLINE_SLACK_MS:
        # The connections enforce the timeout themselves, and a cancel scope costs as much as twenty commands.
        return await request_all(trips, multiplexers)
    usable = shared if multiplexed else None
    if len(multiplexers) == len(trips) and not any(trip.limit_ms for trip in trips):
        with anyio.CancelScope(deadline=deadline_ms / 1_000):
            await request_all(trips, multiplexers)
    elif len(trips) == 1:
        await _run_trip(trips[0], connections, usable, deadline_ms)
    else:
        with unwrap_exception_group():
            async with anyio.create_task_group() as group:
                for trip in trips:
                    group.start_soon(_run_trip, trip, connections, usable, deadline_ms)
    for trip in trips:
        if not trip.is_done():
            trip.error = timeout_error(trip.address, was_sent=trip.was_sent)
        if multiplexed and isinstance(trip.error, TimeoutError):
            shared.force_reconnect(trip.address)


async def request_all(trips: Sequence[AsyncRoundTrip], multiplexers: Sequence[Multiplexer]) -> None:
    """Send to all nodes before waiting for the first reply, which is cheaper than one task per node."""
    count = 0  # the number of submitted round trips that have not been awaited
    try:
        for multiplexer in multiplexers:
            multiplexer.submit(trips[count])
            count += 1
        # Once the last node has replied, the earlier nodes usually have too, so the task suspends once.
        while count:
            try:
                await multiplexers[count - 1].wait_reply(trips[count - 1])
            except ClusterError as exc:
                trips[count - 1].error = exc
            count -= 1
    except BaseException:
        for index in range(count):
            multiplexers[index].cancel(trips[index])
        raise


async def _run_trip(
    trip: AsyncRoundTrip, connections: AsyncConnections, shared: Multiplexers | None, end_ms: int
) -> None:
    """Run one round trip, opening a connection if necessary."""
    address = trip.address
    try:
        if shared is not None:
            await connections.request_multiplexed(shared, address, trip, end_ms)
            return
        with anyio.CancelScope(deadline=end_ms / 1_000) as scope:
            pool = connections.pool_of(address)
            borrowed: AsyncBorrowed = []
            try:
                connection = await pool.acquire(borrowed, now_ms=now_ms())
                trip.sent_ms, connection.fail_fast_scope = now_ms(), scope if trip.limit_ms else None
                await connection.exchange(trip.payload, trip.binary_flags, trip.replies)
                if not is_unknown_to_server(trip.replies[-1]):  # a rejected ONCE leaves its transaction open
                    pool.release(borrowed)
            except ClusterError:
                if borrowed:
                    pool.drop_idle()
                raise
            finally:
                pool.discard(borrowed)
    except ClusterError as exc:
        trip.error = exc
