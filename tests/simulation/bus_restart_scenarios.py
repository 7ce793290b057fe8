"""Scenarios in which a restarted bus or a new coordinator lacks knowledge about a shard's data."""

from simulation.hosts import SimulatedHost
from simulation.processes import SimulatedNode
from simulation.runs import check_healed
from simulation.scenario_helpers import (
    all_replicas_in_sync,
    coordinator_of,
    primary_of,
    require,
    start_cluster,
    wait,
)
from simulation.world import NODE_TIMEOUT_MS, World

from pycluster.cluster.messages.peers import HostReport


def bus_dies_with_primary_of_lagging_replica(seed: int) -> None:
    """The bus crashes with a primary whose files have every write. The replica's link looks open, and the
    replica is either still in the in-sync set or has just left it.
    """
    for hosts in (1, 2, 3):
        for lag_ms in (2_500, 4_500):
            world, primary, replica = _start_single_shard(seed, hosts=hosts)
            replica.is_slow = True
            world.advance(lag_ms)
            world.save_files(primary)
            _restart_bus(world, world.hosts[primary.host_id], killing=primary)
            _require_no_loss(world, primary)


def bus_restarts_while_primary_loads(seed: int) -> None:
    """The failover has waited for the primary's files beyond the node timeout when their bus restarts."""
    world, primary, replica = _start_and_pick_primary(seed, hosts=3, on_coordinator=False)
    replica.is_slow = True
    world.advance(2_500)
    world.save_files(primary)
    world.load_ms[primary.incarnation.node_id] = 3 * NODE_TIMEOUT_MS
    world.kill(primary.incarnation)
    world.advance(1.5 * NODE_TIMEOUT_MS)
    _restart_bus(world, world.hosts[primary.host_id])
    _require_no_loss(world, primary)


def new_coordinator_lacks_report_of_live_host(seed: int) -> None:
    """A primary restarts empty, and the coordinator has not yet received a report on its replica."""
    world, primary, replica = _start_and_pick_primary(seed, hosts=2, on_coordinator=True)
    # Only a cache depends on this wait, because other shards never replace an absent node with an empty one.
    world.evicts_any_key = seed % 2 == 1
    coordinator = coordinator_of(world)
    world.is_idle = True
    world.advance(500)
    world.files.pop(primary.incarnation.node_id, None)
    world.dropped_messages = {(coordinator.host_id, HostReport)}
    _restart_bus(world, coordinator, killing=primary)
    world.advance(2 * NODE_TIMEOUT_MS)
    world.dropped_messages.clear()
    require(_require_no_loss(world, primary) is replica, "S5: an empty node replaced an in-sync replica")


def coordinator_is_lost_with_primary(seed: int) -> None:
    """The new coordinator learns by gossip whether the replica was up to date. If it was, the failover waits
    only for the lease. Otherwise it also waits for the host to return.
    """
    for is_lagging in (False, True):
        world, primary, replica = _start_and_pick_primary(seed, hosts=3, on_coordinator=True)
        host = world.hosts[primary.host_id]
        replica.is_slow = is_lagging
        world.advance(2_500)
        host.core = None
        for process in world.live_processes(host.host_id):
            world.kill(process.incarnation, restart=False)
        world.advance(1.75 * NODE_TIMEOUT_MS)
        require(is_lagging or replica.is_primary, "L1: the promotion of an up-to-date replica was delayed")
        require(not (is_lagging and replica.is_primary), "S5: a lagging replica was promoted without a wait")


def bus_restarts_while_last_replica_hangs(seed: int) -> None:
    """The only node with the data hangs, and cannot report to its restarted bus."""
    world, primary, replica = _start_single_shard(seed, hosts=3)
    world.is_idle = True
    world.advance(500)
    replica.is_stopped = True
    world.files.clear()
    world.kill(primary.incarnation)
    world.advance(NODE_TIMEOUT_MS / 2)
    host = world.hosts[replica.host_id]
    _restart_bus(world, host)
    world.advance(3 * NODE_TIMEOUT_MS)
    require(replica.is_alive, "S5: the last node with the data was killed")
    require(host.has_valid_lease, "L1: a hung replica blocks the lease of its host")
    replica.is_stopped = False
    _require_no_loss(world, primary)


def _start_single_shard(seed: int, *, hosts: int) -> tuple[World, SimulatedNode, SimulatedNode]:
    world = start_cluster(seed, hosts=hosts, shards=1)
    wait(world, lambda: all_replicas_in_sync(world), NODE_TIMEOUT_MS, "the cluster started")
    primary = primary_of(world, world.cluster_map.shards[0].shard_id)
    return world, primary, _replica_of(world, primary)


def _start_and_pick_primary(
    seed: int, *, hosts: int, on_coordinator: bool
) -> tuple[World, SimulatedNode, SimulatedNode]:
    world = start_cluster(seed, hosts=hosts)
    wait(world, lambda: all_replicas_in_sync(world), NODE_TIMEOUT_MS, "the cluster started")
    host_id = coordinator_of(world).host_id
    primary = next(
        each
        for each in world.live_processes()
        if each.is_primary and (each.host_id == host_id) is on_coordinator
    )
    return world, primary, _replica_of(world, primary)


def _replica_of(world: World, primary: SimulatedNode) -> SimulatedNode:
    assert primary.shard is not None
    return next(each for each in world.processes_of(primary.shard.shard_id) if each is not primary)


def _restart_bus(world: World, host: SimulatedHost, *, killing: SimulatedNode | None = None) -> None:
    host.core = None
    if killing is not None:
        world.kill(killing.incarnation)
    world.advance(20)
    host.start()


def _require_no_loss(world: World, old_primary: SimulatedNode) -> SimulatedNode:
    """Wait for the next primary, check that it has all writes of `old_primary`, and return it."""
    assert old_primary.shard is not None
    shard_id = old_primary.shard.shard_id
    wait(world, lambda: world.primary(shard_id) is not None, 4 * NODE_TIMEOUT_MS, "the primary exited")
    primary = primary_of(world, shard_id)
    require(
        primary.log[: len(old_primary.log)] == old_primary.log,
        "S5: the new primary lacks writes that another node has",
    )
    check_healed(world)
    return primary
