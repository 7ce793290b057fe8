"""The first attempt of a few commands in a blocking client: one write per node, and then all the reads.

It uses only idle connections. A thread that waited for a connection while holding another could deadlock.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

from pycluster.client.address import Address
from pycluster.client.connections.connection import Connection
from pycluster.client.connections.pool import Borrowed, ConnectionPool
from pycluster.client.errors import ClusterError, ConnectionFailedError, ConnectionLostError, ResponseError
from pycluster.client.protocol import accelerator
from pycluster.client.protocol.request import PackedRead, Request
from pycluster.client.protocol.resp import UNANSWERED
from pycluster.client.routing.router import Router


def scatter_gather(
    requests: Sequence[Request[Any]],
    router: Router,
    pools: Mapping[Address, ConnectionPool],
    now_ms: int,
    deadline_ms: int,
) -> tuple[list[Any], dict[int, tuple[Exception | None, Address | None]]]:
    """Send the commands that need no idempotency token and whose node has an idle connection.

    Returns:
        The replies, and for the position of each command without a result, its error and its node. The error
        is None if the command was not sent.
    """
    replies: list[Any] = [UNANSWERED] * len(requests)
    failed: dict[int, tuple[Exception | None, Address | None]] = {}
    shares: dict[ConnectionPool, tuple[bytes, tuple[int, ...]]] = {}
    unresponsive = router.refresh.unresponsive
    for position, request in enumerate(requests):
        if type(request) is PackedRead:
            payload, address = request.payload, router.slots.primary(request.slot)
        else:
            payload, address = accelerator.pack_command(request.args), router.address_for_request(request)
            if not request.is_repeatable_without_token(router.options.tokens.covers_overwrites):
                address = None
        if address is None or address in unresponsive or (pool := pools.get(address)) is None:
            failed[position] = None, None
        elif pool in shares:
            shares[pool] = shares[pool][0] + payload, (*shares[pool][1], position)
        else:
            shares[pool] = payload, (position,)
    held: list[tuple[ConnectionPool, Borrowed]] = []
    sent: list[tuple[ConnectionPool, Borrowed, Connection, tuple[int, ...]]] = []
    try:
        for pool, (payload, positions) in shares.items():
            borrowed: Borrowed = []
            held.append((pool, borrowed))
            if (connection := pool.try_acquire(borrowed, now_ms)) is None:
                failed |= dict.fromkeys(positions, (None, None))
                continue
            try:
                connection.write(payload, deadline_ms=deadline_ms)
                sent.append((pool, borrowed, connection, positions))
            except ClusterError as exc:
                # The first of several commands may have been sent in full.
                is_ambiguous = len(positions) > 1 and isinstance(exc, ConnectionFailedError)
                error = ConnectionLostError(pool.address, str(exc)) if is_ambiguous else exc
                failed |= dict.fromkeys(positions, (error, pool.address))
                pool.drop_idle()
        for pool, borrowed, connection, positions in sent:
            try:
                for position in positions:
                    if position == positions[0]:
                        reply = connection.read_expected(requests[position].binary, deadline_ms)
                    else:
                        reply = connection.read(binary=requests[position].binary, deadline_ms=deadline_ms)
                    replies[position] = reply
                    if isinstance(reply, ResponseError):
                        failed[position] = reply, pool.address
                pool.release(borrowed)
            except ClusterError as exc:
                failed |= {one: (exc, pool.address) for one in positions if replies[one] is UNANSWERED}
                pool.drop_idle()  # the idle connections have probably failed too
    finally:
        for pool, borrowed in held:
            if borrowed:
                pool.discard(borrowed)
    return replies, failed
