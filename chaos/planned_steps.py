"""Planned operations that move a shard's data to another primary: switchover, restart and slot migration.

An operation may be rejected or time out, especially during a partition. That is a result, not an error.
"""

import attrs

from pycluster.chaos.scenarios import RECOVERY_TIMEOUT_S, UnexpectedBehaviorError
from pycluster.chaos.topology import Topology
from pycluster.cluster.map.cluster_map import ShardRecord
from pycluster.runtime.polling import poll
from pycluster.supervisor.errors import SupervisorError
from pycluster.supervisor.monitoring.connections import control
from pycluster.supervisor.monitoring.connections.probe import execute

STEP_TIMEOUT_S = 15.0


@attrs.frozen
class StepResult:
    """A planned operation and its reply or error."""

    step: str
    reply: object

    @property
    def is_ok(self) -> bool:
        """Whether the operation was accepted."""
        return self.reply == "OK"

    def __str__(self) -> str:
        return f"{self.step}: {self.reply}"


def switch_over(topology: Topology, replica: str) -> StepResult:
    """Send ``CLUSTER FAILOVER`` to a replica."""
    reply = send(topology, replica, "CLUSTER", "FAILOVER")
    return StepResult(f"CLUSTER FAILOVER at {topology.node_name(replica)}", reply)


def restart(topology: Topology, node_id: str) -> StepResult:
    """Restart a node; a primary switches over first."""
    step = f"restart of {topology.node_name(node_id)}"
    try:
        control.request(topology.directory(node_id).control_socket, {"t": "Restart", "node": node_id})
    except SupervisorError as exc:
        return StepResult(step, exc)
    return StepResult(step, "OK")


def move_slot(topology: Topology, slot: int, target: ShardRecord) -> StepResult:
    """Start the migration of a slot to the current primary of ``target``."""
    source, target_primary = (
        shard_of_slot(topology, slot).primary_id,
        topology.cluster_map.shards_by_id[target.shard_id].primary_id,
    )
    args = ("CLUSTER", "MIGRATESLOTS", "SLOTSRANGE", str(slot), str(slot), "NODE", target_primary)
    return StepResult(
        f"migration of slot {slot} to {topology.node_name(target_primary)}", send(topology, source, *args)
    )


def move_slot_back(topology: Topology, slot: int, shard: ShardRecord) -> None:
    """Wait for running migrations, then move a slot back to ``shard``. Raises `UnexpectedBehaviorError` on
    timeout.
    """
    result = "a migration is still running"
    for _ in poll(RECOVERY_TIMEOUT_S):
        cluster_map = topology.cluster_map
        if not any(each.imports for each in cluster_map.shards):
            if any(slot in slots for slots in cluster_map.shards_by_id[shard.shard_id].slots):
                return
            result = str(move_slot(topology, slot, shard))
    raise UnexpectedBehaviorError(
        f"slot {slot} is not back in its shard after {RECOVERY_TIMEOUT_S:.0f} s: {result}"
    )


def shard_of_slot(topology: Topology, slot: int) -> ShardRecord:
    """Return the shard that currently owns a slot."""
    return next(shard for shard in topology.cluster_map.shards if any(slot in each for each in shard.slots))


def send(topology: Topology, node_id: str, *args: str) -> object:
    """Send one command to a node and return its reply, or the exception if it failed."""
    try:
        return execute(topology.node_endpoint(node_id).target, [args], timeout_s=STEP_TIMEOUT_S)[0]
    except OSError as exc:
        return exc
