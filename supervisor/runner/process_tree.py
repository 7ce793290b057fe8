"""The process tree of one host: a bus and the nodes, each restarted when it exits."""

import logging
import signal
from collections.abc import Callable, Collection, Container, Sequence
from functools import partial

import trio

from pycluster.cluster.map.cluster_map import ClusterMap
from pycluster.node.file_names import RESTART_FILE_NAME
from pycluster.runtime.lifecycle.processes import ProcessIdentity
from pycluster.runtime.lifecycle.shutdown_marker import create_shutdown_marker, remove_shutdown_marker
from pycluster.supervisor.configuration.cluster_config import ClusterConfig, NodePlan
from pycluster.supervisor.directory.bus_state import has_other_hosts, load_cluster_map
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.directory.node_settings import with_recorded_stores
from pycluster.supervisor.duties.follower_manager import FollowerManager
from pycluster.supervisor.errors import StartError
from pycluster.supervisor.monitoring.connections.probe import Target
from pycluster.supervisor.monitoring.convergence import lease_end_ms, wait_for_lease_renewal
from pycluster.supervisor.processes.forker import Forker
from pycluster.supervisor.processes.metrics import MetricsManager
from pycluster.supervisor.processes.plain_sockets import PlainSockets
from pycluster.supervisor.processes.process import stop_all
from pycluster.supervisor.processes.proxy import ProxyManager
from pycluster.supervisor.processes.relay import RelayManager
from pycluster.supervisor.processes.shutdown.nodes import (
    enable_save_on_sigterm,
    shut_down_for_restart,
    shut_down_or_kill,
    shutdown_nosave,
    stop_nodes,
    unsaved_data_message,
)
from pycluster.supervisor.runner.bus_link import BusLink
from pycluster.supervisor.runner.child_manager import ChildManager
from pycluster.supervisor.runner.children import Child, Listener, State

log = logging.getLogger(__name__)

BUS_NAME = "bus"
BUS_RESTART_TIMEOUT_S = 30
# The longest wait for the supervising tasks to notice processes that are known to have exited.
EXIT_NOTICE_TIMEOUT_S = 3.0


class ProcessTree:
    """Starts, adopts, monitors and restarts the bus and the nodes of one directory."""

    def __init__(
        self,
        directory: ClusterDirectory,
        config: ClusterConfig,
        forker: Forker,
        listener: Listener,
        sockets: PlainSockets,
    ) -> None:
        self._sockets = sockets
        self.directory = directory
        self.config = config
        self.change_lock = trio.Lock()
        """Held while `config` changes."""
        self.bus = Child(name=BUS_NAME, plan=None)
        self.nodes = tuple(Child(name=plan.name, plan=plan) for plan in config.active_nodes)
        self._is_killed = False
        self.forker = forker
        self.proxy = ProxyManager(directory, forker, sockets)
        self.follower = FollowerManager(directory, forker)
        self._helpers = (
            RelayManager(directory, forker, sockets),
            MetricsManager(directory, forker),
            self.proxy,
            self.follower,
        )
        for helper in self._helpers:
            helper.apply_config(config)
        self._link = BusLink(directory.bus_socket, on_connect=lambda: self._children.set_serving(self.bus))
        self._children: ChildManager = ChildManager(
            directory, config, forker, sockets, self._link, listener, self.wait_serving
        )

    async def run(self) -> None:
        """Keep every child running until cancelled. Cancellation does not stop the processes."""
        async with trio.open_nursery() as tasks:
            self._tasks = tasks
            tasks.start_soon(self.forker.run)
            tasks.start_soon(self._link.run)
            for helper in self._helpers:
                tasks.start_soon(helper.run)
            # Start the bus first, so that it is listening when the nodes come up.
            tasks.start_soon(self._children.supervise, self.bus)
            await self.bus.spawned.wait()
            for each in self.nodes:
                tasks.start_soon(self._children.supervise, each)

    async def wait_serving(
        self, plans: Collection[NodePlan] = (), *, without_pids: Container[int] = ()
    ) -> None:
        """Wait until all nodes, or those in `plans`, are serving and report a healthy cluster.

        `without_pids` are processes that are known to have exited, even if the tree has not noticed yet.
        """
        node_ids = {plan.node_id for plan in plans}
        while not all(
            each.serving.is_set() and not (each.identity and each.identity.pid in without_pids)
            for each in self.nodes
            if not each.removed.is_set() and (not plans or (each.plan and each.plan.node_id in node_ids))
        ):
            await self._children.wait_changed()

    @property
    def is_serving(self) -> bool:
        """True if every node is currently serving."""
        return all(each.serving.is_set() or each.removed.is_set() for each in self.nodes)

    @property
    def is_loading(self) -> bool:
        """True if any node is known to be loading its data, which can take arbitrarily long."""
        return any(each.is_loading for each in self.nodes)

    @property
    def waits_for_disk(self) -> bool:
        """True if a thread of the bus or of any node is waiting for the disk."""
        processes = (each.identity for each in (self.bus, *self.nodes))
        return any(each.has_thread_in_disk_wait() for each in processes if each)

    async def load_map(self) -> ClusterMap:
        """Read the committed cluster map from the bus's state file. Raises `SupervisorError`."""
        return await trio.to_thread.run_sync(load_cluster_map, self.directory)

    def apply_config(self, config: ClusterConfig) -> None:
        """Use this config for all processes started from now on."""
        self.config = config = with_recorded_stores(config)
        for helper in self._helpers:
            helper.apply_config(config)
        self._children.config = config

    async def remove(self, node_ids: Collection[str]) -> None:
        """Stop the processes of nodes that have left the cluster, without saving their data."""
        leaving = [each for each in self.nodes if each.plan and each.plan.node_id in node_ids]
        for each in leaving:
            each.removed.set()
        for node_id in node_ids:
            self._link.forget(node_id)
        for each in leaving:
            while each.state is not State.STOPPED:
                if each.plan is None or each.identity is None:
                    await self._children.wait_changed()
                    continue
                target = Target.for_local_node(self.config, each.plan)
                await trio.to_thread.run_sync(shutdown_nosave, target, each.identity)
                await each.exited.wait()
        self.nodes = tuple(each for each in self.nodes if each not in leaving)

    async def store_config(self, config: ClusterConfig) -> None:
        """Write `cluster.json`. The caller must hold the change lock. Raises `SupervisorError`."""
        await trio.to_thread.run_sync(self.directory.write_config, with_recorded_stores(config))

    def open_ports(self, config: ClusterConfig) -> None:
        """Listen on the plain, memcached and proxy ports of this config. Raises `InputError`."""
        self._sockets.open(self.directory, config)

    def start_added_nodes(self) -> None:
        """Start the new nodes of the config, which the bus must already know."""
        known = {each.plan.node_id for each in self.nodes if each.plan}
        plans = (plan for plan in self.config.active_nodes if plan.node_id not in known)
        added = [Child(name=plan.name, plan=plan) for plan in plans]
        self.nodes = (*self.nodes, *added)
        for each in added:
            self._tasks.start_soon(self._children.supervise, each)

    async def restart(self, node: Child, *, is_forced: bool = False) -> None:
        """Restart a node gracefully, and wait until the new process serves.

        With `is_forced`, data that no other node has is discarded instead of saved.

        Raises:
            StartError: the node cannot preserve its data and keeps serving, or it has left the cluster in the
                meantime.
        """
        before, plan = node.identity, node.plan
        if plan is not None and before is not None and before.is_alive():
            node.restart_requested = True
            if is_forced:
                await trio.to_thread.run_sync(shut_down_or_kill, self.config, plan, before)
            else:
                await self._stop_for_restart(node, plan)
        await self.wait_replaced(node, before)

    async def _stop_for_restart(self, node: Child, plan: NodePlan) -> None:
        before = node.identity
        try:
            await trio.to_thread.run_sync(shut_down_for_restart, self.directory, self.config, plan)
        except StartError:
            node.restart_requested = False
            raise
        # The next process may have started already.
        if node.identity == before:
            await self._stop_nodes([node])

    async def restart_bus(self, prepare: Callable[[], None] | None = None) -> None:
        """Restart the bus with the current settings. The nodes keep serving.

        `prepare` is called while no bus is running.
        """
        before, self._children.prepare_bus = self.bus.identity, prepare
        had_lease = lease_end_ms(self.directory) is not None
        if before is not None:
            self.bus.restart_requested = True
            await trio.to_thread.run_sync(stop_all, [before])
        await self.wait_replaced(self.bus, before)
        if had_lease:
            await wait_for_lease_renewal(self.directory)

    async def restart_bus_with_timeout(self, prepare: Callable[[], None] | None = None) -> list[str]:
        """Restart the bus to apply settings that it only reads at startup. Return the errors."""
        # Wait for the fork server first: in a multi-host cluster, nodes cannot do without a bus for long.
        await self.forker.wait_ready()
        log.info("restarting the bus")
        with trio.move_on_after(BUS_RESTART_TIMEOUT_S):
            await self.restart_bus(prepare)
            return []
        return [f"the bus is still not serving {BUS_RESTART_TIMEOUT_S} s after its restart"]

    async def wait_replaced(self, each: Child, before: ProcessIdentity | None) -> None:
        """Wait until a process other than `before` serves. Raises `StartError` if the child is removed."""
        while not each.serving.is_set() or each.identity in (None, before):
            if each.removed.is_set():
                raise StartError(f"{each.name} has left the cluster")
            await self._children.wait_changed()

    async def stop(self, keeps_store: Callable[[NodePlan], bool] = lambda _plan: False) -> list[str]:
        """Stop all processes gracefully, without restarting them.

        The follower and the proxy stop first, while the nodes can still reply. The bus is stopped next, so
        that it does not treat the node exits as failures. In a multi-host cluster it is stopped last, because
        it has to switch over to the other hosts' nodes.

        `keeps_store` is as in `stop_nodes`. Returns a message for each node that did not exit cleanly.
        """
        self._children.is_stopping = True
        is_multi_host = await trio.to_thread.run_sync(has_other_hosts, self.directory)
        if not is_multi_host:
            # Nodes may have been signalled directly too. Mark the full shutdown, so that they do not save
            # their data for a restart.
            await trio.to_thread.run_sync(create_shutdown_marker, self.directory.path)
        await self.follower.stop()
        if is_multi_host:
            # This precedes the drain, because drained clients reconnect at once.
            self._sockets.refuse_proxy_clients()
            await self.proxy.drain()
        else:
            await self.proxy.stop()
        await self._children.wait_idle()
        bus = [] if self.bus.identity is None else [self.bus.identity]
        if is_multi_host:
            problems = await self._stop_nodes(self.nodes, keeps_store)
            await self._stop_helpers()
            await trio.to_thread.run_sync(stop_all, bus)
            return problems
        await trio.to_thread.run_sync(stop_all, bus)
        await self._stop_helpers()
        if self.config.is_persistence_implicitly_off:
            await trio.to_thread.run_sync(enable_save_on_sigterm, self.directory, self.config)
        problems = await self._stop_nodes(self.nodes, keeps_store)
        if not self.config.has_persistence:
            # A node that was signalled before the full shutdown was marked has left an unwanted restart
            # snapshot.
            for each in self.nodes:
                if each.plan and each.serving_since_ms is not None:
                    (self.directory.node_directory(each.plan) / RESTART_FILE_NAME).unlink(missing_ok=True)
        remove_shutdown_marker(self.directory.path)
        return problems

    def kill(self) -> None:
        """Kill all remaining processes while `stop` is waiting for them."""
        self._is_killed = True
        for helper in self._helpers:
            helper.kill()
        for child in (self.bus, *self.nodes):
            if child.identity is not None:
                child.identity.send_signal(signal.SIGKILL)

    async def _stop_helpers(self) -> None:
        async with trio.open_nursery() as tasks:
            for helper in self._helpers:
                tasks.start_soon(helper.stop)

    async def _stop_nodes(
        self, nodes: Sequence[Child], keeps_store: Callable[[NodePlan], bool] = lambda _plan: False
    ) -> list[str]:
        alive = {each.plan.node_id: each.identity for each in nodes if each.plan and each.identity}
        exits = [(each.plan, each, each.exited) for each in nodes if each.plan and each.identity]
        stop = partial(
            stop_nodes, self.config, alive, is_forced=lambda: self._is_killed, keeps_store=keeps_store
        )
        # A restart that gives up leaves the node to finish its save.
        problems = await trio.to_thread.run_sync(stop, abandon_on_cancel=True)
        with trio.move_on_after(EXIT_NOTICE_TIMEOUT_S):
            for plan, each, exited in exits:
                await exited.wait()
                if problem := unsaved_data_message(self.directory, self.config, plan, each.exit_status):
                    problems.append(problem)
        for problem in problems:
            log.error("%s", problem)
        return problems
