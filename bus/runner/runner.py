"""Drives a host's state machine: runs its timers, persists its state, kills hung nodes and publishes its
view.
"""

import logging
import signal
from collections.abc import Callable, Container, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from math import inf

import trio

from pycluster.bus.runner.failover_priority import FailoverPriority
from pycluster.bus.runner.hang_log import HangLog
from pycluster.bus.runner.history_writer import HistoryWriter
from pycluster.bus.runner.redirect_priority import RedirectPriority
from pycluster.bus.runner.shared_lease import SharedLease
from pycluster.bus.runner.view_pacing import ViewPacer
from pycluster.bus.runner.watched_process import WatchedProcess
from pycluster.cluster.consensus.outbox import Envelope
from pycluster.cluster.consensus.persistent_state import PersistentState
from pycluster.cluster.controller.node_health import CHECKS_PER_TIMEOUT
from pycluster.cluster.controller.view_builder import RecordCache, build_view
from pycluster.cluster.host import Host
from pycluster.cluster.map.cluster_map import ClusterMap, HostId, Incarnation
from pycluster.cluster.messages.constants import (
    NOT_APPLIED_ERROR,
    NOT_COMMITTED_ERROR,
    SEQ_NUMBERS_PER_INCARNATION,
)
from pycluster.cluster.messages.incarnations import ExportDirective, NodeDirective
from pycluster.cluster.messages.published_view import (
    PublishedView,
    changed_nodes,
)
from pycluster.cluster.view import ClusterView, Health, NodeId, NodeRecord, ShardId
from pycluster.runtime import clock
from pycluster.runtime.lifecycle.processes import ProcessIdentity
from pycluster.shared_state.final_positions import load_final_position
from pycluster.shared_state.heartbeat_page import HeartbeatPage
from pycluster.shared_state.state_file import StateFile

log = logging.getLogger(__name__)

SAVE_RETRY_DELAY_MS = 1_000
"""Delay before retrying a failed write of the state file."""

COMMIT_TIMEOUT_S = 5.0
"""How long to wait for a change to be committed. It takes milliseconds unless voters are unavailable."""
NO_QUORUM_ERROR = f"{NOT_COMMITTED_ERROR}: a quorum of hosts is not reachable, or the bus has just started"
NOT_RECEIVED_ERROR = f"{NOT_APPLIED_ERROR}: it has lost contact with the coordinator"


class HostRunner:
    """Connects a host's I/O-free state machine to the clock, the disk and the node processes.

    Args:
        host: The state machine.
        state_file: Stores the persistent state.
        node_timeout_ms: How long a node may go without a heartbeat.
        send_directive: Delivers a directive to a node incarnation.
    """

    def __init__(
        self,
        host: Host,
        state_file: StateFile,
        *,
        node_timeout_ms: int,
        send_directive: Callable[[NodeDirective | ExportDirective], None],
    ) -> None:
        self.host = host
        self.send: Callable[[Envelope], None] = lambda _envelope: None
        """Sends a message to another host. The default discards it, for a single-host cluster."""
        self.lease: SharedLease | None = None
        """Publishes the write lease to the nodes. None if no other host can change the cluster map."""
        self.directory = state_file.path.parent
        self._state_file = state_file
        self._node_timeout_ms = node_timeout_ms
        self._send_directive = send_directive
        self._hangs = HangLog(self.directory)
        self._processes: dict[Incarnation, WatchedProcess] = {}
        self.history = HistoryWriter(host, self.directory, self._processes)
        self._unsaved: PersistentState | None = None
        self._saved_version = host.cluster_map.version
        self._send_after_save: tuple[Envelope, ...] = ()
        self._save_requested = trio.Event()
        self._disk_error = ""
        self._timer = trio.CancelScope()
        self._timer_ms: int | None = None
        self._waiters: dict[trio.Event, Callable[[], bool]] = {}
        self._waits: dict[ShardId, str] = {}
        self._view_inputs: tuple[ClusterMap, int, dict[ShardId, str]] = (
            host.cluster_map,
            host.node_state_change_count,
            {},
        )
        version = host.incarnation * SEQ_NUMBERS_PER_INCARNATION
        self._records: RecordCache = {}
        self.published = PublishedView(self._build_view(version))
        self.newly_published = trio.Event()
        self._redirect_priority = RedirectPriority(host.nodes, self.wait_until, self._broadcast_view)
        self.failover_priority = FailoverPriority(host.ack_replicas, self.wake_links)
        self._pacer = ViewPacer(self.wake_links)

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Drive the state machine until cancelled."""
        async with trio.open_nursery() as tasks:
            tasks.start_soon(self._run_timer)
            tasks.start_soon(self._save_loop)
            tasks.start_soon(self._check_liveness)
            tasks.start_soon(self.failover_priority.run)
            tasks.start_soon(self._pacer.run)
            self._tasks = tasks
            with self.handling_events():
                pass
            task_status.started()
            await trio.sleep_forever()

    @contextmanager
    def handling_events(self) -> Iterator[Host]:
        """Wrap every input to the state machine in this context. The resulting effects are executed on
        exit.
        """
        yield self.host
        self.host.handle_time(now_ms=clock.boottime_ms())
        self._apply_effects()

    def handle_messages(self, messages: Sequence[tuple[HostId, object]]) -> None:
        """Handle a batch of other hosts' messages. The timers run and the view is built once per batch."""
        self.host.handle_messages(messages, now_ms=clock.boottime_ms())
        self._apply_effects()

    def handle_routine_renewal(self, sender: HostId, message: object) -> bool:
        """Handle a message if it only renews a lease, which is too cheap to batch. Return False otherwise."""
        is_handled = self.host.handle_routine_renewal(sender, message, now_ms=clock.boottime_ms())
        if is_handled:
            # A renewal changes neither the cluster map nor the view nor the timer.
            self._update_lease()
            self._execute_steps()
            self._wake_waiters()
        return is_handled

    def _apply_effects(self) -> None:
        self._update_lease()
        self._execute_steps()
        self._publish_view()
        self.history.write_committed(self._tasks)
        if self.host.wake_ms != self._timer_ms:
            self._set_timer()
        self._wake_waiters()

    def _update_lease(self) -> None:
        if self.lease is not None:
            self.lease.update(self.host, now_ms=clock.boottime_ms(), unix_ms=clock.unix_ms())

    def _wake_waiters(self) -> None:
        # Check here, because waking each waiting task would cost more than most events.
        for is_satisfied, predicate in self._waiters.items():
            if not is_satisfied.is_set() and predicate():
                is_satisfied.set()

    @contextmanager
    def handling_process_events(self, node_id: NodeId) -> Iterator[Host]:
        """Like :meth:`handling_events`, for the start or exit of a node's process.

        Either event can start a failover, which needs the last incarnation's final position. The event may
        arrive before the pidfd of that incarnation becomes readable.
        """
        if (end := load_final_position(self.directory, node_id)) is not None:
            self.host.nodes.restore_final_position(end)
        for incarnation, watched in self._processes.items():
            if incarnation.node_id == node_id and watched.has_exited():
                # If the node fails to start after a full stop, a replica with all its data may replace it.
                if (end := load_final_position(self.directory, node_id, is_full_stop=True)) is not None:
                    self.host.nodes.restore_final_position(end)
                self.history.handle_exit(incarnation, watched)
                end = watched.final_offsets(incarnation)
                self.host.nodes.handle_exited(incarnation, end, unix_ms=clock.unix_ms())
        with self.handling_events() as host:
            yield host

    async def wait_until(self, predicate: Callable[[], bool]) -> None:
        """Wait until the predicate is true. It is checked after each event."""
        while not predicate():
            self._waiters[is_satisfied := trio.Event()] = predicate
            try:
                await is_satisfied.wait()
            finally:
                del self._waiters[is_satisfied]

    async def wait_until_saved(self, version: int, timeout_s: float) -> str:
        """Wait until this host's state file has a committed version of the map. Return an error message, or
        an empty string on success.

        The CLI reads that file, so a command that follows a confirmed change must find the change in it.
        """
        with trio.move_on_after(timeout_s):
            await self.wait_until(lambda: self._saved_version >= version)
            return ""
        if self.host.cluster_map.version < version:
            return NOT_RECEIVED_ERROR
        return f"{NOT_APPLIED_ERROR}: {self._disk_error or f'writing {self._state_file.path} is slow'}"

    @property
    def commit_error(self) -> str:
        """The error message for a change that was not committed in time."""
        return f"{NOT_COMMITTED_ERROR}: {self._disk_error}" if self._disk_error else NO_QUORUM_ERROR

    async def wait_until_coordinator(self) -> bool:
        """Return whether this host is the coordinator, waiting up to `COMMIT_TIMEOUT_S` for it to be
        elected.
        """
        with trio.move_on_after(COMMIT_TIMEOUT_S):
            await self.wait_until(lambda: self.host.is_coordinator)
        return self.host.is_coordinator

    def wake_links(self) -> None:
        """Wake the tasks that send to nodes."""
        self.newly_published.set()
        self.newly_published = trio.Event()

    def may_send_view(self, node_id: NodeId, sent_version: int) -> bool:
        """Return whether the latest view may be sent now to a node that has the view `sent_version`.

        While paused clients wait to be redirected, only the involved nodes get the view: the two primaries
        after a slot migration, or the shard's nodes after a switchover. Updating other nodes would compete
        for CPU time. The same applies during a failover.
        """
        node = self.published.view.get(node_id)
        if node is not None and (
            self.failover_priority.is_delayed(node.shard_id)
            or not self._pacer.is_due(node.shard_id, sent_version)
        ):
            return False
        return not self._redirect_priority.nodes or node_id in self._redirect_priority.nodes

    async def wait_for_broadcast(self) -> None:
        """Wait until the latest view may be sent to every node."""
        await self.wait_until(lambda: not self._redirect_priority.nodes)
        await self.failover_priority.wait_turn(None)

    def _broadcast_view(self) -> None:
        self.wake_links()
        with self.handling_events():
            pass

    def watch_process(
        self, incarnation: Incarnation, process: ProcessIdentity, page: HeartbeatPage | None = None
    ) -> None:
        """Watch an incarnation's process and report its exit to the state machine."""
        if (known := self._processes.get(incarnation)) is not None:
            if known.page is None:
                known.page = page
            elif page is not None:
                page.close()
            return
        self._processes[incarnation] = watched = WatchedProcess(process, page)
        self._tasks.start_soon(self._wait_for_exit, incarnation, watched)

    async def _wait_for_exit(self, incarnation: Incarnation, watched: WatchedProcess) -> None:
        try:
            await watched.wait_for_exit()
            heartbeat = watched.read_heartbeat()
            if heartbeat is not None and (command := heartbeat.running_command):
                log.warning("%s exited while executing %s", self._display_name(incarnation), command.upper())
            with self.handling_process_events(incarnation.node_id):
                pass
        finally:
            del self._processes[incarnation]
            watched.close()

    def _execute_steps(self) -> None:
        while (step := self.host.poll_step()) is not None:
            for envelope in step.send:
                self.send(envelope)
            for directive in step.directives:
                self._send_directive(directive)
            for incarnation in step.kill:
                self._kill_hung_node(incarnation)
            if step.save is not None:
                self._unsaved, self._send_after_save = step.save, step.then_send
                self._save_requested.set()

    def _kill_hung_node(self, incarnation: Incarnation) -> None:
        watched, name = self._processes.get(incarnation), self._display_name(incarnation)
        if watched is None:
            log.warning("%s is unresponsive, but its process is unknown to this bus", name)
            return
        log.warning("%s is unresponsive: killing process %d", name, watched.process.pid)
        # Read the time before the kill, so that the hang sorts before the supervisor's restart event.
        unix_ms = clock.unix_ms()
        was_killed, watched.is_hung = watched.is_hung, True
        watched.process.send_signal(signal.SIGKILL)
        if not was_killed:
            self._hangs.record_kill(incarnation.node_id, self.host.cluster_map, unix_ms=unix_ms)

    def _display_name(self, incarnation: Incarnation) -> str:
        """Return the display name of an incarnation's node, even if the node has left the cluster."""
        return self.host.cluster_map.display_names_by_id.get(incarnation.node_id, incarnation.node_id[:8])

    async def _run_timer(self) -> None:
        while True:
            with trio.CancelScope() as self._timer:
                self._set_timer()
                await trio.sleep_forever()
            with self.handling_events():
                pass

    def _set_timer(self) -> None:
        self._timer_ms = deadline_ms = self.host.wake_ms
        delay_s = inf if deadline_ms is None else max(deadline_ms - clock.boottime_ms(), 0) / 1_000
        self._timer.deadline = trio.current_time() + delay_s

    async def _save_loop(self) -> None:
        """Write the state machine's persistent state to disk, retrying indefinitely."""
        while True:
            await self._save_requested.wait()
            self._save_requested = trio.Event()
            persistent_state = self._unsaved
            if persistent_state is None:
                continue
            await self.history.prepare_save(persistent_state.committed_map)
            try:
                await trio.to_thread.run_sync(self._state_file.save, persistent_state)
            except OSError as exc:
                log.error("cannot write %s, retrying: %s", self._state_file.path, exc)
                self._disk_error = f"cannot write {self._state_file.path}: {exc.strerror or exc}"
                self.host.handle_save_failed(now_ms=clock.boottime_ms())
                await trio.sleep(SAVE_RETRY_DELAY_MS / 1_000)
                self._save_requested.set()
                continue
            self._unsaved, self._disk_error = None, ""
            self._saved_version = persistent_state.committed_map.version
            for envelope in self._send_after_save:
                self.send(envelope)
            with self.handling_events() as host:
                host.handle_state_saved(now_ms=clock.boottime_ms())

    async def _check_liveness(self) -> None:
        """Periodically check the nodes' liveness. The check is passive, so idle nodes are not woken up."""
        previously_waiting: Container[ShardId] = ()
        logged: Mapping[ShardId, str] = {}
        while True:
            await trio.sleep(self._node_timeout_ms / CHECKS_PER_TIMEOUT / 1_000)
            interval_ms = self._node_timeout_ms // CHECKS_PER_TIMEOUT
            activities = {
                run.node_id: watched.check_activity(interval_ms=interval_ms)
                for run, watched in self._processes.items()
            }
            for run, watched in self._processes.items():
                self.host.nodes.update_cpu_delay(run, watched.cpu_delay.delay_ms)
            has_effect = self.host.check_nodes(
                activities, now_ms=clock.boottime_ms(), unix_ms=clock.unix_ms()
            )
            # Report only waits that span two checks, so that a normal failover is never shown as an outage.
            waits = self.host.shard_wait_reasons
            if not (has_effect or waits or previously_waiting):
                continue
            self._waits = {
                shard_id: text for shard_id, text in waits.items() if shard_id in previously_waiting
            }
            previously_waiting = waits.keys()
            for shard_id, text in self._waits.items() - logged.items():
                shard = self.host.cluster_map.shards_by_id[shard_id]
                log.warning("the shard of %s is waiting for %s", shard.display_name, text)
            logged = self._waits
            self._apply_effects()
            self._hangs.record_left_running(self.host.nodes.node_states.values(), self.host.cluster_map)

    def _build_view(self, version: int) -> ClusterView:
        return build_view(
            self.host.cluster_map,
            self.host.node_states,
            version=version,
            waits=self._waits,
            records=self._records,
            host_id=self.host.host_id,
        )

    def _publish_view(self) -> None:
        """Publish the view if it has changed."""
        if self._waits:
            self._waits = {
                shard_id: text
                for shard_id, text in self.host.shard_wait_reasons.items()
                if shard_id in self._waits
            }
        view_inputs = (self.host.cluster_map, self.host.node_state_change_count, self._waits)
        if view_inputs[0] is self._view_inputs[0] and view_inputs[1:] == self._view_inputs[1:]:
            return
        self._view_inputs = view_inputs
        before = self.published.view
        view = self._build_view(before.version + 1)
        changed = changed_nodes(before, view)
        if not changed and view.current_epoch == before.current_epoch:
            return
        _log_changes(changed, self.host.cluster_map.display_names_by_id)
        self.published = PublishedView(view)
        self._redirect_priority.handle_view(view, changed, self._tasks)
        self.failover_priority.handle_view(view, changed)
        self._pacer.handle_view(before, view, changed, may_delay=len(self.host.cluster_map.hosts) > 1)
        self.wake_links()


def _log_changes(
    changed: Iterable[tuple[NodeRecord | None, NodeRecord]], names: Mapping[NodeId, str]
) -> None:
    for old, node in changed:
        name = names.get(node.node_id, node.name)
        if old is None:
            log.info("%s joined the cluster", name)
        elif old.role is not node.role:
            log.warning("%s is now the %s of its shard", name, node.role.value)
        elif old.health is not node.health:
            level = logging.WARNING if node.health in (Health.FAIL, Health.PFAIL) else logging.INFO
            log.log(level, "%s is now %s (was %s)", name, node.health.value, old.health.value)
        elif old.link is not node.link:
            log.info("%s is %s", name, node.link.value)
