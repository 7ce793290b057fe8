"""Keeps the supervisor's children running: adopts or starts each one, monitors it and restarts it."""

import logging
from collections.abc import Awaitable, Callable

import attrs
import trio

from pycluster.cluster.messages.local import NodeExited, NodeStarted
from pycluster.runtime import clock
from pycluster.runtime.backoff import ExponentialBackoff
from pycluster.runtime.lifecycle.processes import ProcessIdentity
from pycluster.shared_state.history import BackgroundHistoryFile
from pycluster.shared_state.restarts import RESTARTS_FILE_NAME, RestartRecord
from pycluster.supervisor.configuration.cluster_config import ClusterConfig, NodePlan
from pycluster.supervisor.directory import adoption
from pycluster.supervisor.directory.bus_state import add_members, check_state
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.errors import StartError
from pycluster.supervisor.monitoring.collector import probe_node
from pycluster.supervisor.monitoring.connections.bus_watchdog import watch_bus
from pycluster.supervisor.monitoring.connections.exchange import ProbeError
from pycluster.supervisor.monitoring.connections.probe import PROBE_TIMEOUT_S, Target
from pycluster.supervisor.processes.crash_diagnosis import CrashDiagnoser
from pycluster.supervisor.processes.fork_requests import bus_request, node_request
from pycluster.supervisor.processes.forker import Forker
from pycluster.supervisor.processes.plain_sockets import PlainSockets
from pycluster.supervisor.processes.process import describe_exit_status, stop_all
from pycluster.supervisor.runner.bus_link import BusLink
from pycluster.supervisor.runner.children import Child, ChildEvent, Listener, State

log = logging.getLogger(__name__)

# The bus watchdog is disabled while nodes start, for at most this long.
BUS_WATCHDOG_DELAY_S = 60
# Backoff for probing whether a newly started node is serving.
PROBE_INTERVAL_INITIAL_S = 0.01
PROBE_INTERVAL_MAX_S = 0.5
PROBE_BACKOFF_FACTOR = 1.25
FAILOVER_HEAD_START_MS = 50
"""The delay before a crashed node restarts, if its shard can accept writes without it. Starting a node takes
more CPU time than a failover.
"""
REJOIN_HEAD_START_MS = 100
"""The delay before a crashed node is probed, if its shard's writes wait until it has rejoined."""


@attrs.define
class ChildManager:
    """Keeps the children of one process tree running.

    Args:
        directory: The cluster directory.
        config: The config that children are started with. The tree updates it.
        forker: Starts processes, and provides their exit statuses.
        sockets: The listening sockets that children inherit.
        link: Reports starts and exits to the bus.
        listener: Receives each child's lifecycle events.
        wait_serving: Waits until all nodes serve.
    """

    _directory: ClusterDirectory
    config: ClusterConfig
    _forker: Forker
    _sockets: PlainSockets
    _link: BusLink
    _listener: Listener
    _wait_serving: Callable[[], Awaitable[None]]
    is_stopping: bool = False
    """Once set, no child is restarted."""
    prepare_bus: Callable[[], None] | None = None
    """Called once before the next bus starts, while no bus is running."""
    _forks_count: int = 0
    _crash_diagnoser: CrashDiagnoser = attrs.field(factory=CrashDiagnoser)
    _changed: trio.Event = attrs.field(factory=trio.Event)
    _restarts: BackgroundHistoryFile = attrs.field(init=False)

    def __attrs_post_init__(self) -> None:
        self._restarts = BackgroundHistoryFile(self._directory.path / RESTARTS_FILE_NAME)

    async def supervise(self, child: Child) -> None:
        """Keep a process running for this child until it leaves the cluster or the tree stops."""
        probe_delay_ms = 0
        while not (self.is_stopping or child.removed.is_set()):
            try:
                await self._adopt_or_start(child)
            except (StartError, OSError) as exc:
                log.error("cannot start %s: %s", child.name, exc)
                child.problem = str(exc)
                self._emit(child, ChildEvent.FAILED)
            else:
                child.spawned.set()
                await self._watch(child, probe_delay_ms)
            if self.is_stopping or child.removed.is_set():
                break
            delay_ms = (
                0
                if child.restart_requested
                else child.backoff.next_delay_ms(served_ms=child.serving_duration_ms)
            )
            head_start_ms, probe_delay_ms = self._head_starts_ms(child)
            child.crash_reason = self._diagnose_crash(child)
            is_explained = child.restart_requested or child.crash_reason
            child.last_exit = (0 if is_explained else child.exit_status or 0, clock.monotonic_ms())
            self._record_restart(child)
            if child.restart_requested:
                child.backoff.reset()
                child.restart_requested = False
            child.restarts += 1
            child.state = State.RESTARTING
            with trio.move_on_after(max(delay_ms, head_start_ms) / 1000):
                await child.removed.wait()
        child.state = State.STOPPED
        if child.removed.is_set():
            self._emit(child, ChildEvent.LEFT)

    def set_serving(self, child: Child) -> None:
        """Record that a child's process has begun to serve."""
        child.state = State.SERVING
        child.serving_since_ms = clock.monotonic_ms()
        child.serving.set()
        self._emit(child, ChildEvent.SERVING)

    def _emit(self, child: Child, event: ChildEvent) -> None:
        """Send an event to the listener and wake all tasks in `wait_changed`."""
        self._changed.set()
        self._changed = trio.Event()
        self._listener(child, event)

    async def wait_changed(self) -> None:
        """Wait for the next lifecycle event of any child."""
        await self._changed.wait()

    async def wait_idle(self) -> None:
        """Wait until no process is being started. Each attempt ends with an event."""
        while self._forks_count:
            await self.wait_changed()

    def _head_starts_ms(self, child: Child) -> tuple[int, int]:
        """Return the delays of a child's restart and first probe, which leave the CPU to a failover."""
        if child.plan is None or child.restart_requested:
            return 0, 0
        # After a promotion, one replica fewer remains to acknowledge writes.
        is_needed = self.config.replicas <= self.config.ack_replicas
        return (0, REJOIN_HEAD_START_MS) if is_needed else (FAILOVER_HEAD_START_MS, 0)

    def _record_restart(self, child: Child) -> None:
        reason = (
            "as requested"
            if child.restart_requested
            else child.crash_reason or describe_exit_status(child.exit_status)
        )
        self._restarts.append(RestartRecord(unix_ms=clock.unix_ms(), process=child.name, reason=reason))

    def _diagnose_crash(self, child: Child) -> str:
        if child.plan is None or child.restart_requested:
            return ""
        log_file = self._directory.node_log(child.plan)
        return self._crash_diagnoser.diagnose(child.exit_status, child.backoff.failures, log_file)

    async def _adopt_or_start(self, child: Child) -> None:
        """Adopt the child's process if it is already running, or start one."""
        child.serving_since_ms = None
        child.state = State.STARTING
        child.exited = trio.Event()
        if await self._adopt(child):
            event = ChildEvent.ADOPTED
        else:
            child.run_id = clock.new_node_id()
            self._forks_count += 1
            try:
                child.identity = await self._fork(child)
            finally:
                self._forks_count -= 1
            event = ChildEvent.STARTED
        pid = child.identity.pid if child.identity else 0
        if child.plan is not None and not child.removed.is_set():
            self._link.report(NodeStarted(node_id=child.plan.node_id, run_id=child.run_id, pid=pid))
        log.info("%s %s, pid %s", child.name, event.value, pid)
        self._emit(child, event)

    async def _adopt(self, child: Child) -> bool:
        """Adopt a child's running process, and return True if there is one. A bus with outdated settings is
        stopped instead.
        """
        if child.plan is None:
            child.identity = adoption.running_bus(self._directory)
            if child.identity is None or adoption.bus_has_current_settings(self._directory, self.config):
                return child.identity is not None
            log.info("restarting the bus to apply its new settings")
            await trio.to_thread.run_sync(stop_all, [child.identity])
            return False
        running = adoption.running_node(self._directory, child.plan)
        child.identity = running.identity if running else None
        child.run_id = running.run_id if running else ""
        return running is not None

    async def _fork(self, child: Child) -> ProcessIdentity:
        """Start a process for a child. Raises `StartError` or `OSError`."""
        directory, config = self._directory, self.config
        if child.plan is None:
            # The bus learns the membership only from its state file.
            prepare, self.prepare_bus = self.prepare_bus, None
            if prepare is not None:
                await trio.to_thread.run_sync(prepare)
            await trio.to_thread.run_sync(check_state, directory, config)
            await trio.to_thread.run_sync(add_members, directory, config)
            return await self._forker.fork(bus_request(directory, config), self._sockets.descriptors())
        node_directory = directory.node_directory(child.plan)
        if directory.config_file.exists() and not node_directory.is_dir():
            # The node's directory may have been deleted. The node then resyncs from its shard.
            await trio.Path(node_directory).mkdir(parents=True, exist_ok=True)
        sockets = self._sockets.descriptors(config.node_listener_ports(child.plan.plain_port))
        request = node_request(directory, config, child.plan, child.run_id)
        return await self._forker.fork(request, sockets)

    async def _watch(self, child: Child, probe_delay_ms: int) -> None:
        """Wait for the child's process to exit, and detect when it starts serving."""
        identity = child.identity
        if identity is None:
            return
        async with trio.open_nursery() as tasks:
            if child.plan is not None:
                tasks.start_soon(self._probe_until_serving, child, child.plan, identity, probe_delay_ms)
            else:
                tasks.start_soon(self._watch_bus, identity)
            await identity.wait_for_exit()
            tasks.cancel_scope.cancel()
        child.identity = None
        child.is_loading = False
        # Replace only an event that is set, so that existing waiters are not stranded.
        if child.serving.is_set():
            child.serving = trio.Event()
        child.exit_status = await self._forker.exit_status(identity.pid)
        is_expected = self.is_stopping or child.restart_requested or child.removed.is_set()
        level = logging.INFO if is_expected else logging.WARNING
        log.log(level, "%s %s, pid %d", child.name, child.exit_description, identity.pid)
        child.exited.set()
        if child.removed.is_set():
            return
        if child.plan is not None:
            self._link.report(
                NodeExited(node_id=child.plan.node_id, run_id=child.run_id, exit_status=child.exit_status)
            )
        if not self.is_stopping:
            self._emit(child, ChildEvent.EXITED)

    async def _watch_bus(self, identity: ProcessIdentity) -> None:
        """Run the bus watchdog. The watchdog first waits for startup to finish, as the bus may take seconds
        to reply while many nodes start.
        """
        with trio.move_on_after(BUS_WATCHDOG_DELAY_S):
            await self._wait_serving()
        await watch_bus(identity, self._directory.bus_socket)

    async def _probe_until_serving(
        self, child: Child, plan: NodePlan, identity: ProcessIdentity, delay_ms: int
    ) -> None:
        await trio.sleep(delay_ms / 1_000)
        target = Target.for_local_node(self.config, plan)
        backoff = ExponentialBackoff(PROBE_INTERVAL_INITIAL_S, PROBE_INTERVAL_MAX_S, PROBE_BACKOFF_FACTOR)
        while True:
            was_loading, cpu_ticks, start_s = child.is_loading, identity.cpu_ticks(), trio.current_time()
            try:
                node_reply = await probe_node(target)
            except ProbeError as exc:
                log.debug("%s is not serving yet: %s", child.name, exc)
                # A node cannot reply while it replays a slow command, but it uses CPU time.
                has_timed_out = trio.current_time() - start_s >= PROBE_TIMEOUT_S
                child.is_loading |= has_timed_out and identity.cpu_ticks() > cpu_ticks
            else:
                # Another program may be listening on the port, so verify the node id.
                is_node = node_reply.myself == plan.node_id
                child.is_loading = is_node and node_reply.is_loading
                if is_node and node_reply.state_ok and not node_reply.is_loading:
                    break
            if child.is_loading and not was_loading:
                child.state = State.LOADING
                self._emit(child, ChildEvent.LOADING)
            await trio.sleep(backoff.next_delay())
        log.info("%s is serving as %s", child.name, node_reply.roles[plan.node_id].role)
        child.node_reply = node_reply
        self.set_serving(child)
