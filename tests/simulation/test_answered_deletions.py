"""In eventual mode, a failover keeps what a replica on another host has confirmed, such as a deletion."""

from simulation.scenario_helpers import (
    coordinator_of,
    isolate,
    newest_cluster_map,
    primary_of,
    start_cluster,
    wait,
)
from simulation.world import NODE_TIMEOUT_MS, World

from pycluster.cluster.controller.failover import EARLY_CRASH_WINDOW_MS
from pycluster.cluster.map.cluster_map import ShardRecord


def shard(world: World) -> ShardRecord:
    return newest_cluster_map(world).shards[0]


def remote_host_id(world: World) -> str:
    """Return the host of an in-sync replica that is not the coordinator."""
    hosts = (world.members[each.node_id].host_id for each in shard(world).in_sync_set)
    return next(each for each in hosts if each != coordinator_of(world).host_id)


def test_replica_on_a_lost_host_leaves_the_in_sync_set_after_about_the_node_timeout():
    world = start_cluster(1, shards=1, replicas=2)
    isolate(world, world.hosts[remote_host_id(world)])
    wait(world, lambda: len(shard(world).in_sync_set) == 1, 1.25 * NODE_TIMEOUT_MS, "the host was lost")


def test_failover_waits_for_the_only_replica_that_has_confirmed_a_deletion():
    world = start_cluster(1, shards=1, replicas=2)
    world.advance(EARLY_CRASH_WINDOW_MS)
    old, holder_host = primary_of(world, shard(world).shard_id), remote_host_id(world)
    [lagging] = [each for each in world.live_processes() if each.host_id not in (old.host_id, holder_host)]
    world.network.blocked.add((lagging.host_id, old.host_id))
    world.advance(300)
    assert len(lagging.log) < old.granted_offset
    world.network.cuts.add((holder_host, coordinator_of(world).host_id))
    world.kill(old.incarnation, restart=False)
    world.advance(300)
    world.network.cuts.clear()
    wait(world, lambda: world.primary(shard(world).shard_id) is not None, NODE_TIMEOUT_MS, "the crash")
    assert primary_of(world, shard(world).shard_id).host_id == holder_host
