"""The async client's multiplexed connections, one per node."""

from collections.abc import Callable, Container
from functools import cache, partial

from pycluster.client.address import Address
from pycluster.client.connections.async_connection import AsyncConnection
from pycluster.client.connections.async_dialing import NEW_CONNECTION
from pycluster.client.connections.async_readiness import is_proactor
from pycluster.client.connections.async_shared_attempt import SharedAttempt
from pycluster.client.connections.async_spares import SpareConnections
from pycluster.client.connections.async_timer import CallTimer
from pycluster.client.connections.event_loop import asyncio_loop
from pycluster.client.connections.multiplexer import Multiplexer
from pycluster.client.events import Reconnected
from pycluster.client.forks import defer_forks
from pycluster.client.options import ClientOptions
from pycluster.runtime.clock import monotonic_ms


class Multiplexers:
    """Opens the multiplexed connections of one event loop on demand."""

    def __init__(self, options: ClientOptions, spares: SpareConnections) -> None:
        self._options, self._spares = options, spares
        self._multiplexers: dict[Address, Multiplexer] = {}
        self._attempts: dict[Address, SharedAttempt] = {}

    def get(self, address: Address, now_ms: int) -> Multiplexer | None:
        """Return a usable connection to a node, or None if one must be opened."""
        multiplexer = self._multiplexers.get(address)
        if multiplexer is not None and multiplexer.is_usable(now_ms):
            return multiplexer
        connection = self._spares.take(address)
        return None if connection is None else self._add(connection)

    async def open(self, address: Address, timer: CallTimer) -> Multiplexer:
        """Connect, or wait for another task's attempt. Raises the errors of :meth:`AsyncConnection.open`."""
        attempt = self._attempts.setdefault(address, SharedAttempt(NEW_CONNECTION, address))
        while (multiplexer := self.get(address, monotonic_ms())) is None:
            if opened := await attempt.run(partial(self._connect, address, timer), timer):
                return opened
        return multiplexer

    async def _connect(self, address: Address, timer: CallTimer) -> Multiplexer:
        return self._add(await AsyncConnection.open(address, self._options, timer))

    def _add(self, connection: AsyncConnection) -> Multiplexer:
        address, loop = connection.address, asyncio_loop()
        old = self._multiplexers.get(address)
        make = _multiplexer_class(loop is not None, is_proactor(loop))
        multiplexer = self._multiplexers[address] = make(connection, self._options.timeout_ms)
        if old is not None:
            old.close()
            self._options.tell(Reconnected(address))
        return multiplexer

    def retain(self, known: Container[Address]) -> None:
        """Close the connections to all nodes that are not in ``known``, once they have their replies."""
        self._attempts = {address: one for address, one in self._attempts.items() if address in known}
        for address in [address for address in self._multiplexers if address not in known]:
            self._multiplexers.pop(address).close()

    def abandon(self, keep: Callable[[AsyncConnection], None]) -> None:
        """Pass each idle connection to ``keep`` and close the others, without using the event loop."""
        while self._multiplexers:
            self._multiplexers.popitem()[1].abandon(keep)


@cache
@defer_forks()
def _multiplexer_class(is_asyncio: bool, is_proactor_loop: bool) -> type[Multiplexer]:
    if is_proactor_loop:
        from pycluster.client.connections.proactor_multiplexer import ProactorMultiplexer

        return ProactorMultiplexer
    if is_asyncio:
        from pycluster.client.connections.asyncio_multiplexer import AsyncioMultiplexer

        return AsyncioMultiplexer
    from pycluster.client.connections.trio_multiplexer import TrioMultiplexer

    return TrioMultiplexer
