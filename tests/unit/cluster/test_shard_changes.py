"""Replicas that create their own shard, and primaries without slots that become replicas."""

import attrs
from unit.cluster.plans import node_id, planned_cluster_map

from pycluster.cluster.map.changes import Change, apply_changes
from pycluster.cluster.map.cluster_map import ClusterMap
from pycluster.cluster.map.shard_changes import CreateShard, DissolveShard

NEW = "e" * 40


def apply(cluster_map: ClusterMap, change: Change) -> ClusterMap:
    """Apply a change that must be accepted."""
    changed, refused = apply_changes(cluster_map, [change])
    assert not refused
    return changed


def rejection_reason(cluster_map: ClusterMap, change: Change) -> str:
    """Return the reason why `change` is rejected."""
    same, refused = apply_changes(cluster_map, [change])
    assert same is cluster_map
    return refused[0][1]


def test_replica_can_create_an_empty_shard_and_dissolve_it():
    cluster_map = planned_cluster_map()
    created = apply(cluster_map, CreateShard(node_id=node_id(3), shard_id=NEW))
    shard = created.shard_of(node_id(3))
    assert shard is not None
    assert (shard.shard_id, shard.primary_id, shard.slots) == (NEW, node_id(3), ())
    assert rejection_reason(created, CreateShard(node_id=node_id(4), shard_id=NEW)).endswith("already exists")
    second = cluster_map.shards[1].shard_id
    joined = apply(created, DissolveShard(node_id=node_id(3), shard_id=second))
    assert NEW not in joined.shards_by_id
    assert joined.members_by_id[node_id(3)].shard_id == second
    assert joined.shards_by_id[second].entry_version == joined.version


def test_shard_with_slots_or_replicas_cannot_be_dissolved():
    cluster_map = planned_cluster_map()
    first, second, _ = cluster_map.shards
    dissolve = DissolveShard(node_id=first.primary_id, shard_id=second.shard_id)
    assert "still holds 0-5460" in rejection_reason(cluster_map, dissolve)
    empty = attrs.evolve(cluster_map, shards=(attrs.evolve(first, slots=()), *cluster_map.shards[1:]))
    assert "left without a primary" in rejection_reason(empty, dissolve)
    assert "still the primary" in rejection_reason(
        cluster_map, CreateShard(node_id=first.primary_id, shard_id=NEW)
    )
