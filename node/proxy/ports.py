"""Keeps one engine `Proxy` running for each configured port."""

import logging
import socket
from collections.abc import Sequence
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import attrs
import trio

from pycluster.node._engine import Proxy
from pycluster.node.proxy.affinity import LocalNode
from pycluster.node.proxy.load_monitor import LoadMonitor
from pycluster.node.proxy.routes import Routes
from pycluster.node.proxy.spec import ProxyConfig, ProxyPort, effective_timeout_ms
from pycluster.node.proxy.takeover import Channels, service_of
from pycluster.runtime.lifecycle.process_title import set_process_title
from pycluster.runtime.sockets.client_sockets import port_of
from pycluster.runtime.sockets.listeners import start_listening

log = logging.getLogger(__name__)

DRAIN_TIMEOUT_S = 8.0
"""How long a client may take to complete its requests in flight, which may have to wait for a failover. When
the process stops without a successor, new clients wait this long at most.
"""
NO_CHANNELS: Channels = frozendict()


@attrs.frozen
class _Running:
    """A `Proxy`, with the parameters that it cannot change."""

    port: ProxyPort
    workers: int
    timeout_ms: int
    proxy: Proxy
    load: LoadMonitor


class ProxyPorts:
    """The ports of the proxy process. `routes.run` must be running."""

    def __init__(self, directory: Path) -> None:
        self.routes = Routes(directory, self._update_routes)
        self.descriptors: list[int] = []
        """The listening sockets of all ports. The list is updated in place."""
        self._sockets: Sequence[socket.socket] = ()
        self._config = ProxyConfig()
        self._running: dict[int, _Running] = {}
        self._draining: list[_Running] = []
        self._primaries: dict[int, list[LocalNode]] = {}
        """The local primaries by plain port, once they have been read for the current routes."""
        self._change_lock = trio.StrictFIFOLock()
        self.is_stopping = False
        self.successors = NO_CHANNELS
        """The channels to the process that replaces this one."""
        self.expected_clients: dict[int, int] = {}
        """The number of clients that the previous process will pass, for each port that has yet to start."""

    async def apply(
        self, config: ProxyConfig, sockets: Sequence[socket.socket], predecessors: Channels = NO_CHANNELS
    ) -> None:
        """Serve exactly the ports of `config`, and take ownership of their listening `sockets`.

        A port whose options have changed is replaced, and passes its clients to the replacement. A new port
        receives clients from its channel in `predecessors`.

        Raises:
            ValueError: a setting is invalid.
            OSError: a port cannot be started.
        """
        async with self._change_lock:
            for each in self._sockets:
                each.close()
            if not self._running:
                self.routes.release_abandoned_nodes(config.local_nodes)
            self._sockets, self._config = sockets, config
            self.descriptors[:] = [each.fileno() for each in sockets]
            if self.is_stopping:
                raise OSError("the proxy is stopping")
            numbers = ", ".join(str(each.port) for each in config.ports)
            set_process_title(f"proxy {numbers}", short_name="pycluster-proxy")
            self._draining = [
                self._running.pop(number)
                for number, each in [*self._running.items()]
                if each.port not in config.ports
                or each.workers != config.workers
                or each.timeout_ms != _timeout_ms(each.port, config)
            ]
            replaced, successors = {service_of(each.port) for each in self._draining}, {}
            with ExitStack() as stack:
                try:
                    self._configure_running()
                    self._update_routes()
                    # The ports share the descriptors, so all must claim theirs before any admits a client.
                    created = [self._create(port) for port in config.ports if port.port not in self._running]
                    for new in created:
                        if (service := service_of(new.port)) in replaced:
                            sender, receiver = socket.socketpair()
                            successors[service] = stack.enter_context(sender)
                            with receiver:
                                self._start(new, receiver)
                        else:
                            self._start(new, predecessors.get(service))
                finally:
                    self.expected_clients = {}
                    await self._drain(successors)

    async def stop(self) -> None:
        """Pass each port's clients to its channel in `successors`, and drain the remaining clients."""
        self.is_stopping = True
        async with self._change_lock:
            self._draining, self._running = [*self._running.values()], {}
            await self._drain(self.successors)

    def stats(self) -> dict[int, dict[str, Any]]:
        """Return the stats of each port."""
        return {
            number: {**each.proxy.stats(), "utilization": round(each.load.utilization, 3)}
            for number, each in self._running.items()
        }

    def update_load(self) -> bool:
        """Measure the load of each port, and choose its core. Return whether a port is in use."""
        for each in self._running.values():
            if (target := each.port.plain_port) not in self._primaries:
                self._primaries[target] = self.routes.primaries(target, self._config.local_nodes)
            each.load.update(self._primaries[target], now_s=trio.current_time())
        return any(each.load.is_in_use for each in self._running.values())

    @property
    def is_stalled(self) -> bool:
        """Whether a thread of any port is making no progress."""
        return any(each.proxy.is_stalled for each in self._running.values())

    @property
    def failure(self) -> str | None:
        """The reason why a thread has stopped, or None."""
        return next(filter(None, (each.proxy.failure for each in self._running.values())), None)

    def _configure_running(self) -> None:
        for each in self._running.values():
            each.proxy.configure(self._config.settings[each.port.plain_port], secret=self._config.secret)

    def _sockets_of(self, port: ProxyPort) -> list[socket.socket]:
        return [each for each in self._sockets if port_of(each) == port.port]

    def _create(self, port: ProxyPort) -> _Running:
        config, timeout_ms = self._config, _timeout_ms(port, self._config)
        proxy = Proxy(
            port=port.port,
            sockets=[each.fileno() for each in self._sockets_of(port)],
            protocol="memcached" if port.is_memcached else "redis",
            purpose=port.purpose,
            database=port.database,
            is_sharded=not port.plain_port,
            splits_transactions=port.splits_transactions,
            timeout_ms=timeout_ms,
            workers=config.workers,
        )
        proxy.configure(config.settings[port.plain_port], secret=config.secret)
        proxy.set_nodes(self.routes.to_target(port.plain_port, config.local_nodes))
        proxy.expect_clients(self.expected_clients.get(port.port, 0))
        return _Running(port, config.workers, timeout_ms, proxy, LoadMonitor(proxy))

    def _start(self, new: _Running, predecessor: socket.socket | None) -> None:
        for each in self._sockets_of(new.port):
            start_listening(each)
        new.proxy.start(None if predecessor is None else predecessor.fileno())
        self._running[new.port.port] = new
        log.info("serving port %d", new.port.port)

    def _update_routes(self) -> None:
        self._primaries = {}
        for each in (*self._running.values(), *self._draining):
            each.proxy.set_nodes(self.routes.to_target(each.port.plain_port, self._config.local_nodes))

    async def _drain(self, successors: Channels) -> None:
        # Otherwise, a port could admit new clients with the descriptors of another port's passed clients.
        for each in self._draining:
            each.proxy.stop_admitting()
        async with trio.open_nursery() as tasks:
            for each in self._draining:
                tasks.start_soon(_drain_port, each, successors.get(service_of(each.port)))
        self._draining = []


def _timeout_ms(port: ProxyPort, config: ProxyConfig) -> int:
    return effective_timeout_ms(port.timeout_ms, config.settings[port.plain_port])


async def _drain_port(running: _Running, successor: socket.socket | None) -> None:
    number = running.port.port
    running.load.release()
    if successor is None:
        log.info("draining the clients of port %d", number)
        await trio.to_thread.run_sync(running.proxy.drain, DRAIN_TIMEOUT_S, None)
    else:
        count = await trio.to_thread.run_sync(running.proxy.drain, DRAIN_TIMEOUT_S, successor.fileno())
        log.info("port %d: passed %d clients to the new proxy", number, count)
