"""Obtains the process for a child, by adopting a running one or starting a new one."""

import logging
from collections.abc import Callable

import trio

from pycluster.runtime.lifecycle.processes import ProcessIdentity
from pycluster.supervisor.configuration.cluster_config import ClusterConfig
from pycluster.supervisor.directory import adoption
from pycluster.supervisor.directory.bus_state import add_members, check_state
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.processes.fork_requests import bus_request, node_request
from pycluster.supervisor.processes.forker import Forker
from pycluster.supervisor.processes.plain_sockets import PlainSockets
from pycluster.supervisor.processes.process import stop_all
from pycluster.supervisor.runner.children import Child

log = logging.getLogger(__name__)


class ChildLauncher:
    """Adopts and starts the bus and the nodes of one directory."""

    def __init__(self, directory: ClusterDirectory, forker: Forker, sockets: PlainSockets) -> None:
        self._directory = directory
        self._forker = forker
        self._sockets = sockets
        self._pending = 0
        self._done = trio.Event()
        self.prepare_bus: Callable[[], None] | None = None
        """Called once before the next bus starts, while no bus is running."""

    async def wait_idle(self) -> None:
        """Wait until no process is being started."""
        while self._pending:
            await self._done.wait()

    async def adopt(self, child: Child, config: ClusterConfig) -> bool:
        """Adopt a child's running process, and return True if there is one. A bus with outdated settings is
        stopped instead.
        """
        if child.plan is None:
            child.identity = adoption.running_bus(self._directory)
            if child.identity is None or adoption.bus_has_current_settings(self._directory, config):
                return child.identity is not None
            log.info("restarting the bus to apply its new settings")
            await trio.to_thread.run_sync(stop_all, [child.identity])
            return False
        running = adoption.running_node(self._directory, child.plan)
        child.identity = running.identity if running else None
        child.run_id = running.run_id if running else ""
        return running is not None

    async def fork(self, child: Child, config: ClusterConfig, *, nodes_count: int) -> ProcessIdentity:
        """Start a process for a child on a host with `nodes_count` nodes. Raises `StartError` or
        `OSError`.
        """
        self._pending += 1
        try:
            if child.plan is None:
                # The bus learns the membership only from its state file.
                prepare, self.prepare_bus = self.prepare_bus, None
                if prepare is not None:
                    await trio.to_thread.run_sync(prepare)
                await trio.to_thread.run_sync(check_state, self._directory, config)
                await trio.to_thread.run_sync(add_members, self._directory, config)
                return await self._forker.fork(
                    bus_request(self._directory, config), self._sockets.descriptors()
                )
            if self._directory.config_file.exists():
                # The node's directory may have been deleted. The node then resyncs from its shard.
                self._directory.node_directory(child.plan).mkdir(parents=True, exist_ok=True)
            sockets = self._sockets.descriptors(config.node_listener_ports(child.plan.plain_port))
            request = node_request(self._directory, config, child.plan, child.run_id, nodes_count=nodes_count)
            return await self._forker.fork(request, sockets)
        finally:
            self._pending -= 1
            self._done.set()
            self._done = trio.Event()
