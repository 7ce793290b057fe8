"""Keeps one engine `Proxy` running for each configured port."""

import logging
import socket
from collections.abc import Iterable, Sequence
from pathlib import Path

import attrs
import trio

from pycluster.node._engine import Proxy
from pycluster.node.proxy.routes import Routes
from pycluster.node.proxy.spec import ProxyConfig, ProxyPort
from pycluster.runtime.lifecycle.process_title import set_process_title
from pycluster.runtime.sockets.client_sockets import port_of

log = logging.getLogger(__name__)

DRAIN_TIMEOUT_S = 8.0
"""How long a client may take to receive its last reply, which may have to wait for a failover. When the
process stops, new clients wait this long at most.
"""


@attrs.frozen
class _Running:
    """A started `Proxy`, with the parameters that it cannot change."""

    port: ProxyPort
    workers: int
    proxy: Proxy


class ProxyPorts:
    """The ports of the proxy process. `routes.run` must be running."""

    def __init__(self, directory: Path) -> None:
        self.routes = Routes(directory, self._update_routes)
        self.descriptors: list[int] = []
        """The listening sockets of all ports. The list is updated in place."""
        self._sockets: Sequence[socket.socket] = ()
        self._config = ProxyConfig()
        self._running: dict[int, _Running] = {}
        self._change_lock = trio.StrictFIFOLock()
        self._is_stopping = False

    async def apply(self, config: ProxyConfig, sockets: Sequence[socket.socket]) -> None:
        """Serve exactly the ports of `config`, and take ownership of their listening `sockets`.

        Only the clients of a closed port, or of a port whose options have changed, are disconnected.

        Raises:
            ValueError: a setting is invalid.
            OSError: a port cannot be started.
        """
        async with self._change_lock:
            for each in self._sockets:
                each.close()
            self._sockets, self._config = sockets, config
            self.descriptors[:] = [each.fileno() for each in sockets]
            if self._is_stopping:
                raise OSError("the proxy is stopping")
            numbers = ", ".join(str(each.port) for each in config.ports)
            set_process_title(f"proxy {numbers}", short_name="pycluster-proxy")
            outdated = [
                self._running.pop(number)
                for number, each in [*self._running.items()]
                if each.port not in config.ports or each.workers != config.workers
            ]
            try:
                self._configure_running()
                self._update_routes()
                for port in config.ports:
                    if port.port not in self._running:
                        self._start(port)
            finally:
                await _drain(outdated)

    async def stop(self) -> None:
        """Drain all ports."""
        self._is_stopping = True
        async with self._change_lock:
            running, self._running = self._running, {}
            await _drain(running.values())

    def stats(self) -> dict[int, dict[str, int]]:
        """Return the stats of each port."""
        return {number: each.proxy.stats() for number, each in self._running.items()}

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

    def _start(self, port: ProxyPort) -> None:
        config = self._config
        proxy = Proxy(
            port=port.port,
            sockets=[each.fileno() for each in self._sockets if port_of(each) == port.port],
            protocol="memcached" if port.is_memcached else "redis",
            purpose=port.purpose,
            database=port.database,
            is_sharded=not port.plain_port,
            splits_transactions=port.splits_transactions,
            timeout_ms=port.timeout_ms,
            workers=config.workers,
        )
        proxy.configure(config.settings[port.plain_port], secret=config.secret)
        proxy.set_nodes(self.routes.to_target(port.plain_port, config.local_nodes))
        proxy.start()
        self._running[port.port] = _Running(port, config.workers, proxy)
        log.info("serving port %d", port.port)

    def _update_routes(self) -> None:
        for each in self._running.values():
            each.proxy.set_nodes(self.routes.to_target(each.port.plain_port, self._config.local_nodes))


async def _drain(ports: Iterable[_Running]) -> None:
    async with trio.open_nursery() as tasks:
        for each in ports:
            log.info("draining the clients of port %d", each.port.port)
            tasks.start_soon(trio.to_thread.run_sync, each.proxy.drain, DRAIN_TIMEOUT_S)
