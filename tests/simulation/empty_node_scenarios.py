"""Scenarios in which a node restarts empty while the only node with the data is partitioned."""

from simulation.processes import SimulatedNode
from simulation.runs import check_healed
from simulation.scenario_helpers import (
    coordinator_of,
    isolate,
    on_coordinator,
    primary_of,
    require,
    start_cluster,
)
from simulation.world import NODE_TIMEOUT_MS, World


def empty_replica_waits_for_partitioned_primary(seed: int) -> None:
    """A replica returns before, or after, it has left the in-sync set."""
    for down_ms in (0, 3 * NODE_TIMEOUT_MS):
        world, shard_id, primary, replica = _start(seed)
        _restart_during_partition(world, replica, primary, down_ms)
        _check_wait(world, shard_id, primary)


def empty_primary_waits_for_partitioned_replica(seed: int) -> None:
    """A primary crashes just as its replica is partitioned."""
    world, shard_id, primary, replica = _start(seed)
    _restart_during_partition(world, primary, replica)
    _check_wait(world, shard_id, replica)


def cache_continues_empty(seed: int) -> None:
    """A shard that may evict any key does not wait."""
    for down_ms in (0, 3 * NODE_TIMEOUT_MS):
        world, shard_id, primary, replica = _start(seed, evicts_any_key=True)
        _restart_during_partition(world, replica, primary, down_ms)
        require(world.primary(shard_id) is not None, "L1: a cache waits for its data")


def empty_replica_is_promoted_by_force(seed: int) -> None:
    """An operator gives up the data."""
    world, shard_id, primary, replica = _start(seed)
    _restart_during_partition(world, replica, primary)
    world.invariants.forced_shards.add(shard_id)
    on_coordinator(
        world, lambda core, now_ms: core.begin_switchover(shard_id, None, is_forced=True, now_ms=now_ms)
    )
    world.advance(NODE_TIMEOUT_MS)
    require(world.primary(shard_id) is not None, "L1: a forced failover waits")


def _start(seed: int, *, evicts_any_key: bool = False) -> tuple[World, str, SimulatedNode, SimulatedNode]:
    world = start_cluster(seed, has_persistence=False, evicts_any_key=evicts_any_key)
    world.advance(2 * NODE_TIMEOUT_MS)
    shard_id = world.cluster_map.shards[0].shard_id
    primary = primary_of(world, shard_id)
    [replica] = (each for each in world.processes_of(shard_id) if each is not primary)
    return world, shard_id, primary, replica


def _restart_during_partition(
    world: World, node: SimulatedNode, holder: SimulatedNode, down_ms: int = 0
) -> None:
    world.kill(node.incarnation, restart=False)
    world.advance(down_ms)
    isolate(world, world.hosts[holder.host_id])
    world.restart(node.incarnation.node_id)
    world.advance(6 * NODE_TIMEOUT_MS)


def _check_wait(world: World, shard_id: str, holder: SimulatedNode) -> None:
    """Check that the shard names the host of `holder`, and keeps its data when the partition heals."""
    core, log = coordinator_of(world).core, list(holder.log)
    assert core is not None
    name = core.cluster_map.display_names_by_id[holder.incarnation.node_id]
    assert core.shard_wait_reasons[shard_id] == f"the host of {name} to respond"
    world.network.cuts.clear()
    check_healed(world)
    require(primary_of(world, shard_id).log[: len(log)] == log, "S5: the partition lost data")
