"""The health of the nodes of one host, judged by its own bus alone.

The end of a process is seen through its descriptor, and is final. Silence is judged by signs of life, which
cost the nodes nothing: a node without any for the node timeout is PFAIL, and its process is killed if it
still exists, so that it cannot come back while another node leads; `last_copies.py` says when that waits.
"""

from collections import deque
from collections.abc import Collection, Container, Iterable, Mapping

import attrs

from pycluster.cluster.charter.charter import Run
from pycluster.cluster.messages.local import NodeStatus
from pycluster.cluster.messages.peers import ReplicationFault
from pycluster.cluster.messages.runs import EndsInOrder, RunData, RunEnd, RunReport
from pycluster.cluster.view import NOTHING_ANNOUNCED, Announced, Health, LinkState, NodeId

ENDED_RUNS_MAX = 16
"""How many ended runs of a node are remembered; an old process can linger for a few restarts of its node at
most."""

LOOKS_PER_TIMEOUT = 10
"""How often the nodes are checked within the node timeout."""


class HelloRefusedError(Exception):
    """The process may not speak for this node: the node is no member here, or this run is known to have
    ended."""


@attrs.define(kw_only=True)
class NodeLife:
    """One member of this host, and its present process as far as known.

    ``has_begun``: this bus has seen a process of it begin. ``host`` and ``port`` are where clients reach it,
    port 0 before it has said so. ``silent_ms`` is how long it has been seen to show no sign of life.
    ``history`` is what its stream counts in, and ``order`` what it has said before its end.
    ``is_spared``: it hangs, and is not killed yet as it may have data that no other node has.
    ``replication_fault`` is set by `replication_health.py`.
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
    ended_runs: deque[str] = attrs.field(factory=lambda: deque(maxlen=ENDED_RUNS_MAX))
    ends: deque[RunEnd] = attrs.field(factory=lambda: deque(maxlen=ENDED_RUNS_MAX))
    _reported: tuple[object, RunReport | None] = attrs.field(default=(None, None), init=False)

    @property
    def run(self) -> Run | None:
        """The present run, if there is one."""
        return None if self.run_id is None else Run(node_id=self.node_id, run_id=self.run_id)

    @property
    def is_silent(self) -> bool:
        """Whether it showed no sign of life at the last look."""
        return self.silent_ms > 0

    @property
    def is_loading(self) -> bool:
        """Whether the node is connected and loading its files or a full sync."""
        return self.link is LinkState.CONNECTED and (self.data is None or self.data.is_syncing)

    @property
    def report(self) -> RunReport | None:
        """The report on the present run for other hosts. It is cached until something changes, as each change
        of a node is sent with the reports of all."""
        is_connected = self.link is LinkState.CONNECTED
        state = (self.run_id, self.host, self.port, is_connected, self.is_silent, self.is_spared, self.data)
        if state != self._reported[0]:
            run = self.run
            report = (
                None
                if run is None
                else RunReport(
                    run=run,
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
    """Tracks the nodes of one host.

    Args:
        nodes: Their ids.
        node_timeout_ms: How long one may show no sign of life.
        now_ms: The monotonic time of the start.
    """

    def __init__(self, nodes: Iterable[NodeId], *, node_timeout_ms: int, now_ms: int) -> None:
        self._node_timeout_ms = node_timeout_ms
        self._looked_ms = now_ms
        self.lives = {node_id: NodeLife(node_id=node_id) for node_id in nodes}
        self.changes = 0
        """Counts all changes that other hosts may need to know."""

    def handle_members(self, nodes: Collection[NodeId]) -> None:
        """Set which nodes are the members on this host."""
        if self.lives.keys() != set(nodes):
            self.lives = {node_id: self.lives.get(node_id, NodeLife(node_id=node_id)) for node_id in nodes}
            self.changes += 1

    def handle_hello(
        self,
        run: Run,
        pid: int,
        host: str,
        port: int,
        announced: Announced = NOTHING_ANNOUNCED,
        *,
        unix_ms: int,
    ) -> None:
        """Take the first message of a node's process; raises HelloRefusedError if it may not speak for the
        node."""
        life = self.lives.get(run.node_id)
        if life is None:
            raise HelloRefusedError(f"node {run.node_id} is not a member of this cluster on this host")
        if run.run_id in life.ended_runs:
            raise HelloRefusedError(f"run {run.run_id} of node {run.node_id} is over")
        self._begin(life, run.run_id, pid)
        if (life.host, life.port, life.announced) != (host, port, announced):
            life.host, life.port, life.announced = host, port, announced
            self.changes += 1
        self._change(life, Health.ONLINE, LinkState.CONNECTED, unix_ms)

    def handle_started(self, run: Run, pid: int, *, unix_ms: int) -> None:
        """The supervisor has started this run, or found it alive. The run itself has yet to say hello."""
        life = self.lives.get(run.node_id)
        # The notice may come late: a run that has said hello is the current one.
        if life is None or run.run_id in life.ended_runs or life.link is LinkState.CONNECTED:
            return
        self._begin(life, run.run_id, pid)
        # A failed node stays failed until its new run says hello, so that no client is sent to it too early.
        health = Health.FAIL if life.health is Health.FAIL else Health.LOADING
        self._change(life, health, LinkState.DISCONNECTED, unix_ms)

    def handle_ended(self, run: Run, end: RunEnd | None = None, *, unix_ms: int) -> None:
        """A run has ended, for good; ``end`` is what its process left behind of its stream."""
        life = self.lives.get(run.node_id)
        if life is None:
            return
        if life.run_id == run.run_id and (end := _in_order(run, end, life.order)) is not None:
            life.ends.append(attrs.evolve(end, history=life.history))
        if run.run_id not in life.ended_runs:
            life.ended_runs.append(run.run_id)
            self.changes += 1
        if life.run_id in (None, run.run_id):
            life.run_id, life.pid, life.status, life.data = None, None, None, None
            self._change(life, Health.FAIL, LinkState.DISCONNECTED, unix_ms)

    def handle_link_lost(self, run: Run, *, unix_ms: int) -> None:
        """The connection of a run was lost; its process may have ended or not."""
        life = self.lives.get(run.node_id)
        if life is not None and life.run_id == run.run_id:
            life.data = None
            self._change(life, life.health, LinkState.DISCONNECTED, unix_ms)

    def handle_data(self, run: Run, data: RunData) -> None:
        """A connected run reports what its copy is worth."""
        life = self.lives.get(run.node_id)
        if life is not None and life.run_id == run.run_id and life.data != data:
            life.data = data
            # The end of the process is noticed after that of its connection, when this would be forgotten.
            life.history = data.history or life.history
            self.changes += 1

    def handle_order(self, run: Run, order: EndsInOrder) -> None:
        """A connected run announces that it is about to end."""
        life = self.lives.get(run.node_id)
        if life is not None and life.run_id == run.run_id:
            life.order = order

    def look(self, awake: Container[NodeId], *, now_ms: int, unix_ms: int) -> list[Run]:
        """Judge the health of all nodes; to be called ten times within the node timeout.

        Args:
            awake: Nodes whose processes get on, or sleep because they are idle.
            now_ms: The monotonic time.
            unix_ms: The time for people.
        Returns:
            Runs whose processes hang, and have to be ended unless they are spared.
        """
        # If this check comes late, the bus was asleep, and cannot say that anybody was silent.
        passed_ms = min(now_ms - self._looked_ms, 2 * self._node_timeout_ms // LOOKS_PER_TIMEOUT)
        self._looked_ms = now_ms
        hanging: list[Run] = []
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
                if life.run is not None and not is_awake:
                    hanging.append(life.run)
        return hanging

    def spare(self, runs: Collection[Run]) -> None:
        """Set which runs are left alive though they hang."""
        nodes = {run.node_id for run in runs}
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

    def is_over(self, run: Run) -> bool:
        """Whether a run of this host is known to have ended.

        A run from before this bus started is over when another process of the same node has begun.
        """
        life = self.lives.get(run.node_id)
        if life is None:
            return False
        return run.run_id in life.ended_runs or (life.has_begun and run.run_id != life.run_id)

    def end_of(self, run: Run) -> RunEnd | None:
        """Where the stream of a run of this host ended; None if the run has not ended, or nobody knows."""
        life = self.lives.get(run.node_id)
        return None if life is None else next((each for each in life.ends if each.run == run), None)

    def reports(self) -> tuple[RunReport, ...]:
        """The reports on all present runs."""
        return tuple(report for life in self.lives.values() if (report := life.report) is not None)

    def _begin(self, life: NodeLife, run_id: str, pid: int) -> None:
        if life.run_id != run_id:
            if life.run_id is not None:
                # The new process could listen on the port, so the previous run has ended.
                life.ended_runs.append(life.run_id)
            life.status, life.data, life.order, life.history = None, None, None, ""
            life.is_spared = False
            self.changes += 1
        life.run_id, life.pid, life.silent_ms, life.has_begun = run_id, pid, 0, True

    def _change(self, life: NodeLife, health: Health, link: LinkState, unix_ms: int) -> None:
        if (life.health, life.link) != (health, link):
            life.health, life.link, life.changed_unix_ms = health, link, unix_ms
            self.changes += 1


def _in_order(run: Run, end: RunEnd | None, order: EndsInOrder | None) -> RunEnd | None:
    """Where a run's stream ended; what the run announced before its end counts if there is nothing better."""
    if order is None:
        return end
    return RunEnd(
        run=run,
        offset=order.offset,
        counted_offset=order.offset if end is None else min(end.counted_offset, order.offset),
        is_kept=order.is_kept,
    )
