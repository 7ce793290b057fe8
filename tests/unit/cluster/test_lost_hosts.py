"""Giving up the nodes of lost hosts, and finding new owners for their slots and ports."""

import attrs
import pytest
from unit.cluster.plans import node_id
from unit.cluster.test_recovery import LOST, rejection_reason, two_host_cluster_map

from pycluster.cluster.map.changes import SetHostFenced, apply_changes
from pycluster.cluster.map.cluster_map import ClusterMap
from pycluster.cluster.map.lost_hosts import AbandonNodes, slot_recipients, spread_slots
from pycluster.cluster.messages.local import decode, encode
from pycluster.cluster.messages.membership import RemoveHostRequest
from pycluster.cluster.view import OpenSlot
from pycluster.supervisor.diagnostics.host_loss import Survivor, assess_loss
from pycluster.supervisor.errors import SupervisorError


def abandon(cluster_map: ClusterMap, *indexes: int) -> ClusterMap:
    change = AbandonNodes(host_ids=(LOST,), shard_ids=tuple(cluster_map.shards[i].shard_id for i in indexes))
    request = RemoveHostRequest(host_id=LOST, abandon=change)
    assert decode(encode(request)) == request
    changed, rejected = apply_changes(cluster_map, [SetHostFenced(host_id=LOST, is_fenced=True), change])
    assert not rejected
    return changed


def test_nodes_of_a_reachable_host_are_not_abandoned() -> None:
    cluster_map = two_host_cluster_map()
    change = AbandonNodes(host_ids=(LOST,), shard_ids=tuple(cluster_map.shards_by_id))
    assert "is not lost" in rejection_reason(cluster_map, change)


def test_only_confirmed_shards_are_abandoned() -> None:
    cluster_map = two_host_cluster_map()
    assert abandon(cluster_map, 1).shards == (cluster_map.shards[0], cluster_map.shards[2])


def test_lost_slots_are_divided_among_the_remaining_shards() -> None:
    before = two_host_cluster_map()
    after = abandon(before, 0, 1)
    after, _rejected = apply_changes(after, spread_slots(before.shards[1].slots, slot_recipients(after)))
    assert [shard.display_name for shard in after.shards] == ["0-8191", "8192-16383"]


def test_key_by_key_migration_between_remaining_shards_stays_open() -> None:
    cluster_map = two_host_cluster_map()
    from_survivor = OpenSlot(slot=0, peer_id=node_id(3), is_import=True)
    from_lost = OpenSlot(slot=6_000, peer_id=node_id(1), is_import=True)
    importer = attrs.evolve(cluster_map.shards[2], open_slots=(from_survivor, from_lost))
    cluster_map = attrs.evolve(cluster_map, shards=(*cluster_map.shards[:2], importer))
    assert abandon(cluster_map, 0, 1).shards[-1].open_slots == (from_survivor,)


@pytest.mark.parametrize(
    ("replica", "has_keys", "outcome"),
    [
        ("in sync", False, "promoted"),
        ("lagging", True, "outdated"),
        ("lagging", False, "emptied"),
        ("restarted", True, "outdated"),
        ("restarted", False, "emptied"),
    ],
)
def test_loss_depends_on_the_remaining_replica(replica: str, outcome: str, *, has_keys: bool) -> None:
    cluster_map = two_host_cluster_map()
    shard, lost, healthy = cluster_map.shards
    run_id = "f" * 40 if replica == "restarted" else shard.in_sync_set[0].run_id
    state = Survivor(run_id=run_id, has_keys=has_keys)
    shard = attrs.evolve(shard, in_sync_set=()) if replica == "lagging" else shard
    cluster_map = attrs.evolve(cluster_map, shards=(shard, lost, healthy))
    loss = assess_loss(cluster_map, {LOST}, ack_replicas=1, query=lambda _member: state)
    assert shard in getattr(loss, outcome)
    assert lost in loss.emptied
    assert healthy not in loss.shards


@pytest.mark.parametrize("has_restarted", [False, True])
def test_empty_primary_has_lost_data_only_if_it_restarted(*, has_restarted: bool) -> None:
    cluster_map = two_host_cluster_map()
    shard = cluster_map.shards[0]
    replica_host = cluster_map.members_by_id[shard.in_sync_set[0].node_id].host_id
    state = Survivor(run_id="f" * 40 if has_restarted else str(shard.primary_run_id))
    loss = assess_loss(cluster_map, {replica_host}, ack_replicas=0, query=lambda _member: state)
    assert (shard in loss.emptied) is has_restarted


def test_restarted_primary_may_lack_the_data_of_a_lost_replica_that_was_out_of_sync() -> None:
    cluster_map = two_host_cluster_map()
    shard, *others = cluster_map.shards
    replica_host = cluster_map.members_by_id[shard.in_sync_set[0].node_id].host_id
    shard = attrs.evolve(shard, in_sync_set=())
    cluster_map = attrs.evolve(cluster_map, shards=(shard, *others))
    state = Survivor(run_id="f" * 40, has_keys=True)
    assert shard in assess_loss(cluster_map, {replica_host}, ack_replicas=0, query=lambda _: state).outdated


def test_unresponsive_replica_is_not_assumed_to_be_in_sync() -> None:
    state = Survivor(problem="no reply")
    with pytest.raises(SupervisorError, match="no reply"):
        assess_loss(two_host_cluster_map(), {LOST}, ack_replicas=0, query=lambda _member: state)
