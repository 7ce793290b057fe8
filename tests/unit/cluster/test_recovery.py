"""Recovery after the permanent loss of hosts: the survivors' cluster map supersedes anything that the lost
hosts committed.
"""

import random

import attrs
from unit.cluster.one_host import HostHarness
from unit.cluster.plans import HOST_ID, incarnation_of, node_id, planned_cluster_map

from pycluster.bus.hosts import NON_MEMBER_MESSAGE_TYPES
from pycluster.cluster.consensus.persistent_state import initial_state
from pycluster.cluster.consensus.recovery import state_without_lost_hosts
from pycluster.cluster.host import Host
from pycluster.cluster.map.changes import Change, SetHostFenced, apply_changes
from pycluster.cluster.map.cluster_map import ClusterMap, HostRecord
from pycluster.cluster.map.host_changes import RemoveHost
from pycluster.cluster.map.lost_hosts import lost_shards
from pycluster.cluster.rules import FailoverRules

LOST = "b" * 40


def two_host_cluster_map() -> ClusterMap:
    """Return a map in which primaries 0 and 1 and replica 4 are on the host that will be lost, which is the
    only voter.
    """
    cluster_map = planned_cluster_map()
    on_lost_host = {node_id(index) for index in (0, 1, 4)}
    members = (
        attrs.evolve(each, host_id=LOST) if each.node_id in on_lost_host else each
        for each in cluster_map.members
    )
    shards = tuple(
        attrs.evolve(
            shard,
            primary_run_id=incarnation_of(index).run_id,
            in_sync_set=(incarnation_of(index + 3),),
            is_new=False,
        )
        for index, shard in enumerate(cluster_map.shards)
    )
    hosts = (HostRecord(host_id=HOST_ID), HostRecord(host_id=LOST))
    return attrs.evolve(
        cluster_map,
        hosts=hosts,
        voters=(LOST,),
        previous_voters=(LOST,),
        members=tuple(members),
        shards=shards,
    )


def test_surviving_replicas_take_over_their_shards() -> None:
    cluster_map = two_host_cluster_map()
    state = state_without_lost_hosts(initial_state(cluster_map, HOST_ID), {LOST})
    surviving = state.committed_map
    assert [shard.slots for shard in lost_shards(cluster_map, {LOST})] == [cluster_map.shards[1].slots]
    assert [shard.primary_id for shard in surviving.shards] == [node_id(3), node_id(2)]
    # The first shard needs a failover; the other keeps its surviving primary.
    assert [shard.primary for shard in surviving.shards] == [None, incarnation_of(2)]
    harness = HostHarness(cluster_map=surviving)
    harness.saved_state = state
    for index in (2, 3, 5):
        harness.start(index, replication_id="first", offset=10, keys_count=1)
    assert harness.shard(3).primary == incarnation_of(3)


def test_surviving_replica_with_the_highest_offset_is_promoted() -> None:
    cluster_map = planned_cluster_map(3, 2)
    first, *others = cluster_map.members
    (shard,) = cluster_map.shards
    shard = attrs.evolve(
        shard,
        primary_run_id=incarnation_of(0).run_id,
        in_sync_set=(incarnation_of(1), incarnation_of(2)),
        is_new=False,
    )
    cluster_map = attrs.evolve(
        cluster_map,
        hosts=(HostRecord(host_id=HOST_ID), HostRecord(host_id=LOST)),
        members=(attrs.evolve(first, host_id=LOST), *others),
        shards=(shard,),
    )
    harness = HostHarness(
        cluster_map=state_without_lost_hosts(initial_state(cluster_map, HOST_ID), {LOST}).committed_map
    )
    harness.start(1, replication_id="a", offset=10, data_version=3)
    assert harness.shard(1).primary is None
    harness.start(2, replication_id="a", offset=12, data_version=3)
    assert harness.shard(1).primary == incarnation_of(2)


def test_returning_lost_host_is_neither_coordinator_nor_lease_holder() -> None:
    cluster_map = two_host_cluster_map()
    rules = FailoverRules(node_timeout_ms=2_000)
    returned = Host(initial_state(cluster_map, LOST), rules, random.Random(1), now_ms=0)
    surviving = Host(
        state_without_lost_hosts(initial_state(cluster_map, HOST_ID), {LOST}),
        rules,
        random.Random(1),
        now_ms=0,
    )
    now_ms = 0
    for now_ms in range(0, 3_000, 50):
        for host, other in ((returned, surviving), (surviving, returned)):
            host.handle_time(now_ms=now_ms)
            while (step := host.poll_step()) is not None:
                for envelope in (*step.send, *step.then_send):
                    is_connected = now_ms >= 1_000
                    if is_connected and (
                        other is returned or isinstance(envelope.message, NON_MEMBER_MESSAGE_TYPES)
                    ):
                        other.handle_message(host.host_id, envelope.message, now_ms=now_ms)
                if step.save is not None:
                    host.handle_state_saved(now_ms=now_ms)
            assert not returned.is_coordinator, "a coordinator would make its restarted nodes primaries"
    assert (surviving.is_coordinator, returned.is_coordinator) == (True, False)
    assert LOST not in returned.cluster_map.hosts_by_id
    assert returned.persistent_state().committed_map == returned.cluster_map, "the removal survives a restart"
    lease_until_ms = returned.lease_until_ms
    assert lease_until_ms is not None
    assert lease_until_ms <= now_ms


def test_host_cannot_be_removed_while_it_is_needed() -> None:
    cluster_map = two_host_cluster_map()
    removal = RemoveHost(host_id=LOST)
    assert "is not lost" in rejection_reason(cluster_map, removal)
    cluster_map = apply_changes(cluster_map, [SetHostFenced(host_id=LOST, is_fenced=True)])[0]
    assert "still a voter" in rejection_reason(cluster_map, removal)
    cluster_map = attrs.evolve(cluster_map, voters=(HOST_ID,), previous_voters=(HOST_ID,))
    assert rejection_reason(cluster_map, removal).startswith(f"0-5460: host {LOST:.8} still has the primary")
    taken_over = attrs.evolve(
        cluster_map.shards[0], primary_id=node_id(3), primary_run_id=incarnation_of(3).run_id, in_sync_set=()
    )
    cluster_map = attrs.evolve(cluster_map, shards=(taken_over, *cluster_map.shards[1:]))
    assert rejection_reason(cluster_map, removal) == "5461-10922: no other host has this data"
    emptied = attrs.evolve(cluster_map.shards[1], slots=())
    cluster_map = attrs.evolve(cluster_map, shards=(cluster_map.shards[0], emptied, cluster_map.shards[2]))
    surviving, refused = apply_changes(cluster_map, [removal])
    assert not refused
    assert [shard.primary_id for shard in surviving.shards] == [node_id(3), node_id(2)]
    assert {member.host_id for member in surviving.members} == {HOST_ID}


def rejection_reason(cluster_map: ClusterMap, change: Change) -> str:
    """Return the reason why `change` is rejected."""
    return apply_changes(cluster_map, [change])[1][0][1]
