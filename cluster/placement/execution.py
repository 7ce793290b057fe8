"""Executes a step of a plan as a switchover, a replica move, a slot migration or a change of the map."""

from collections.abc import Callable

import attrs

from pycluster.cluster.consensus.proposer import Proposal
from pycluster.cluster.controller.controller import Controller
from pycluster.cluster.controller.migration import Migration
from pycluster.cluster.controller.replica_move import ReplicaMove
from pycluster.cluster.controller.switchover import Switchover, SwitchoverOutcome
from pycluster.cluster.map.changes import Change
from pycluster.cluster.map.placement_changes import DisbandShard, spare_shard_id
from pycluster.cluster.map.shard_changes import DissolveShard
from pycluster.cluster.placement.steps import Disband, MoveSlots, Promote, Release, Replicate, Step

Propose = Callable[[Change], Proposal]


@attrs.frozen(eq=False)
class RunningStep:
    """A step and the operation that executes it."""

    step: Step
    operation: Switchover | ReplicaMove | Migration | Proposal

    @property
    def outcome(self) -> str | None:
        """None while the step runs, an empty string on success, and otherwise the error."""
        if not isinstance(self.operation, Switchover):
            return self.operation.problem if self.operation.is_done else None
        outcome = self.operation.outcome
        return None if outcome is None else "" if outcome is SwitchoverOutcome.DONE else outcome.value

    def cancel(self) -> None:
        """Cancel a migration or a replica move. The other operations end within seconds anyway."""
        if isinstance(self.operation, Migration | ReplicaMove):
            self.operation.cancel()


def start_step(
    step: Step, controller: Controller, propose: Propose, *, version: int, now_ms: int
) -> RunningStep:
    """Start a step. `version` is that of the cluster map for which it was chosen."""
    match step:
        case Promote(shard, node):
            switchover = controller.begin_switchover(shard.shard_id, node.node_id, now_ms=now_ms)
            # Balancing would otherwise return a primary to the stalled disk that it has just left.
            switchover.avoids_slow_disks = True
            return RunningStep(step, switchover)
        case Release(shard, node):
            shard_id = None if shard.plain_port else spare_shard_id(node.node_id, version)
            return RunningStep(step, controller.begin_replica_move(node.node_id, shard_id, now_ms=now_ms))
        case Disband(shard):
            return RunningStep(step, propose(DisbandShard(shard_id=shard.shard_id)))
        case Replicate(shard, target):
            return RunningStep(
                step, propose(DissolveShard(node_id=shard.primary.node_id, shard_id=target.shard_id))
            )
        case MoveSlots(shard, target, slots, bytes_max, ack_replicas):
            migration = controller.begin_migration(shard.shard_id, target.shard_id, slots, now_ms=now_ms)
            migration.bytes_max, migration.ack_replicas = bytes_max, ack_replicas
            return RunningStep(step, migration)
