"""The failure detector for the nodes of one host. Only that host's bus is involved.

A process exit is detected through its pidfd and is final. A hang is detected through heartbeats in shared
memory, which cost the nodes nothing. A node that makes no progress for the node timeout, as `progress.py`
defines it, becomes PFAIL. Its process is killed so that it cannot resume after another node has been
promoted. The kill is deferred while the node may hold the only current data; see `hung_nodes.py`.

The timeout counts only while the bus itself is running, so a stalled bus does not blame healthy nodes.
"""

from collections import deque
from collections.abc import Collection, Iterable, Mapping

import attrs

from pycluster.cluster.controller.progress import Activity
from pycluster.cluster.map.cluster_map import Incarnation, RunId
from pycluster.cluster.messages.backfills import Backfill
from pycluster.cluster.messages.delays import NO_DELAYS, STALL_ERROR, Delays, round_delay
from pycluster.cluster.messages.incarnations import (
    CleanShutdown,
    FinalPosition,
    IncarnationReport,
    ReplicationState,
)
from pycluster.cluster.messages.local import NodeMemory, NodeStats
from pycluster.cluster.messages.peers import ReplicationFault
from pycluster.cluster.view import NOTHING_ANNOUNCED, AnnouncedAddress, Health, LinkState, NodeId

EXITED_INCARNATIONS_MAX = 16
"""How many exited incarnations are remembered per node. An old process can linger for at most a few
restarts.
"""

CHECKS_PER_TIMEOUT = 10
"""How many health checks run per node timeout."""

MEMORY_CHANGE_MIN = 0.005
"""A node's data must grow or shrink by this fraction of its capacity to cause a report to the coordinator."""


class HelloRefusedError(Exception):
    """A process's hello was rejected: its node is not a member on this host, or its incarnation has
    exited.
    """


@attrs.define(kw_only=True)
class LocalNodeState:
    """The known state of one local node and its current process.

    Attributes:
        has_started: This bus has seen a process of the node start.
        host, port: The address for clients. The port is 0 until the node has reported it.
        data: The replication state that the node reported as `reported_data`, completed with `delays`.
        delays: The delays that the node has reported, and those that the bus has measured.
        unresponsive_ms: How long the node has been observed without progress or without a connection.
        hung_ms: How long the node has been observed without progress.
        disk_wait_ms: How long the node's event loop has been observed waiting for the disk.
        empty_ms: How long the node has been observed without a copy of its shard's data.
        is_empty: `empty_ms` has reached the node timeout. A quick first sync therefore changes no view.
        is_spared: The node is hung, but is not killed yet because it may hold the only current data.
        memory: The memory in `status`, as of its last significant change.
        replication_fault: Set by :class:`ReplicationHealth`.
        replication_id: The replication id that the node's offsets refer to.
        clean_shutdown: The clean-shutdown notice that the process sent before exiting, if any.
    """

    node_id: NodeId
    run_id: str | None = None
    has_started: bool = False
    pid: int | None = None
    host: str = ""
    port: int = 0
    announced: AnnouncedAddress = NOTHING_ANNOUNCED
    health: Health = Health.LOADING
    link: LinkState = LinkState.DISCONNECTED
    status: NodeStats | None = None
    memory: NodeMemory | None = None
    data: ReplicationState | None = None
    reported_data: ReplicationState | None = None
    delays: Delays = NO_DELAYS
    unresponsive_ms: int = 0
    hung_ms: int = 0
    disk_wait_ms: int = 0
    cpu_delay_ms: int = 0
    empty_ms: int = 0
    is_empty: bool = False
    is_spared: bool = False
    replication_fault: ReplicationFault | None = None
    changed_unix_ms: int = 0
    replication_id: str = ""
    clean_shutdown: CleanShutdown | None = None
    exited_run_ids: deque[str] = attrs.field(factory=lambda: deque(maxlen=EXITED_INCARNATIONS_MAX))
    final_positions: deque[FinalPosition] = attrs.field(factory=lambda: deque(maxlen=EXITED_INCARNATIONS_MAX))
    _cached_report: tuple[object, IncarnationReport | None] = attrs.field(default=(None, None), init=False)

    @property
    def incarnation(self) -> Incarnation | None:
        """The current incarnation, or None if the node has no process."""
        return None if self.run_id is None else Incarnation(node_id=self.node_id, run_id=self.run_id)

    @property
    def is_unresponsive(self) -> bool:
        """Whether the last health check found no heartbeat."""
        return self.unresponsive_ms > 0 or self.disk_wait_ms > 0

    @property
    def is_loading(self) -> bool:
        """Whether the node is connected and loading its files or a full sync."""
        return self.link is LinkState.CONNECTED and (self.data is None or self.data.is_syncing)

    @property
    def has_no_data(self) -> bool:
        """Whether the node has reported that it has no copy of its shard's data."""
        data = self.data
        return data is not None and not (data.upstream_run_id or data.data_version or data.keys_count)

    @property
    def up_to_date_replicas(self) -> tuple[RunId, ...]:
        """The replicas that the node, as a primary, has confirmed to be up to date."""
        return () if self.data is None else self.data.up_to_date_replicas or ()

    @property
    def backfill(self) -> Backfill | None:
        """The node's incomplete search indexes."""
        return None if self.data is None else self.data.backfill

    @property
    def write_error(self) -> str:
        """The reason why the node would refuse writes as a primary; empty if there is none."""
        return "" if self.data is None else self.data.write_error

    @property
    def is_aof_incomplete(self) -> bool:
        """Whether the node's AOF awaits its first rewrite."""
        return self.data is not None and self.data.is_aof_incomplete

    @property
    def settings_version(self) -> int | None:
        """The version of the cluster-wide settings that the node has applied."""
        return None if self.data is None else self.data.settings_version

    @property
    def report(self) -> IncarnationReport | None:
        """The report on the current incarnation for the coordinator.

        It is cached until the state changes, because a change to any node resends the reports of all nodes.
        """
        is_connected = self.link is LinkState.CONNECTED
        state = (
            self.run_id,
            self.host,
            self.port,
            is_connected,
            self.is_unresponsive,
            self.is_spared,
            self.data,
        )
        if state != self._cached_report[0]:
            incarnation = self.incarnation
            # A damaged node reports no data, like a node that is still loading, so it is not promoted.
            is_damaged = self.data is not None and self.data.has_damaged_files
            report = (
                None
                if incarnation is None
                else IncarnationReport(
                    incarnation=incarnation,
                    host=self.host,
                    port=self.port,
                    is_connected=is_connected,
                    is_unresponsive=self.is_unresponsive,
                    is_spared=self.is_spared,
                    data=None if is_damaged else self.data,
                    has_damaged_files=is_damaged,
                )
            )
            self._cached_report = state, report
        return self._cached_report[1]


class NodeHealth:
    """Tracks the processes and health of one host's nodes.

    Args:
        nodes: The ids of the nodes.
        node_timeout_ms: How long a node may go without a heartbeat before it is PFAIL.
        now_ms: The monotonic start time.
    """

    def __init__(self, nodes: Iterable[NodeId], *, node_timeout_ms: int, now_ms: int) -> None:
        self._node_timeout_ms = node_timeout_ms
        self._last_check_ms = now_ms
        self.node_states = {node_id: LocalNodeState(node_id=node_id) for node_id in nodes}
        self.change_count = 0
        """Incremented on every change that may have to be reported to other hosts."""
        self.memory_change_count = 0
        self.state_write_ms = 0
        """`Delays.state_write_ms` of this host."""

    def set_members(self, nodes: Collection[NodeId]) -> None:
        """Set which nodes are the members on this host."""
        if self.node_states.keys() != set(nodes):
            self.node_states = {
                node_id: self.node_states.get(node_id, LocalNodeState(node_id=node_id)) for node_id in nodes
            }
            self.change_count += 1

    def handle_hello(
        self,
        incarnation: Incarnation,
        pid: int,
        host: str,
        port: int,
        announced: AnnouncedAddress = NOTHING_ANNOUNCED,
        *,
        unix_ms: int,
    ) -> None:
        """Register a node process's first message. Raises `HelloRefusedError` if the process is not
        accepted.
        """
        node_state = self.node_states.get(incarnation.node_id)
        if node_state is None:
            raise HelloRefusedError(
                f"node {incarnation.node_id} is not a member of this cluster on this host"
            )
        if incarnation.run_id in node_state.exited_run_ids:
            raise HelloRefusedError(
                f"incarnation {incarnation.run_id} of node {incarnation.node_id} has already exited"
            )
        self._start_incarnation(node_state, incarnation.run_id, pid)
        if (node_state.host, node_state.port, node_state.announced) != (host, port, announced):
            node_state.host, node_state.port, node_state.announced = host, port, announced
            self.change_count += 1
        self._set_health(node_state, Health.ONLINE, LinkState.CONNECTED, unix_ms)

    def handle_started(self, incarnation: Incarnation, pid: int, *, unix_ms: int) -> None:
        """Record that the supervisor has started or adopted an incarnation, which has not sent its
        hello yet.
        """
        node_state = self.node_states.get(incarnation.node_id)
        # This notice may arrive late; an incarnation that has sent its hello takes precedence.
        if (
            node_state is None
            or incarnation.run_id in node_state.exited_run_ids
            or node_state.link is LinkState.CONNECTED
        ):
            return
        self._start_incarnation(node_state, incarnation.run_id, pid)
        # A failed node stays FAIL until its new incarnation sends a hello, so that clients are not routed to
        # it too early.
        health = Health.FAIL if node_state.health is Health.FAIL else Health.LOADING
        self._set_health(node_state, health, LinkState.DISCONNECTED, unix_ms)

    def handle_exited(
        self, incarnation: Incarnation, end: FinalPosition | None = None, *, unix_ms: int
    ) -> None:
        """Record that an incarnation has exited. `end` is the final stream position that it left behind."""
        node_state = self.node_states.get(incarnation.node_id)
        if node_state is None:
            return
        if (
            node_state.run_id == incarnation.run_id
            and (end := _final_position(incarnation, end, node_state.clean_shutdown)) is not None
        ):
            node_state.final_positions.append(attrs.evolve(end, replication_id=node_state.replication_id))
        if incarnation.run_id not in node_state.exited_run_ids:
            node_state.exited_run_ids.append(incarnation.run_id)
            self.change_count += 1
        if node_state.run_id in (None, incarnation.run_id):
            node_state.run_id, node_state.pid, node_state.status = None, None, None
            self._reset_process_state(node_state)
            self._set_health(node_state, Health.FAIL, LinkState.DISCONNECTED, unix_ms)

    def handle_link_lost(self, incarnation: Incarnation, *, unix_ms: int) -> None:
        """Record that an incarnation's connection to the bus was lost. Its process may still be alive."""
        node_state = self.node_states.get(incarnation.node_id)
        if node_state is not None and node_state.run_id == incarnation.run_id:
            node_state.reported_data = None
            self._merge_delays(node_state)
            self._set_health(node_state, node_state.health, LinkState.DISCONNECTED, unix_ms)

    def update_replication_state(self, incarnation: Incarnation, data: ReplicationState) -> None:
        """Record the replication state that a connected incarnation reports."""
        node_state = self.node_states.get(incarnation.node_id)
        if (
            node_state is not None
            and node_state.run_id == incarnation.run_id
            and node_state.reported_data != data
        ):
            node_state.reported_data = data
            # Keep the replication id separately: the connection closes, which clears `data`, before the exit
            # is detected.
            node_state.replication_id = data.replication_id or node_state.replication_id
            self._merge_delays(node_state)

    def update_cpu_delay(self, incarnation: Incarnation, delay_ms: int) -> None:
        """Record an incarnation's `Delays.cpu_delay_ms`."""
        node_state = self.node_states.get(incarnation.node_id)
        is_current = node_state is not None and node_state.run_id == incarnation.run_id
        if node_state is not None and is_current and node_state.cpu_delay_ms != delay_ms:
            node_state.cpu_delay_ms = delay_ms
            self._merge_delays(node_state)

    def update_state_write_delay(self, delay_ms: int) -> None:
        """Record this host's `Delays.state_write_ms`."""
        if self.state_write_ms != delay_ms:
            self.state_write_ms = delay_ms
            for node_state in self.node_states.values():
                self._merge_delays(node_state)

    def update_stats(self, node_id: NodeId, stats: NodeStats) -> None:
        """Record a node's stats. A node that has left the cluster keeps reporting until its process exits."""
        if (node_state := self.node_states.get(node_id)) is None:
            return
        if node_state.status is None or node_state.status.maxmemory_bytes != stats.maxmemory_bytes:
            self.change_count += 1
        node_state.status = stats
        if not _is_similar(node_state.memory, stats.memory):
            node_state.memory = stats.memory
            self.memory_change_count += 1

    def memory_limits(self) -> dict[NodeId, int]:
        """Return the `maxmemory` of each running node that has reported it."""
        return {key: each.status.maxmemory_bytes for key, each in self.node_states.items() if each.status}

    def memory_reports(self) -> dict[NodeId, NodeMemory]:
        """Return the memory of each node that has reported it."""
        return {node_id: each.memory for node_id, each in self.node_states.items() if each.memory is not None}

    def handle_clean_shutdown(self, incarnation: Incarnation, clean_shutdown: CleanShutdown) -> None:
        """Record a connected incarnation's notice that it is shutting down cleanly."""
        node_state = self.node_states.get(incarnation.node_id)
        if node_state is not None and node_state.run_id == incarnation.run_id:
            node_state.clean_shutdown = clean_shutdown

    def restore_final_position(self, end: FinalPosition) -> None:
        """Record the position that an incarnation saved to disk. Call this before recording its exit."""
        node_state = self.node_states.get(end.incarnation.node_id)
        if node_state is not None and self.final_position_of(end.incarnation) is None:
            node_state.final_positions.append(end)
            self.change_count += 1

    def check(self, activities: Mapping[NodeId, Activity], *, now_ms: int, unix_ms: int) -> list[Incarnation]:
        """Run one health check on all nodes. Must be called ten times per node timeout.

        Args:
            activities: Each process's activity since the last check. The default is `Activity.NONE`.
            now_ms: The monotonic time.
            unix_ms: The wall-clock time, for display only.

        Returns:
            The hung incarnations, which must be killed unless they are spared.
        """
        # Cap the elapsed time: if this check is late, the bus itself was stalled and must not blame the
        # nodes.
        elapsed_ms = min(now_ms - self._last_check_ms, 2 * self._node_timeout_ms // CHECKS_PER_TIMEOUT)
        self._last_check_ms = now_ms
        hung: list[Incarnation] = []
        for node_state in self.node_states.values():
            node_state.empty_ms = node_state.empty_ms + elapsed_ms if node_state.has_no_data else 0
            if node_state.is_empty != (node_state.empty_ms >= self._node_timeout_ms):
                node_state.is_empty = not node_state.is_empty
                self.change_count += 1
            if node_state.health is Health.FAIL:
                continue
            self._record_activity(node_state, activities.get(node_state.node_id, Activity.NONE), elapsed_ms)
            if node_state.unresponsive_ms >= self._node_timeout_ms:
                self._set_health(node_state, Health.PFAIL, node_state.link, unix_ms)
            elif not node_state.unresponsive_ms and node_state.health is Health.PFAIL:
                self._set_health(node_state, Health.ONLINE, node_state.link, unix_ms)
            if node_state.hung_ms >= self._node_timeout_ms and node_state.incarnation is not None:
                hung.append(node_state.incarnation)
        return hung

    @property
    def are_all_healthy(self) -> bool:
        """Whether :meth:`check` changes nothing for as long as all nodes stay responsive."""
        return all(
            each.health is Health.ONLINE
            and each.link is LinkState.CONNECTED
            and not (each.is_unresponsive or each.has_no_data)
            for each in self.node_states.values()
        )

    def record_healthy_check(self, *, now_ms: int) -> None:
        """A shortcut for :meth:`check`, valid while :attr:`are_all_healthy` holds and all nodes respond."""
        self._last_check_ms = now_ms

    def set_kill_deferred(self, incarnations: Collection[Incarnation]) -> None:
        """Set which hung incarnations are kept alive."""
        nodes = {incarnation.node_id for incarnation in incarnations}
        for node_state in self.node_states.values():
            if node_state.is_spared != (node_state.node_id in nodes):
                node_state.is_spared = not node_state.is_spared
                self.change_count += 1

    def set_replication_faults(self, faults: Mapping[NodeId, ReplicationFault]) -> None:
        """Set the replication faults of all nodes; a node that is not in `faults` has none."""
        for node_state in self.node_states.values():
            if node_state.replication_fault != faults.get(node_state.node_id):
                node_state.replication_fault = faults.get(node_state.node_id)
                self.change_count += 1

    def has_exited(self, incarnation: Incarnation) -> bool:
        """Whether a local incarnation is known to have exited.

        An incarnation that predates this bus has exited once another process of the same node has started.
        """
        node_state = self.node_states.get(incarnation.node_id)
        if node_state is None:
            return False
        return incarnation.run_id in node_state.exited_run_ids or (
            node_state.has_started and incarnation.run_id != node_state.run_id
        )

    def final_position_of(self, incarnation: Incarnation) -> FinalPosition | None:
        """Return a local incarnation's final stream position, or None if it is alive or the position is
        unknown.
        """
        node_state = self.node_states.get(incarnation.node_id)
        return (
            None
            if node_state is None
            else next((each for each in node_state.final_positions if each.incarnation == incarnation), None)
        )

    def reports(self) -> tuple[IncarnationReport, ...]:
        """Return the reports on all current incarnations."""
        return tuple(
            report for node_state in self.node_states.values() if (report := node_state.report) is not None
        )

    def _start_incarnation(self, node_state: LocalNodeState, run_id: str, pid: int) -> None:
        if node_state.run_id != run_id:
            if node_state.run_id is not None:
                # The new process was able to bind the port, so the previous incarnation has exited.
                node_state.exited_run_ids.append(node_state.run_id)
            node_state.status, node_state.clean_shutdown, node_state.replication_id = None, None, ""
            node_state.is_spared, node_state.memory = False, None
            self._reset_process_state(node_state)
            self.change_count += 1
        node_state.run_id, node_state.pid, node_state.has_started = run_id, pid, True
        node_state.unresponsive_ms = node_state.hung_ms = 0

    def _reset_process_state(self, node_state: LocalNodeState) -> None:
        node_state.reported_data, node_state.disk_wait_ms, node_state.cpu_delay_ms = None, 0, 0
        self._merge_delays(node_state)

    def _record_activity(self, node_state: LocalNodeState, activity: Activity, elapsed_ms: int) -> None:
        was_unresponsive = node_state.is_unresponsive
        is_reachable = activity is not Activity.NONE and node_state.link is LinkState.CONNECTED
        node_state.unresponsive_ms = 0 if is_reachable else node_state.unresponsive_ms + elapsed_ms
        node_state.hung_ms = node_state.hung_ms + elapsed_ms if activity is Activity.NONE else 0
        disk_wait_ms = node_state.disk_wait_ms + elapsed_ms if activity is Activity.DISK_WAIT else 0
        if node_state.disk_wait_ms != disk_wait_ms:
            node_state.disk_wait_ms = disk_wait_ms
            self._merge_delays(node_state)
        if node_state.is_unresponsive != was_unresponsive:
            self.change_count += 1

    def _merge_delays(self, node_state: LocalNodeState) -> None:
        """Add the bus's measurements to the node's report. A stall of a node timeout is a write error."""
        data = node_state.reported_data
        reported = NO_DELAYS if data is None else data.delays
        delays = Delays(
            write_stall_ms=max(reported.write_stall_ms, round_delay(node_state.disk_wait_ms)),
            disk_latency_ms=reported.disk_latency_ms,
            state_write_ms=self.state_write_ms,
            cpu_delay_ms=node_state.cpu_delay_ms,
        )
        if data is not None and delays != NO_DELAYS:
            stall_error = STALL_ERROR if delays.write_stall_ms >= self._node_timeout_ms else ""
            data = attrs.evolve(data, delays=delays, write_error=data.write_error or stall_error)
        if (node_state.data, node_state.delays) != (data, delays):
            node_state.data, node_state.delays = data, delays
            self.change_count += 1

    def _set_health(self, node_state: LocalNodeState, health: Health, link: LinkState, unix_ms: int) -> None:
        if (node_state.health, node_state.link) != (health, link):
            node_state.health, node_state.link, node_state.changed_unix_ms = health, link, unix_ms
            self.change_count += 1


def _is_similar(before: NodeMemory | None, after: NodeMemory | None) -> bool:
    if before is None or after is None:
        return before is after
    is_close = abs(after.data_bytes - before.data_bytes) < MEMORY_CHANGE_MIN * after.capacity_bytes
    return is_close and attrs.evolve(before, data_bytes=after.data_bytes) == after


def _final_position(
    incarnation: Incarnation, end: FinalPosition | None, clean_shutdown: CleanShutdown | None
) -> FinalPosition | None:
    """Return an incarnation's final position, using the offset in its clean-shutdown notice if it sent
    one.
    """
    if clean_shutdown is None:
        return end
    return FinalPosition(
        incarnation=incarnation,
        offset=clean_shutdown.offset,
        up_to_date_offset=clean_shutdown.offset
        if end is None
        else min(end.up_to_date_offset, clean_shutdown.offset),
        is_persisted=clean_shutdown.is_persisted,
    )
