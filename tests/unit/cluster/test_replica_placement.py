"""A joining host replicates the shards that need a replica most."""

import attrs
from unit.cluster.plans import HOST_ID, node_id, planned_cluster_map

from pycluster.cluster.controller.replica_placement import primaries_to_replicate, replicable_shard_count
from pycluster.cluster.map.cluster_map import HostRecord

NEW, OTHER = "b" * 40, "c" * 40


def test_every_shard_gets_one_replica_before_any_gets_two() -> None:
    cluster_map = planned_cluster_map()
    assert replicable_shard_count(cluster_map) == 3
    assert sorted(primaries_to_replicate(cluster_map, NEW, 3)) == [node_id(index) for index in range(3)]
    assert sorted(primaries_to_replicate(cluster_map, NEW, 4))[:2] == [node_id(0), node_id(0)]


def test_shard_confined_to_one_host_is_replicated_first() -> None:
    cluster_map = planned_cluster_map()
    hosts = tuple(HostRecord(host_id=host_id) for host_id in (HOST_ID, OTHER))
    members = tuple(
        attrs.evolve(member, host_id=OTHER) if member.node_id in (node_id(3), node_id(4)) else member
        for member in cluster_map.members
    )
    spread = attrs.evolve(cluster_map, hosts=hosts, members=members)
    assert primaries_to_replicate(spread, NEW, 1) == [node_id(2)]


def test_shard_without_a_node_in_the_joining_zone_is_replicated_first() -> None:
    cluster_map = planned_cluster_map()
    hosts = tuple(
        HostRecord(host_id=host_id, zone=zone)
        for host_id, zone in ((HOST_ID, "a"), (OTHER, "b"), ("d" * 40, "c"))
    )
    members = tuple(
        attrs.evolve(member, host_id=host_id)
        for member, host_id in zip(cluster_map.members, (*[HOST_ID] * 3, OTHER, "d" * 40, OTHER), strict=True)
    )
    spread = attrs.evolve(cluster_map, hosts=hosts, members=members)
    assert primaries_to_replicate(spread, NEW, 1, zone="b") == [node_id(1)]
    assert primaries_to_replicate(spread, NEW, 2, zone="c") == [node_id(0), node_id(2)]


def test_plain_port_shard_is_replicated_like_any_other() -> None:
    cluster_map = planned_cluster_map()
    *sharded, last = cluster_map.shards
    plain = attrs.evolve(cluster_map, shards=(*sharded, attrs.evolve(last, slots=(), plain_port=6379)))
    assert replicable_shard_count(plain) == 3
    assert sorted(primaries_to_replicate(plain, NEW, 3)) == [node_id(index) for index in range(3)]


def test_shards_without_slots_get_no_replicas() -> None:
    cluster_map = planned_cluster_map()
    empty = attrs.evolve(
        cluster_map, shards=tuple(attrs.evolve(each, slots=()) for each in cluster_map.shards)
    )
    assert primaries_to_replicate(empty, NEW, 2) == []
