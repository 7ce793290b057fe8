"""A test harness for one host's state machine, with six nodes and a disk that saves instantly."""

import random

from unit.cluster.plans import ALL_RUN_IDS, HOST_ID, incarnation_of, node_id, planned_cluster_map, run_id

from pycluster.cluster.consensus.persistent_state import PersistentState, initial_state
from pycluster.cluster.host import Host
from pycluster.cluster.map.cluster_map import ClusterMap, Incarnation, ShardRecord
from pycluster.cluster.messages.incarnations import (
    ExportDirective,
    FinalPosition,
    NodeDirective,
    ReplicationState,
)
from pycluster.cluster.rules import FailoverRules

TIMEOUT_MS = 2_000


class HostHarness:
    """Drives a `Host` and records its directives, kills and saved state."""

    def __init__(
        self, *, ack_replicas: int = 0, fsync_always: bool = False, cluster_map: ClusterMap | None = None
    ) -> None:
        rules = FailoverRules(
            ack_replicas=ack_replicas, fsync_always=fsync_always, node_timeout_ms=TIMEOUT_MS
        )
        self.saved_state: PersistentState = initial_state(cluster_map or planned_cluster_map(), HOST_ID)
        self.host = Host(self.saved_state, rules, random.Random(1), now_ms=0)
        self.now_ms = 0
        self.directives: list[NodeDirective] = []
        self.exports: list[ExportDirective] = []
        self.killed: list[Incarnation] = []
        self.settle()

    def settle(self) -> None:
        """Execute all pending steps of the host."""
        self.host.handle_time(now_ms=self.now_ms)
        while (step := self.host.poll_step()) is not None:
            self.directives += (each for each in step.directives if isinstance(each, NodeDirective))
            self.exports += (each for each in step.directives if isinstance(each, ExportDirective))
            self.killed += step.kill
            if step.save is not None:
                self.saved_state = step.save
                self.host.handle_state_saved(now_ms=self.now_ms)

    def advance(self, milliseconds: int) -> None:
        """Advance the clock, stopping at every deadline on the way."""
        end_ms = self.now_ms + milliseconds
        while (deadline_ms := self.host.next_deadline_ms()) is not None and deadline_ms <= end_ms:
            self.now_ms = max(self.now_ms + 1, deadline_ms)
            self.settle()
        self.now_ms = end_ms
        self.settle()

    def start(self, index: int, run: int = 1, **data: object) -> None:
        """Send an incarnation's hello and its initial replication state."""
        self.host.nodes.handle_hello(incarnation_of(index, run), 1, "127.0.0.1", 7000 + index, unix_ms=0)
        self.settle()
        self.report_state(index, run, **data)

    def report_state(self, index: int, run: int = 1, **data: object) -> None:
        """Report an incarnation's replication state. By default, no replica lags."""
        defaults = {"replication_id": "first", "up_to_date_replicas": ALL_RUN_IDS}
        state = ReplicationState(**{**defaults, **data})  # type: ignore[arg-type]
        self.host.nodes.update_replication_state(incarnation_of(index, run), state)
        self.settle()

    def confirm_in_sync_set(self, index: int) -> None:
        """Report, as a primary, that the last proposed in-sync set has all acknowledged writes."""
        proposed = [
            directive.proposed_in_sync_set
            for directive in self.directives
            if directive.incarnation == incarnation_of(index) and directive.proposed_in_sync_set
        ]
        replication_id = self.host.nodes.node_states[node_id(index)].replication_id
        self.report_state(
            index,
            replication_id=replication_id,
            caught_up_set=proposed[-1],
            entry_version=self.shard(index).entry_version,
        )

    def exit_node(self, index: int, run: int = 1, *, offset: int | None = None, counted: int = 0) -> None:
        """Report that an incarnation has exited. `offset` is its final offset, and `counted` its offset a
        second earlier. Without `offset`, the final position is unknown.
        """
        incarnation = incarnation_of(index, run)
        position = (
            None
            if offset is None
            else FinalPosition(incarnation=incarnation, offset=offset, up_to_date_offset=counted)
        )
        self.host.nodes.handle_exited(incarnation, position, unix_ms=0)
        self.settle()

    def shard(self, index: int = 0) -> ShardRecord:
        """Return the shard of the node at `index`."""
        shard = self.host.cluster_map.shard_of(node_id(index))
        assert shard is not None
        return shard

    def start_all(self) -> None:
        """Start all six nodes and let the replicas get in sync."""
        for index in range(6):
            self.start(index)
        for index in range(3, 6):
            self.report_state(index, upstream_run_id=run_id(index - 3), replication_id="first", offset=10)
        self.advance(10_000)
        self.directives.clear()
