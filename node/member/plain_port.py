"""The plain and memcached ports of the node's shard. Every node of the shard holds the listening sockets, but
only the primary accepts clients.
"""

import os
import socket
from collections.abc import Mapping, Sequence

import trio

from pycluster.node._engine import Engine
from pycluster.node.process.turns import TurnNotifier
from pycluster.runtime.sockets.client_sockets import port_of

ACTIVE_CLIENT_GRACE_S = 0.02
"""An active client sends its next command within this time, and is disconnected after the reply."""
DRAIN_TIMEOUT_S = 0.25
"""How long received requests may still run before a switchover. Their replies are delivered even
after this timeout.
"""
NO_PORTS: Mapping[int, int] = frozendict()


class PlainPort:
    """Opens and closes the plain port according to the cluster map. Does nothing on a node with slots.

    Args:
        engine: The node's engine.
        turns: Used to recheck the client count after each event-loop iteration.
        descriptors: File descriptors of the listening sockets.
        memcached: Maps the port of each memcached socket to its database.
        has_slots: Whether the node belongs to the sharded keyspace. The node of a Redis port has no sockets
            either, but it accepts clients from the relays of hosts on which that port is a plain port.
    """

    def __init__(
        self,
        engine: Engine,
        turns: TurnNotifier,
        descriptors: Sequence[int] = (),
        memcached: Mapping[int, int] = NO_PORTS,
        *,
        has_slots: bool,
    ) -> None:
        self._engine = engine
        self._turns = turns
        self._has_port = not has_slots
        for each in descriptors:
            database = memcached.get(_port_of_fd(each))
            if database is None:
                engine.hold_plain_port(each)
            else:
                engine.hold_memcached_port(each, database)

    def open(self) -> None:
        """Start serving clients as the primary, including those already in the accept queue."""
        if self._has_port:
            self._engine.open_plain_port()

    async def drain(self) -> None:
        """Drain the port before a switchover: reply to the requests already sent, then disconnect the
        clients.
        """
        if not self._has_port:
            return
        for start_phase, seconds in (
            (self._engine.drain_plain_port, ACTIVE_CLIENT_GRACE_S),
            (self._engine.close_idle_plain_clients, DRAIN_TIMEOUT_S),
        ):
            start_phase()
            with trio.move_on_after(seconds):
                await self._turns.wait_until(lambda: not self._engine.plain_clients_count)

    def close(self) -> None:
        """Stop serving clients, because this node is not the primary."""
        if self._has_port:
            self._engine.close_plain_port()


def _port_of_fd(descriptor: int) -> int:
    with socket.socket(fileno=os.dup(descriptor)) as listener:
        return port_of(listener)
