"""The failure detector for the nodes of one host. Only that host's bus is involved.

A process exit is detected through its pidfd and is final. A hang is detected through heartbeats in shared
memory, which cost the nodes nothing. A node without a heartbeat for the node timeout becomes PFAIL, and its
process is killed so that it cannot resume after another node has been promoted. The kill is deferred while
the node may hold the only current data; see :func:`is_spared`.
"""

from collections import deque
from collections.abc import Collection, Container, Iterable, Mapping

import attrs

from pycluster.cluster.charter.charter import Incarnation
from pycluster.cluster.messages.local import NodeStatus
from pycluster.cluster.messages.peers import ReplicationFault
from pycluster.cluster.messages.runs import EndsInOrder, IncarnationReport, RunData, RunEnd
from pycluster.cluster.view import NOTHING_ANNOUNCED, Announced, Health, LinkState, NodeId

EXITED_INCARNATIONS_MAX = 16
"""How many exited incarnations are remembered per node. An old process can linger for at most a few
restarts.
"""

LOOKS_PER_TIMEOUT = 10
"""How many health checks run per node timeout."""


class HelloRefusedError(Exception):
    """A process's hello was rejected: its node is not a member on this host, or its incarnation has
    exited.
    """


@attrs.define(kw_only=True)
class NodeLife:
    """The known state of one local node and its current process.

    Attributes:
        has_begun: This bus has seen a process of the node start.
        host, port: The address for clients. The port is 0 until the node has reported it.
        silent_ms: How long the node has been observed without a heartbeat.
        is_spared: The node is hung, but is not killed yet because it may hold the only current data.
        replication_fault: Set by :class:`ReplicationHealth`.
        history: The replication id that the node's offsets refer to.
        order: The clean-shutdown notice that the process sent before exiting, if any.
    """

    node_id: NodeId
    run_id: str | None = None
    has_begun: bool = False
    pid: int | None = None
    host: str = ""
    port: int = 0
    announced: Announced = NOTHING_ANNOUNCED
    health: Health = Health.LOADING
    link: LinkState = LinkState.DISCONNECTED
    status: NodeStatus | None = None
    data: RunData | None = None
    silent_ms: int = 0
    is_spared: bool = False
    replication_fault: ReplicationFault | None = None
    changed_unix_ms: int = 0
    history: str = ""
    order: EndsInOrder | None = None
    ended_runs: deque[str] = attrs.field(factory=lambda: deque(maxlen=EXITED_INCARNATIONS_MAX))
    ends: deque[RunEnd] = attrs.field(factory=lambda: deque(maxlen=EXITED_INCARNATIONS_MAX))
    _reported: tuple[object, IncarnationReport | None] = attrs.field(default=(None, None), init=False)

    @property
    def incarnation(self) -> Incarnation | None:
        """The current incarnation, or None if the node has no process."""
        return None if self.run_id is None else Incarnation(node_id=self.node_id, run_id=self.run_id)

    @property
    def is_silent(self) -> bool:
        """Whether the last health check found no heartbeat."""
        return self.silent_ms > 0

    @property
    def is_loading(self) -> bool:
        """Whether the node is connected and loading its files or a full sync."""
        return self.link is LinkState.CONNECTED and (self.data is None or self.data.is_syncing)

    @property
    def report(self) -> IncarnationReport | None:
        """The report on the current incarnation for the coordinator.

        It is cached until the state changes, because a change to any node resends the reports of all nodes.
        """
        is_connected = self.link is LinkState.CONNECTED
        state = (self.run_id, self.host, self.port, is_connected, self.is_silent, self.is_spared, self.data)
        if state != self._reported[0]:
            incarnation = self.incarnation
            report = (
                None
                if incarnation is None
                else IncarnationReport(
                    incarnation=incarnation,
                    host=self.host,
                    port=self.port,
                    is_connected=is_connected,
                    is_silent=self.is_silent,
                    is_spared=self.is_spared,
                    data=self.data,
                )
            )
            self._reported = state, report
        return self._reported[1]


class NodeHealth:
    """Tracks the processes and health of one host's nodes.

    Args:
        nodes: The ids of the nodes.
        node_timeout_ms: How long a node may go without a heartbeat before it is PFAIL.
        now_ms: The monotonic start time.
    """

    def __init__(self, nodes: Iterable[NodeId], *, node_timeout_ms: int, now_ms: int) -> None:
        self._node_timeout_ms = node_timeout_ms
        self._looked_ms = now_ms
        self.lives = {node_id: NodeLife(node_id=node_id) for node_id in nodes}
        self.changes = 0
        """Incremented on every change that may have to be reported to other hosts."""

    def handle_members(self, nodes: Collection[NodeId]) -> None:
        """Set which nodes are the members on this host."""
        if self.lives.keys() != set(nodes):
            self.lives = {node_id: self.lives.get(node_id, NodeLife(node_id=node_id)) for node_id in nodes}
            self.changes += 1

    def handle_hello(
        self,
        incarnation: Incarnation,
        pid: int,
        host: str,
        port: int,
        announced: Announced = NOTHING_ANNOUNCED,
        *,
        unix_ms: int,
    ) -> None:
        """Register a node process's first message. Raises `HelloRefusedError` if the process is not
        accepted.
        """
        life = self.lives.get(incarnation.node_id)
        if life is None:
            raise HelloRefusedError(
                f"node {incarnation.node_id} is not a member of this cluster on this host"
            )
        if incarnation.run_id in life.ended_runs:
            raise HelloRefusedError(
                f"incarnation {incarnation.run_id} of node {incarnation.node_id} has already exited"
            )
        self._begin(life, incarnation.run_id, pid)
        if (life.host, life.port, life.announced) != (host, port, announced):
            life.host, life.port, life.announced = host, port, announced
            self.changes += 1
        self._change(life, Health.ONLINE, LinkState.CONNECTED, unix_ms)

    def handle_started(self, incarnation: Incarnation, pid: int, *, unix_ms: int) -> None:
        """Record that the supervisor has started or adopted an incarnation, which has not sent its
        hello yet.
        """
        life = self.lives.get(incarnation.node_id)
        # This notice may arrive late; an incarnation that has sent its hello takes precedence.
        if life is None or incarnation.run_id in life.ended_runs or life.link is LinkState.CONNECTED:
            return
        self._begin(life, incarnation.run_id, pid)
        # A failed node stays FAIL until its new incarnation sends a hello, so that clients are not routed to
        # it too early.
        health = Health.FAIL if life.health is Health.FAIL else Health.LOADING
        self._change(life, health, LinkState.DISCONNECTED, unix_ms)

    def handle_ended(self, incarnation: Incarnation, end: RunEnd | None = None, *, unix_ms: int) -> None:
        """Record that an incarnation has exited. `end` is the final stream position that it left behind."""
        life = self.lives.get(incarnation.node_id)
        if life is None:
            return
        if life.run_id == incarnation.run_id and (end := _in_order(incarnation, end, life.order)) is not None:
            life.ends.append(attrs.evolve(end, history=life.history))
        if incarnation.run_id not in life.ended_runs:
            life.ended_runs.append(incarnation.run_id)
            self.changes += 1
        if life.run_id in (None, incarnation.run_id):
            life.run_id, life.pid, life.status, life.data = None, None, None, None
            self._change(life, Health.FAIL, LinkState.DISCONNECTED, unix_ms)

    def handle_link_lost(self, incarnation: Incarnation, *, unix_ms: int) -> None:
        """Record that an incarnation's connection to the bus was lost. Its process may still be alive."""
        life = self.lives.get(incarnation.node_id)
        if life is not None and life.run_id == incarnation.run_id:
            life.data = None
            self._change(life, life.health, LinkState.DISCONNECTED, unix_ms)

    def handle_data(self, incarnation: Incarnation, data: RunData) -> None:
        """Record the replication state that a connected incarnation reports."""
        life = self.lives.get(incarnation.node_id)
        if life is not None and life.run_id == incarnation.run_id and life.data != data:
            life.data = data
            # Keep the replication id separately: the connection closes, which clears `data`, before the exit
            # is detected.
            life.history = data.history or life.history
            self.changes += 1

    def handle_order(self, incarnation: Incarnation, order: EndsInOrder) -> None:
        """Record a connected incarnation's notice that it is shutting down cleanly."""
        life = self.lives.get(incarnation.node_id)
        if life is not None and life.run_id == incarnation.run_id:
            life.order = order

    def look(self, awake: Container[NodeId], *, now_ms: int, unix_ms: int) -> list[Incarnation]:
        """Run one health check on all nodes. Must be called ten times per node timeout.

        Args:
            awake: The nodes whose processes are making progress or are idle.
            now_ms: The monotonic time.
            unix_ms: The wall-clock time, for display only.

        Returns:
            The hung incarnations, which must be killed unless they are spared.
        """
        # Cap the elapsed time: if this check is late, the bus itself was stalled and must not blame the
        # nodes.
        passed_ms = min(now_ms - self._looked_ms, 2 * self._node_timeout_ms // LOOKS_PER_TIMEOUT)
        self._looked_ms = now_ms
        hanging: list[Incarnation] = []
        for life in self.lives.values():
            if life.health is Health.FAIL:
                continue
            is_awake = life.node_id in awake
            is_well = is_awake and life.link is LinkState.CONNECTED
            if is_well != (life.silent_ms == 0):
                self.changes += 1
            if is_well:
                life.silent_ms = 0
                if life.health is Health.PFAIL:
                    self._change(life, Health.ONLINE, life.link, unix_ms)
                continue
            life.silent_ms += passed_ms
            if life.silent_ms >= self._node_timeout_ms:
                self._change(life, Health.PFAIL, life.link, unix_ms)
                if life.incarnation is not None and not is_awake:
                    hanging.append(life.incarnation)
        return hanging

    def spare(self, incarnations: Collection[Incarnation]) -> None:
        """Set which hung incarnations are kept alive."""
        nodes = {incarnation.node_id for incarnation in incarnations}
        for life in self.lives.values():
            if life.is_spared != (life.node_id in nodes):
                life.is_spared = not life.is_spared
                self.changes += 1

    def set_replication_faults(self, faults: Mapping[NodeId, ReplicationFault]) -> None:
        """Set the replication faults of all nodes; a node that is not in `faults` has none."""
        for life in self.lives.values():
            if life.replication_fault != faults.get(life.node_id):
                life.replication_fault = faults.get(life.node_id)
                self.changes += 1

    def is_over(self, incarnation: Incarnation) -> bool:
        """Whether a local incarnation is known to have exited.

        An incarnation that predates this bus has exited once another process of the same node has started.
        """
        life = self.lives.get(incarnation.node_id)
        if life is None:
            return False
        return incarnation.run_id in life.ended_runs or (life.has_begun and incarnation.run_id != life.run_id)

    def end_of(self, incarnation: Incarnation) -> RunEnd | None:
        """Return a local incarnation's final stream position, or None if it is alive or the position is
        unknown.
        """
        life = self.lives.get(incarnation.node_id)
        return (
            None
            if life is None
            else next((each for each in life.ends if each.incarnation == incarnation), None)
        )

    def reports(self) -> tuple[IncarnationReport, ...]:
        """Return the reports on all current incarnations."""
        return tuple(report for life in self.lives.values() if (report := life.report) is not None)

    def _begin(self, life: NodeLife, run_id: str, pid: int) -> None:
        if life.run_id != run_id:
            if life.run_id is not None:
                # The new process was able to bind the port, so the previous incarnation has exited.
                life.ended_runs.append(life.run_id)
            life.status, life.data, life.order, life.history = None, None, None, ""
            life.is_spared = False
            self.changes += 1
        life.run_id, life.pid, life.silent_ms, life.has_begun = run_id, pid, 0, True

    def _change(self, life: NodeLife, health: Health, link: LinkState, unix_ms: int) -> None:
        if (life.health, life.link) != (health, link):
            life.health, life.link, life.changed_unix_ms = health, link, unix_ms
            self.changes += 1


def _in_order(incarnation: Incarnation, end: RunEnd | None, order: EndsInOrder | None) -> RunEnd | None:
    """Return an incarnation's final position, using the offset in its clean-shutdown notice if it sent
    one.
    """
    if order is None:
        return end
    return RunEnd(
        incarnation=incarnation,
        offset=order.offset,
        counted_offset=order.offset if end is None else min(end.counted_offset, order.offset),
        is_kept=order.is_kept,
    )
