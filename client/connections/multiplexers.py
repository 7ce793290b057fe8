"""The async client's multiplexed connections, one per node."""

from __future__ import annotations

from collections.abc import Container

import anyio
import attrs

from pycluster.client.address import Address
from pycluster.client.connections.async_connection import AsyncConnection
from pycluster.client.connections.async_readiness import is_proactor
from pycluster.client.connections.event_loop import asyncio_loop
from pycluster.client.connections.multiplexer import Multiplexer
from pycluster.client.errors import ClusterError
from pycluster.client.events import Reconnected
from pycluster.client.forks import defer_forks
from pycluster.client.options import ClientOptions


@attrs.define(eq=False)
class _ConnectAttempt:
    """A connection attempt that one task makes on behalf of all waiting tasks.

    Attributes:
        done: Set when the attempt finishes.
        error: The connection error, or None if the attempt succeeded or was cancelled.
    """

    done: anyio.Event = attrs.field(factory=anyio.Event)
    error: ClusterError | None = None


class Multiplexers:
    """Opens multiplexed connections on demand. Use it from one event loop at a time."""

    def __init__(self, options: ClientOptions) -> None:
        self._options = options
        self._multiplexers: dict[Address, Multiplexer] = {}
        self._attempts: dict[Address, _ConnectAttempt] = {}

    def get(self, address: Address) -> Multiplexer | None:
        """Return the connection to a node, or None if there is no usable connection."""
        multiplexer = self._multiplexers.get(address)
        return multiplexer if multiplexer is not None and multiplexer.is_usable() else None

    async def open(self, address: Address) -> Multiplexer:
        """Connect, or wait for another task's attempt. The caller is responsible for the timeout.

        Raises:
            ConnectionFailedError, AuthenticationError, LoadingError: see :meth:`AsyncConnection.open`.
        """
        while True:
            if multiplexer := self.get(address):
                return multiplexer
            attempt = self._attempts.get(address)
            if attempt is None or attempt.done.is_set():
                attempt = _ConnectAttempt()
                try:
                    return await self._open(address, attempt)
                finally:
                    attempt.done.set()  # a signal handler's exception can skip the cleanup in `_open`
            await attempt.done.wait()
            if attempt.error is not None:
                raise attempt.error

    async def _open(self, address: Address, attempt: _ConnectAttempt) -> Multiplexer:
        self._attempts[address] = attempt
        try:
            connection = await AsyncConnection.open(address, self._options)
            old = self._multiplexers.get(address)
            multiplexer = self._multiplexers[address] = _make_multiplexer(
                connection, self._options.timeout_ms
            )
            if old is not None:
                old.close()
                self._options.tell(Reconnected(address))
            return multiplexer
        except ClusterError as exc:
            attempt.error = exc
            raise
        finally:
            self._attempts.pop(address, None)
            attempt.done.set()

    def force_reconnect(self, address: Address) -> None:
        """Make the next command open a new connection. In-flight commands still get their replies."""
        if multiplexer := self._multiplexers.get(address):
            multiplexer.close()

    def is_unresponsive(self, address: Address) -> bool:
        """Return whether the node's connection has been marked as unresponsive."""
        multiplexer = self._multiplexers.get(address)
        return multiplexer is not None and multiplexer.unresponsive

    def retain(self, known: Container[Address]) -> None:
        """Close connections to nodes that have left the cluster."""
        for address in [address for address in self._multiplexers if address not in known]:
            self._multiplexers.pop(address).close()

    def close(self) -> None:
        """Close each connection once its in-flight commands have their replies."""
        self.retain(())

    def abandon(self) -> None:
        """Close this process's socket descriptors, in a forked child or after the event loop has stopped."""
        for multiplexer in self._multiplexers.values():
            multiplexer.abandon()
        self._multiplexers, self._attempts = {}, {}


@defer_forks()
def _make_multiplexer(connection: AsyncConnection, timeout_ms: int) -> Multiplexer:
    if is_proactor(asyncio_loop()):
        from pycluster.client.connections.proactor_multiplexer import ProactorMultiplexer

        return ProactorMultiplexer(connection, timeout_ms)
    if asyncio_loop() is not None:
        from pycluster.client.connections.asyncio_multiplexer import AsyncioMultiplexer

        return AsyncioMultiplexer(connection, timeout_ms)
    from pycluster.client.connections.trio_multiplexer import TrioMultiplexer

    return TrioMultiplexer(connection, timeout_ms)
