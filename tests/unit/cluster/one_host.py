"""A test harness for one host's state machine, with six nodes and a disk that saves instantly."""

import random

from unit.cluster.plans import HOST_ID, incarnation_of, node_id, planned_cluster_map, run_id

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


class OneHost:
    """Drives a `Host` and records its directives, kills and saved state."""

    def __init__(
        self, *, ack_replicas: int = 0, fsync_always: bool = False, cluster_map: ClusterMap | None = None
    ) -> None:
        rules = FailoverRules(
            ack_replicas=ack_replicas, fsync_always=fsync_always, node_timeout_ms=TIMEOUT_MS
        )
        self.memory: PersistentState = initial_state(cluster_map or planned_cluster_map(), HOST_ID)
        self.host = Host(self.memory, rules, random.Random(1), now_ms=0)
        self.now_ms = 0
        self.directives: list[NodeDirective] = []
        self.exports: list[ExportDirective] = []
        self.ended: list[Incarnation] = []
        self.settle()

    def settle(self) -> None:
        """Execute all pending steps of the host."""
        self.host.handle_time(now_ms=self.now_ms)
        while (step := self.host.poll_step()) is not None:
            self.directives += (each for each in step.directives if isinstance(each, NodeDirective))
            self.exports += (each for each in step.directives if isinstance(each, ExportDirective))
            self.ended += step.kill
            if step.save is not None:
                self.memory = step.save
                self.host.handle_saved(now_ms=self.now_ms)

    def pass_time(self, milliseconds: int) -> None:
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
        self.say(index, run, **data)

    def say(self, index: int, run: int = 1, **data: object) -> None:
        """Report an incarnation's replication state."""
        self.host.nodes.handle_data(incarnation_of(index, run), ReplicationState(**data))  # type: ignore[arg-type]
        self.settle()

    def confirm(self, index: int) -> None:
        """Report, as a primary, that the last proposed in-sync set has all acknowledged writes."""
        asked = [
            directive.proposed_in_sync_set
            for directive in self.directives
            if directive.incarnation == incarnation_of(index) and directive.proposed_in_sync_set
        ]
        self.say(index, caught_up_set=asked[-1])

    def end(self, index: int, run: int = 1, *, offset: int | None = None, counted: int = 0) -> None:
        """Report that an incarnation has exited. `offset` is its final offset, and `counted` its offset a
        second earlier.
        """
        incarnation = incarnation_of(index, run)
        end = (
            None
            if offset is None
            else FinalPosition(incarnation=incarnation, offset=offset, up_to_date_offset=counted)
        )
        self.host.nodes.handle_exited(incarnation, end, unix_ms=0)
        self.settle()

    def shard(self, index: int = 0) -> ShardRecord:
        """Return the shard of the node at `index`."""
        shard = self.host.cluster_map.shard_of(node_id(index))
        assert shard is not None
        return shard

    def serve(self) -> None:
        """Start all six nodes and let the replicas get in sync."""
        for index in range(6):
            self.start(index)
        for index in range(3, 6):
            self.say(index, upstream_run_id=run_id(index - 3), replication_id="first", offset=10)
        self.pass_time(10_000)
        self.directives.clear()
