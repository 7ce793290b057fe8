"""All connections of an async client: per node, two multiplexed connections and a pool."""

from __future__ import annotations

from collections.abc import Container
from typing import Any

import anyio

from pycluster.client.address import Address
from pycluster.client.connections.async_pool import AsyncBorrowed, AsyncConnectionPool
from pycluster.client.connections.event_loop import now_ms
from pycluster.client.connections.multiplexer import Call
from pycluster.client.connections.multiplexers import Multiplexers
from pycluster.client.errors import FREE_CONNECTION, ClosedError, ClusterError, DeadlineExceededError
from pycluster.client.options import ClientOptions


def timeout_error(address: Address, *, was_sent: bool) -> DeadlineExceededError:
    """Build the timeout error for a command. A command that was never sent was waiting for a connection."""
    return DeadlineExceededError(
        "the reply" if was_sent else FREE_CONNECTION, address, maybe_executed=was_sent
    )


class AsyncConnections:
    """The connections of one client. Use them from one event loop at a time.

    Attributes:
        options: The client's settings.
        multiplexers: One multiplexed connection per node, for single commands.
        batch_multiplexers: A second multiplexed connection per node, for small batches, so that long batch
            replies do not delay single commands.
        closed: Whether the client has been closed.
    """

    def __init__(self, options: ClientOptions) -> None:
        self.options = options
        self.multiplexers = Multiplexers(options)
        self.batch_multiplexers = Multiplexers(options)
        self.closed = False
        self._pools: dict[Address, AsyncConnectionPool] = {}

    def pool_of(self, address: Address) -> AsyncConnectionPool:
        """Return the node's pool of exclusive (not multiplexed) connections. Raises ClosedError."""
        return self._pools.get(address) or self._make_pool(address)

    def _make_pool(self, address: Address) -> AsyncConnectionPool:
        if self.closed:
            raise ClosedError("the client is closed")
        pool = self._pools[address] = AsyncConnectionPool(address, self.options)
        return pool

    async def request_multiplexed(self, pool: Multiplexers, address: Address, call: Call, end_ms: int) -> Any:
        """Open a multiplexed connection if necessary, then send ``call`` as :meth:`Multiplexer.request` does.

        ``end_ms`` limits both steps. The connection takes over a fail-fast limit, because it detects silence.
        """
        if self.closed:
            raise ClosedError("the client is closed")
        with anyio.CancelScope(deadline=end_ms / 1_000) as scope:
            multiplexer = await pool.open(address)
            if call.limit_ms:
                scope.deadline += (self.options.timeout_ms - call.limit_ms) / 1_000
                call.limit_ms = max(1, end_ms - now_ms())
            try:
                return await multiplexer.request(call)
            finally:
                if self.closed:
                    pool.close()
        raise timeout_error(address, was_sent=call.was_sent)

    async def request_pooled(
        self, address: Address, payload: bytes, binary: bool, start_ms: int, deadline_ms: int, fail_fast: bool
    ) -> Any:
        """Send one command on a pooled connection and wait for its reply."""
        pool = self.pool_of(address)
        borrowed: AsyncBorrowed = []
        was_sent = False
        with anyio.CancelScope(deadline=deadline_ms / 1_000) as scope:
            try:
                connection = await pool.acquire(borrowed, now_ms=start_ms)
                connection.fail_fast_scope = scope if fail_fast else None
                was_sent = True
                reply = await connection.call(payload, binary=binary)
                pool.release(borrowed)
            except ClusterError:
                if borrowed:
                    # The idle connections have probably failed too, and each would waste one attempt of a
                    # later command.
                    pool.drop_idle()
                raise
            finally:
                pool.discard(borrowed)
            return reply
        pool.drop_idle()
        raise timeout_error(address, was_sent=was_sent)

    def drop_idle(self, address: Address) -> None:
        """Close a node's idle pooled connections, which have probably failed along with the node's
        multiplexed connection.
        """
        if pool := self._pools.get(address):
            pool.drop_idle()

    def is_unresponsive(self, address: Address) -> bool:
        """Return whether either multiplexed connection to the node has been marked as unresponsive."""
        return self.multiplexers.is_unresponsive(address) or self.batch_multiplexers.is_unresponsive(address)

    def retain(self, known: Container[Address]) -> None:
        """Close connections to nodes that have left the cluster."""
        for address in [address for address in self._pools if address not in known]:
            self._pools.pop(address).close()
        self.multiplexers.retain(known)
        self.batch_multiplexers.retain(known)

    def close(self) -> None:
        """Close all connections. In-flight commands still complete."""
        self.closed = True
        self.retain(())

    def abandon(self) -> None:
        """Close this process's socket descriptors, in a forked child or after the event loop has stopped."""
        for pool in self._pools.values():
            pool.abandon()
        self._pools = {}
        self.multiplexers.abandon()
        self.batch_multiplexers.abandon()
