"""Scenarios in which the last nodes with a shard's data hang on different hosts. The first to resume becomes
primary.
"""

from simulation.processes import SimulatedNode
from simulation.runs import check_healed
from simulation.scenario_helpers import all_replicas_in_sync, primary_of, require, start_cluster, wait
from simulation.world import NODE_TIMEOUT_MS, World


def primary_and_replica_hang(seed: int) -> None:
    """`kill -STOP` of a primary and its replica at nearly the same time; then one of them resumes."""
    world, shard_id, primary, replica = _start_single_shard(seed)
    primary.is_stopped = True
    world.advance(world.rng.uniform(0, NODE_TIMEOUT_MS / 2))
    replica.is_stopped = True
    world.advance(2 * NODE_TIMEOUT_MS)
    require(primary.is_alive and replica.is_alive, "S5: one of the last nodes with the data was killed")
    _resume_and_check_primary(world, shard_id, primary if seed % 2 else replica)


def primary_dies_while_replica_hangs(seed: int) -> None:
    """The primary dies while its replica hangs. The restarted primary has no current data and must wait."""
    world, shard_id, primary, replica = _start_single_shard(seed)
    replica.is_stopped = True
    world.files.pop(primary.incarnation.node_id, None)
    world.kill(primary.incarnation)
    world.advance(2 * NODE_TIMEOUT_MS)
    require(
        replica.is_alive and world.primary(shard_id) is None, "S5: the last node with the data was abandoned"
    )
    _resume_and_check_primary(world, shard_id, replica)


def _start_single_shard(seed: int) -> tuple[World, str, SimulatedNode, SimulatedNode]:
    world = start_cluster(seed, shards=1)
    wait(world, lambda: all_replicas_in_sync(world), NODE_TIMEOUT_MS, "the cluster started")
    shard_id = world.cluster_map.shards[0].shard_id
    primary = primary_of(world, shard_id)
    return (
        world,
        shard_id,
        primary,
        next(each for each in world.processes_of(shard_id) if each is not primary),
    )


def _resume_and_check_primary(world: World, shard_id: str, process: SimulatedNode) -> None:
    process.is_stopped = False
    world.advance(NODE_TIMEOUT_MS)
    require(world.primary(shard_id) is process, "L1: the node that resumed did not become primary")
    check_healed(world)
