"""The first attempt of every command of the blocking client. :class:`Batch` decides on any retry.

After each wait for a server the CPU's caches are cold, so this code costs as much as the system calls. The
accelerator therefore has native versions of the three ``send`` methods, which differ only in their input.
"""

from __future__ import annotations

from collections.abc import Collection, Container, Sequence
from typing import Any, TypeAlias

from pycluster.client.address import Address
from pycluster.client.connections.pool import Borrowed, ConnectionPool
from pycluster.client.errors import ClosedError, ClusterError, ResponseError
from pycluster.client.executors.exchange import Progress, RoundTrip, run_round_trips
from pycluster.client.forks import IS_CURRENT, check_fork
from pycluster.client.protocol import accelerator
from pycluster.client.protocol.fan_out import FanOut
from pycluster.client.protocol.request import Request
from pycluster.client.protocol.tokens import TokenSession
from pycluster.client.routing.batch_items import Attempt, NodeAttempt
from pycluster.client.routing.batch_tokens import add_tokens, fan_out_deadline_ms
from pycluster.client.routing.router import Router
from pycluster.client.routing.small_chunks import plan_small_chunk

ChunkOutcome: TypeAlias = list[Any] | tuple[FanOut, TokenSession | None, list[NodeAttempt]]
"""The results, or what a retry needs: the commands, their token session, which the caller releases, and the
failed attempts.
"""
Started: TypeAlias = Sequence[tuple[list[int], Progress]]
"""The round trips that the accelerator has left unfinished, with the positions of their commands."""


class Transport:
    """Routes commands and sends them once, on pooled connections. Thread-safe.

    Attributes:
        pools: The connection pool of each node. The accelerator shares this dict.
        closed: Whether the client has been closed.
    """

    def __init__(self, router: Router) -> None:
        self.router, self._timeout_ms = router, router.options.timeout_ms
        self.reads_from_replicas = router.reads_from_replicas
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

    def send_all(
        self, fan_out: FanOut, now_ms: int, deadline_ms: int, latest_ms: int = 0
    ) -> list[NodeAttempt]:
        """Store the replies in ``fan_out``, and return the attempts in which any command failed."""
        unsent, trips = [], []
        for address, positions in self.router.group_by_node(fan_out).items():
            if address is None or address in self.router.refresh.unresponsive:
                unsent.append(NodeAttempt(None, positions, [], None))
            else:
                payload = fan_out.commands.join(positions)
                trips.append(RoundTrip(address, payload, fan_out.binary_flags(positions), positions))
        return self._complete(fan_out.replies, trips, now_ms, deadline_ms, latest_ms) + unsent

    def send_chunk(self, requests: Sequence[Request[Any]], now_ms: int, deadline_ms: int) -> ChunkOutcome:
        """Send as many requests as fit into a chunk, with the tokens that they need."""
        options, latest_ms = self.router.options, now_ms + self._timeout_ms
        if shares := plan_small_chunk(self.router, requests):
            trips = [RoundTrip(address, *share) for address, share in shares.items()]
            replies: list[Any] = [None] * len(requests)
            if not (failed := self._complete(replies, trips, now_ms, deadline_ms, latest_ms)):
                return replies
            fan_out = FanOut.from_chunk(requests, options.decode_responses, self.reads_from_replicas)
            fan_out.replies = replies
            return fan_out, None, failed
        fan_out = FanOut.from_chunk(requests, options.decode_responses, self.reads_from_replicas)
        session = add_tokens(fan_out, options)
        failed = self.send_all(fan_out, now_ms, fan_out_deadline_ms(fan_out, now_ms, deadline_ms), latest_ms)
        return self._outcome(fan_out, session, failed)

    def resume(self, request: Request[Any], progress: Progress, now_ms: int, deadline_ms: int) -> Any:
        """Complete a :meth:`send` that the accelerator has started."""
        trip = RoundTrip.resumed(progress, b"\1" if request.binary else b"\0", [])
        run_round_trips([trip], self.pool_of, now_ms, deadline_ms, now_ms + self._timeout_ms)
        reply = trip.replies[0] if trip.replies else trip.error
        return Attempt(request, None, reply, trip.address) if isinstance(reply, ClusterError) else reply

    def resume_all(
        self, fan_out: FanOut, started: Started, now_ms: int, deadline_ms: int, latest_ms: int = 0
    ) -> list[NodeAttempt]:
        """Complete a :meth:`send_all` that the accelerator has started."""
        trips = [RoundTrip.resumed(progress, fan_out.binary_flags(at), at) for at, progress in started]
        return self._complete(fan_out.replies, trips, now_ms, deadline_ms, latest_ms)

    def resume_chunk(
        self,
        requests: Sequence[Request[Any]],
        session: TokenSession | None,
        replies: list[Any],
        started: Started,
        now_ms: int,
        deadline_ms: int,
    ) -> ChunkOutcome:
        """Complete a :meth:`send_chunk` that the accelerator has started."""
        fan_out = FanOut.from_chunk(requests, self.router.options.decode_responses, self.reads_from_replicas)
        fan_out.replies = replies
        if session is not None:
            fan_out.with_token = frozenset(fan_out.token_eligible or ())
        end_ms = fan_out_deadline_ms(fan_out, now_ms, deadline_ms)
        failed = self.resume_all(fan_out, started, now_ms, end_ms, now_ms + self._timeout_ms)
        return self._outcome(fan_out, session, failed)

    def _outcome(
        self, fan_out: FanOut, session: TokenSession | None, failed: list[NodeAttempt]
    ) -> ChunkOutcome:
        if failed:
            return fan_out, session, failed
        if session is not None:
            self.router.options.tokens.release(session)
        return fan_out.results()

    def _complete(
        self, replies: list[Any], trips: Collection[RoundTrip], now_ms: int, deadline_ms: int, latest_ms: int
    ) -> list[NodeAttempt]:
        run_round_trips(trips, self.pool_of, now_ms, deadline_ms, latest_ms)
        failed = []
        for trip in trips:
            if not accelerator.store_results(replies, trip.positions, trip.replies):
                failed.append(NodeAttempt(trip.address, trip.positions, trip.replies, trip.error))
        return failed

    def pool_of(self, address: Address) -> ConnectionPool:
        """Return the node's connection pool. Raises ClosedError."""
        if not IS_CURRENT[0]:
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
