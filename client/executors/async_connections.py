"""The connections of an async client in one event loop: per node, two multiplexed ones and two pools."""

from collections.abc import Awaitable, Callable, Container
from threading import get_ident
from typing import Any

from pycluster.client.address import Address
from pycluster.client.connections.async_calls import Call, PipelinedCall
from pycluster.client.connections.async_connection import AsyncConnection
from pycluster.client.connections.async_pool import AsyncBorrowed, AsyncConnectionPool
from pycluster.client.connections.async_shared_attempt import SharedAttempt
from pycluster.client.connections.async_spares import SpareConnections
from pycluster.client.connections.event_loop import make_loop_check
from pycluster.client.connections.multiplexer import PAYLOAD_BYTES_MAX, Multiplexer
from pycluster.client.connections.multiplexers import Multiplexers
from pycluster.client.errors import (
    NOT_RESPONDING,
    ClosedError,
    ClusterError,
    ConnectionLostError,
    is_local_timeout,
)
from pycluster.client.protocol.tokens import is_unknown_to_server
from pycluster.client.routing.router import Router
from pycluster.runtime.clock import monotonic_ms


class AsyncConnections:
    """The connections of one client in one event loop. Create it in that loop.

    Attributes:
        multiplexers: One multiplexed connection per node, for single commands.
        batch_multiplexers: A second multiplexed connection per node, for small batches, so that long batch
            replies do not delay single commands.
        slot_fetch: Lets one task at a time fetch the slot table.
        closed: Whether the client has been closed.
        thread_id: The thread in which the loop has last used the client.
        is_current: Returns whether it is called from the loop, in that thread.
    """

    def __init__(self, router: Router, spares: SpareConnections) -> None:
        self._router, self._spares = router, spares
        self.multiplexers = Multiplexers(router.options, spares)
        self.batch_multiplexers = Multiplexers(router.options, spares)
        self.slot_fetch = SharedAttempt("the slot table")
        self.closed = False
        self._pools: dict[tuple[Address, bool], AsyncConnectionPool] = {}
        self.bind_to_thread()

    def bind_to_thread(self) -> None:
        """Record the calling thread. A stopped asyncio loop may continue in another one."""
        self.thread_id, self.is_current = get_ident(), make_loop_check()

    def request(self, call: Call, shared: Multiplexers | None) -> Awaitable[Any]:
        """Send a call and wait for its reply. Pass an error that it raises to :meth:`handle_failure`.

        Args:
            call: The call.
            shared: The multiplexed connections to use if the call is small, or None for a pooled connection.
        """
        if shared is None or len(call.payload) > PAYLOAD_BYTES_MAX:
            return self._request_pooled(call)
        multiplexer = shared.get(call.address, call.progress_ms)
        return self._connect_and_request(call, shared) if multiplexer is None else multiplexer.request(call)

    def open_multiplexer(self, call: Call, shared: Multiplexers | None) -> Multiplexer | None:
        """Return the connection on which :meth:`request` would send the call at once, if there is one."""
        return (
            None
            if shared is None or len(call.payload) > PAYLOAD_BYTES_MAX
            else shared.get(call.address, call.progress_ms)
        )

    async def _connect_and_request(self, call: Call, shared: Multiplexers) -> Any:
        if self.closed:
            raise ClosedError("the client is closed")
        multiplexer = await shared.open(call.address, call)
        try:
            call.start_attempt(monotonic_ms())
            return await multiplexer.request(call)
        finally:
            if self.closed:
                shared.retain(())

    async def _request_pooled(self, call: Call) -> Any:
        pool = self.pool_of(call.address, is_blocking=call.is_blocking)
        borrowed: AsyncBorrowed = []
        try:
            call.pool_silence = None if call.is_blocking else pool.silence
            connection = await pool.acquire(borrowed, call)
            reply = await connection.request(call)
            # A rejected ONCE leaves its transaction open.
            if not (isinstance(call, PipelinedCall) and is_unknown_to_server(reply[-1])):
                pool.release(borrowed)
            return reply
        finally:
            call.pool_silence = None  # a query for the slot table continues with another node
            pool.discard(borrowed)

    def pool_of(self, address: Address, *, is_blocking: bool = False) -> AsyncConnectionPool:
        """Return a node's pool of exclusive (not multiplexed) connections. Raises ClosedError.

        Blocking commands have a pool of their own, so that they take no capacity from other commands.
        It is unbounded, because a wait for a connection would use up the time for which a command blocks.
        """
        pool = self._pools.get((address, is_blocking))
        if pool is None:
            if self.closed:
                raise ClosedError("the client is closed")
            pool = self._pools[address, is_blocking] = AsyncConnectionPool(
                address, self._router, self._spares, is_unbounded=is_blocking
            )
        return pool

    def fail(self, call: PipelinedCall, error: ClusterError) -> None:
        """Store the error of :meth:`request` in the call, and pass it to :meth:`handle_failure`."""
        call.error = error
        self.handle_failure(call.address, error)

    def handle_failure(self, address: Address, error: ClusterError) -> None:
        """Close a node's idle connections after one has failed. Each would waste an attempt of a command."""
        if is_local_timeout(error):
            return
        if isinstance(error, ConnectionLostError) and error.reason == NOT_RESPONDING:
            self._router.refresh.request(unresponsive=address)
        self._spares.drop(address)
        for is_blocking in (False, True):
            if pool := self._pools.get((address, is_blocking)):
                pool.drop_idle()

    def retain(self, known: Container[Address]) -> None:
        """Close connections to nodes that have left the cluster."""
        for key in [key for key in self._pools if key[0] not in known]:
            self._pools.pop(key).close()
        self.multiplexers.retain(known)
        self.batch_multiplexers.retain(known)

    def close(self) -> None:
        """Close all connections. In-flight commands still complete."""
        self.closed = True
        self.retain(())

    def abandon(self, keep: Callable[[AsyncConnection], None]) -> None:
        """Pass each idle connection to ``keep``, in a forked child or after the event loop has closed."""
        while self._pools:
            self._pools.popitem()[1].abandon(keep)
        self.multiplexers.abandon(keep)
        self.batch_multiplexers.abandon(keep)
