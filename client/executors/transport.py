"""The first attempt of every command of the blocking client. :class:`Batch` decides on any retry.

After each wait for a server the CPU's caches are cold, so this code costs as much as the system calls. The
accelerator therefore has native versions of the three ``send`` methods, which differ only in their input.
"""

from collections.abc import Collection, Container, Sequence
from typing import Any

from pycluster.client.address import Address
from pycluster.client.connections.pool import Borrowed, ConnectionPool
from pycluster.client.errors import ClosedError, ClusterError, ResponseError, is_local_timeout
from pycluster.client.executors.exchange import Progress, RoundTrip, run_round_trips
from pycluster.client.forks import IS_CURRENT, check_fork
from pycluster.client.protocol import accelerator
from pycluster.client.protocol.fan_out import FanOut
from pycluster.client.protocol.request import Request
from pycluster.client.protocol.tokens import TokenSession
from pycluster.client.routing.batch_items import Attempt, NodeAttempt
from pycluster.client.routing.batch_tokens import add_tokens, fan_out_deadline_ms
from pycluster.client.routing.redirects import attempt_deadline_ms
from pycluster.client.routing.router import Router
from pycluster.client.routing.small_chunks import plan_small_chunk
from pycluster.client.time_limit import TimeLimit

type Budget = tuple[int, int | None]
"""The ``timeout_ms`` and ``retries_max`` of ``Executor.call``, which cost less than a ``TimeLimit``."""
type ChunkOutcome = list[Any] | tuple[FanOut, TokenSession | None, list[NodeAttempt]]
"""The results, or else the commands, their token session, which the caller releases, and any failures."""
type Started = Sequence[tuple[list[int], Progress]]
"""The round trips that the accelerator has left unfinished, with the positions of their commands."""


class Transport:
    """Routes commands and sends them once, on pooled connections. Thread-safe.

    Attributes:
        pools: The connection pool of each node. The accelerator shares this dict.
        blocking_pools: Each node's pool for commands such as BLPOP, which would starve other commands. It is
            unbounded, because a wait for a connection would use up the time for which a command blocks.
        closed: Whether the client has been closed.
    """

    def __init__(self, router: Router) -> None:
        self.router, self._timeout_ms = router, router.options.timeout_ms
        self.reads_from_replicas = router.reads_from_replicas
        self.pools: dict[Address, ConnectionPool] = {}
        self.blocking_pools: dict[Address, ConnectionPool] = {}
        self.closed = False

    def limit_of(
        self, now_ms: int, budget: Budget, block_ms: int = 0, with_token: bytes | None = None
    ) -> TimeLimit:
        """Return the limit of a call, or of the first attempt of a command that is encoded ``with_token``."""
        silence_ms, retries_max = budget
        end_ms = now_ms + (silence_ms if retries_max is None else self._timeout_ms + block_ms)
        if with_token is not None:
            silence_ms = attempt_deadline_ms(0, silence_ms, block_ms=block_ms, payload_bytes=len(with_token))
        return TimeLimit(now_ms, silence_ms, end_ms, retries_max is not None, block_ms)

    def send(self, request: Request[Any], payload: bytes | None, now_ms: int, budget: Budget) -> Any:
        """Return a command's result, or its failed :class:`Attempt`. ``payload`` has its token, if any."""
        limit = self.limit_of(now_ms, budget, request.block_ms, payload)
        payload = payload or accelerator.pack_command(request.args)
        address = self.router.address_for_request(request)
        if address is None or address in self.router.refresh.unresponsive:
            return Attempt(request, None, None, address)
        pool = (not limit.block_ms and self.pools.get(address)) or self.pool_of(address, limit.block_ms > 0)
        borrowed: Borrowed = []
        try:
            reply = pool.acquire(borrowed, now_ms, limit).call(payload, request.binary, limit)
            pool.release(borrowed)
        except ClusterError as exc:
            if borrowed and not is_local_timeout(exc):
                pool.drop_idle()
            return Attempt(request, None, exc, address)
        finally:
            if borrowed:
                pool.discard(borrowed)
        return Attempt(request, None, reply, address) if isinstance(reply, ResponseError) else reply

    def resume(
        self, request: Request[Any], payload: bytes | None, progress: Progress, now_ms: int, budget: Budget
    ) -> Any:
        """Complete a :meth:`send` that the accelerator has started."""
        trip = RoundTrip.resumed(progress, b"\1" if request.binary else b"\0", [])
        run_round_trips([trip], self.pool_of, now_ms, self.limit_of(now_ms, budget, 0, payload))
        reply = trip.replies[0] if trip.replies else trip.error
        return Attempt(request, None, reply, trip.address) if isinstance(reply, ClusterError) else reply

    def send_all(
        self, fan_out: FanOut, now_ms: int, budget: Budget, started: Started | None = None
    ) -> list[NodeAttempt]:
        """Store the replies in ``fan_out``, and return the attempts in which any command failed.

        With ``started``, only complete those round trips.
        """
        unsent, trips = (
            [],
            [RoundTrip.resumed(one, fan_out.binary_flags(at), at) for at, one in started or ()],
        )
        for address, positions in () if started else self.router.group_by_node(fan_out).items():
            if address is None or address in self.router.refresh.unresponsive:
                unsent.append(NodeAttempt(None, positions, [], None))
            else:
                payload = fan_out.commands.join(positions)
                trips.append(RoundTrip(address, payload, fan_out.binary_flags(positions), positions))
        limit = self.limit_of(now_ms, budget)
        if fan_out.with_token:
            limit = limit.for_step(fan_out_deadline_ms(fan_out, 0, limit.silence_ms))
        return self._complete(fan_out.replies, trips, now_ms, limit) + unsent

    def send_chunk(self, requests: Sequence[Request[Any]], now_ms: int, budget: Budget) -> ChunkOutcome:
        """Send as many requests as fit into a chunk, with the tokens that they need."""
        if shares := plan_small_chunk(self.router, requests):
            trips = [RoundTrip(address, *share) for address, share in shares.items()]
            replies: list[Any] = [None] * len(requests)
            failed = self._complete(replies, trips, now_ms, self.limit_of(now_ms, budget))
            return (self._fan_out_of(requests, replies), None, failed) if failed else replies
        fan_out = self._fan_out_of(requests)
        return fan_out, add_tokens(fan_out, self.router.options), self.send_all(fan_out, now_ms, budget)

    def resume_chunk(
        self,
        requests: Sequence[Request[Any]],
        session: TokenSession | None,
        replies: list[Any],
        started: Started,
        now_ms: int,
        budget: Budget,
    ) -> ChunkOutcome:
        """Complete a :meth:`send_chunk` that the accelerator has started."""
        fan_out = self._fan_out_of(requests, replies)
        if session is not None:
            fan_out.with_token = frozenset(fan_out.token_eligible or ())
        return fan_out, session, self.send_all(fan_out, now_ms, budget, started)

    def _fan_out_of(self, requests: Sequence[Request[Any]], replies: list[Any] | None = None) -> FanOut:
        fan_out = FanOut.from_chunk(requests, self.router.options.decode_responses, self.reads_from_replicas)
        fan_out.replies = replies or fan_out.replies
        return fan_out

    def _complete(
        self, replies: list[Any], trips: Collection[RoundTrip], now_ms: int, limit: TimeLimit
    ) -> list[NodeAttempt]:
        run_round_trips(trips, self.pool_of, now_ms, limit)
        failed = []
        for trip in trips:
            if not accelerator.store_results(replies, trip.positions, trip.replies):
                failed.append(NodeAttempt(trip.address, trip.positions, trip.replies, trip.error))
        return failed

    def pool_of(self, address: Address, is_blocking: bool = False) -> ConnectionPool:
        """Return the node's pool for ordinary or for blocking commands. Raises ClosedError."""
        if not IS_CURRENT[0]:
            check_fork()
        pools = self.blocking_pools if is_blocking else self.pools
        pool = pools.get(address) or pools.setdefault(address, self.new_pool(address, is_blocking))
        if self.closed:  # after a concurrent close(), nothing else would close this pool
            pools.pop(address, None)
            pool.close()
            raise ClosedError("the client is closed")
        return pool

    def new_pool(self, address: Address, is_blocking: bool = False) -> ConnectionPool:
        """Create a pool, which the caller closes."""
        return ConnectionPool(address, self.router.options, self.router.has_outage, is_unbounded=is_blocking)

    def retain(self, known: Container[Address]) -> None:
        """Close the pools of all nodes that are not in ``known``."""
        for pools in (self.pools, self.blocking_pools):
            for address in list(pools):
                if address not in known and (pool := pools.pop(address, None)):
                    pool.close()

    def abandon(self) -> None:
        """Drop the connections in a forked child. The parent still uses them, and their threads are gone."""
        for pools in (self.pools, self.blocking_pools):
            for pool in pools.values():
                pool.abandon()
            pools.clear()
