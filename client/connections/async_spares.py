"""Keeps the idle connections of event loops that have ended, for later loops.

Under WSGI, each request to an async view runs in a new event loop. A connection is only a socket and its TLS
state, so any loop can continue to use it.
"""

from collections import deque
from collections.abc import Container

from pycluster.client.address import Address
from pycluster.client.connections.async_connection import AsyncConnection


class SpareConnections:
    """The idle connections that belong to no event loop. Thread-safe, because each step is atomic.

    Args:
        count_max: The maximum number of connections per node.
    """

    def __init__(self, count_max: int) -> None:
        self._count_max = count_max
        self._by_node: dict[Address, deque[AsyncConnection]] = {}

    def put(self, connection: AsyncConnection) -> None:
        """Keep a connection on which no reply is outstanding, or close it if the node has enough."""
        spares = self._by_node.setdefault(connection.address, deque())
        if len(spares) < self._count_max:
            spares.append(connection)
        else:
            connection.close()

    def take(self, address: Address) -> AsyncConnection | None:
        """Remove and return a connection that the node has not closed, if there is one."""
        while (connection := self._pop(address)) is not None and not connection.is_usable():
            connection.close()
        return connection

    def _pop(self, address: Address) -> AsyncConnection | None:
        try:
            return self._by_node[address].pop()
        except LookupError:  # checking for emptiness first would be racy
            return None

    def drop(self, address: Address) -> None:
        """Close the connections to a node."""
        while (connection := self._pop(address)) is not None:
            connection.close()
        self._by_node.pop(address, None)

    def retain(self, known: Container[Address]) -> None:
        """Close the connections to all nodes that are not in ``known``."""
        for address in self._by_node.copy():
            if address not in known:
                self.drop(address)
