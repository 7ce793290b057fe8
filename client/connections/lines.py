"""The async client's multiplexed connections, one per node."""

from __future__ import annotations

from collections.abc import Container, Iterable

import anyio
import attrs

from pycluster.client.address import Address
from pycluster.client.connections.async_connection import AsyncConnection
from pycluster.client.connections.event_loop import asyncio_loop
from pycluster.client.connections.line import Line
from pycluster.client.errors import ClusterError
from pycluster.client.events import Reconnected
from pycluster.client.options import ClientOptions


@attrs.define(eq=False)
class _Opening:
    """A connection attempt that one task makes on behalf of all waiting tasks.

    Attributes:
        over: Set when the attempt finishes.
        error: The connection error, or None if the attempt succeeded or was cancelled.
    """

    over: anyio.Event = attrs.field(factory=anyio.Event)
    error: ClusterError | None = None


class Lines:
    """Opens multiplexed connections on demand. Use it from one event loop at a time."""

    def __init__(self, options: ClientOptions) -> None:
        self._options = options
        self._lines: dict[Address, Line] = {}
        self._openings: dict[Address, _Opening] = {}

    def get(self, address: Address) -> Line | None:
        """Return the connection to a node, or None if there is no usable connection."""
        line = self._lines.get(address)
        return line if line is not None and line.is_usable() else None

    def get_all(self, addresses: Iterable[Address]) -> list[Line] | None:
        """Return the connections to all ``addresses``, or None if any node has no usable connection."""
        lines = []
        for address in addresses:
            line = self.get(address)
            if line is None:
                return None
            lines.append(line)
        return lines

    async def open(self, address: Address) -> Line:
        """Connect, or wait for another task's attempt. The caller is responsible for the timeout.

        Raises:
            ConnectionFailedError, AuthenticationError, LoadingError: see :meth:`AsyncConnection.open`.
        """
        while True:
            if line := self.get(address):
                return line
            opening = self._openings.get(address)
            if opening is None:
                return await self._open(address)
            await opening.over.wait()
            if opening.error is not None:
                raise opening.error

    async def _open(self, address: Address) -> Line:
        opening = self._openings[address] = _Opening()
        try:
            connection = await AsyncConnection.open(address, self._options)
            old = self._lines.get(address)
            line = self._lines[address] = _make_line(connection, self._options.timeout_ms)
            if old is not None:
                old.close()
                self._options.tell(Reconnected(address))
            return line
        except ClusterError as exc:
            opening.error = exc
            raise
        finally:
            self._openings.pop(address, None)
            opening.over.set()

    def replace(self, address: Address) -> None:
        """Make the next command open a new connection. In-flight commands still get their replies."""
        if line := self._lines.get(address):
            line.close()

    def is_silent(self, address: Address) -> bool:
        """Return whether the node's connection has been marked as unresponsive."""
        line = self._lines.get(address)
        return line is not None and line.silent

    def keep(self, known: Container[Address]) -> None:
        """Close connections to nodes that have left the cluster."""
        for address in [address for address in self._lines if address not in known]:
            self._lines.pop(address).close()

    def close(self) -> None:
        """Close each connection once its in-flight commands have their replies."""
        self.keep(())

    def abandon(self) -> None:
        """Close this process's socket descriptors, in a forked child or after the event loop has stopped."""
        for line in self._lines.values():
            line.abandon()
        self._lines, self._openings = {}, {}


def _make_line(connection: AsyncConnection, timeout_ms: int) -> Line:
    if asyncio_loop() is not None:
        from pycluster.client.connections.asyncio_line import AsyncioLine

        return AsyncioLine(connection, timeout_ms)
    from pycluster.client.connections.trio_line import TrioLine

    return TrioLine(connection, timeout_ms)
