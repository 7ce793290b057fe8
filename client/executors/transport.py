"""The first attempt of every command of the blocking client. :class:`Batch` decides on any retry.

After each wait for a server the CPU's caches are cold, so this code costs as much as the system calls. The
accelerator therefore has native versions of :meth:`Transport.send` and :meth:`Transport.send_all`.
"""

from __future__ import annotations

from collections.abc import Container, Sequence
from typing import Any

from pycluster.client.address import Address
from pycluster.client.connections.pool import Borrowed, ConnectionPool
from pycluster.client.errors import ClosedError, ClusterError, ResponseError
from pycluster.client.executors.exchange import Progress, RoundTrip, run_round_trips
from pycluster.client.forks import check_fork
from pycluster.client.options import ReadFrom
from pycluster.client.protocol import accelerator
from pycluster.client.protocol.fan_out import FanOut
from pycluster.client.protocol.request import Request
from pycluster.client.routing.batch_items import Attempt, NodeAttempt
from pycluster.client.routing.router import Router


class Transport:
    """Routes commands and sends them once, on pooled connections. Thread-safe.

    Attributes:
        pools: The connection pool of each node. The accelerator shares this dict.
        closed: Whether the client has been closed.
    """

    def __init__(self, router: Router) -> None:
        self.router = router
        self.reads_from_replicas = router.options.read_from is not ReadFrom.PRIMARY
        self.pools: dict[Address, ConnectionPool] = {}
        self.closed = False

    def send(self, request: Request[Any], payload: bytes | None, now_ms: int, deadline_ms: int) -> Any:
        """Return a command's result, or its failed :class:`Attempt`. ``payload`` overrides its encoding."""
        payload = payload or accelerator.pack_command(request.args)
        address = self.router.address_for_request(request)
        if address is None or address in self.router.refresh.unresponsive:
            return Attempt(request, None, None, address)
        pool = self.pools.get(address) or self.pool_of(address)
        borrowed: Borrowed = []
        try:
            connection = pool.acquire(borrowed, now_ms=now_ms, deadline_ms=deadline_ms)
            reply = connection.call(payload, binary=request.binary, now_ms=now_ms, deadline_ms=deadline_ms)
            pool.release(borrowed)
        except ClusterError as exc:
            if borrowed:
                pool.drop_idle()
            return Attempt(request, None, exc, address)
        finally:
            if borrowed:
                pool.discard(borrowed)
        return Attempt(request, None, reply, address) if isinstance(reply, ResponseError) else reply

    def send_all(self, fan_out: FanOut, now_ms: int, deadline_ms: int) -> list[NodeAttempt]:
        """Store the replies in ``fan_out``, and return the attempts in which any command failed."""
        unsent, trips = [], []
        for address, positions in self.router.group_by_node(fan_out).items():
            if address is None or address in self.router.refresh.unresponsive:
                unsent.append(NodeAttempt(None, positions, [], None))
            else:
                payload = fan_out.commands.join(positions)
                trips.append(RoundTrip(address, payload, fan_out.binary_flags(positions), positions))
        return self._complete(fan_out, trips, now_ms, deadline_ms) + unsent

    def resume(self, request: Request[Any], progress: Progress, now_ms: int, deadline_ms: int) -> Any:
        """Complete a :meth:`send` that the accelerator has started."""
        trip = RoundTrip.resumed(progress, b"\1" if request.binary else b"\0", [])
        run_round_trips([trip], self.pool_of, now_ms, deadline_ms)
        reply = trip.replies[0] if trip.replies else trip.error
        return Attempt(request, None, reply, trip.address) if isinstance(reply, ClusterError) else reply

    def resume_all(
        self, fan_out: FanOut, started: Sequence[tuple[list[int], Progress]], now_ms: int, deadline_ms: int
    ) -> list[NodeAttempt]:
        """Complete a :meth:`send_all` that the accelerator has started."""
        trips = [RoundTrip.resumed(progress, fan_out.binary_flags(at), at) for at, progress in started]
        return self._complete(fan_out, trips, now_ms, deadline_ms)

    def _complete(
        self, fan_out: FanOut, trips: list[RoundTrip], now_ms: int, deadline_ms: int
    ) -> list[NodeAttempt]:
        run_round_trips(trips, self.pool_of, now_ms, deadline_ms)
        return [
            NodeAttempt(trip.address, trip.positions, trip.replies, trip.error)
            for trip in trips
            if not accelerator.store_results(fan_out.replies, trip.positions, trip.replies)
        ]

    def pool_of(self, address: Address) -> ConnectionPool:
        """Return the node's connection pool. Raises ClosedError."""
        check_fork()
        pool = self.pools.get(address)
        if pool is None:
            pool = self.pools.setdefault(address, ConnectionPool(address, self.router.options))
        if self.closed:  # after a concurrent close(), nothing else would close this pool
            self.pools.pop(address, None)
            pool.close()
            raise ClosedError("the client is closed")
        return pool

    def retain(self, known: Container[Address]) -> None:
        """Close the pools of all nodes that are not in ``known``."""
        for address in list(self.pools):
            if address not in known and (pool := self.pools.pop(address, None)):
                pool.close()
