"""The initial cluster map of a plan, and how changes are applied to it."""

import operator

import attrs
import pytest
from unit.cluster.plans import (
    CLUSTER_ID,
    HOST_ID,
    incarnation_of,
    node_id,
    plan,
    planned_cluster_map,
    shard_ids,
)

from pycluster.cluster.consensus.persistent_state import initial_cluster_map
from pycluster.cluster.map.changes import (
    AddHost,
    ChangeInSyncSet,
    ChangeMemberAddress,
    ChangeVoter,
    PromotePrimary,
    SetHostFenced,
    apply_changes,
)
from pycluster.cluster.map.cluster_map import ClusterMap, HostRecord
from pycluster.cluster.plan import PlanError
from pycluster.cluster.wire import from_plain, to_plain

CLUSTER_MAP = planned_cluster_map()
FIRST = CLUSTER_MAP.shards[0]


def promote(cluster_map: ClusterMap, index: int, run: int = 1) -> PromotePrimary:
    """Return a change that promotes the node at `index` to primary of its shard."""
    shard = cluster_map.shard_of(node_id(index))
    assert shard is not None
    return PromotePrimary(
        shard_id=shard.shard_id, entry_version=shard.entry_version, incarnation=incarnation_of(index, run)
    )


def test_initial_map_gives_each_shard_slots_and_an_epoch():
    assert [str(shard.slots[0]) for shard in CLUSTER_MAP.shards] == ["0-5460", "5461-10922", "10923-16383"]
    assert [shard.config_epoch for shard in CLUSTER_MAP.shards] == [1, 2, 3]
    assert (CLUSTER_MAP.version, CLUSTER_MAP.voters) == (3, (HOST_ID,))
    assert [member.node_id for member in CLUSTER_MAP.members_by_shard[FIRST.shard_id]] == [
        node_id(0),
        node_id(3),
    ]
    assert all(shard.primary is None and shard.is_new for shard in CLUSTER_MAP.shards)


@pytest.mark.parametrize(
    ("invalid_plan", "error"),
    [
        ((), "needs a primary"),
        ((plan()[3],), "needs a primary"),
        (
            (*plan(), attrs.evolve(plan()[3], node_id="e" * 40, replica_of="d" * 40)),
            "not a primary in the plan",
        ),
        (
            (*plan(), attrs.evolve(plan()[3], node_id="e" * 40, replica_of=node_id(4))),
            "not a primary in the plan",
        ),
        ((*plan(), plan()[3]), "duplicate node id"),
    ],
)
def test_invalid_plan_is_rejected(invalid_plan, error):
    with pytest.raises(PlanError, match=error):
        initial_cluster_map(CLUSTER_ID, invalid_plan, HOST_ID, new_id=shard_ids())


def test_batch_of_changes_increments_the_version_once():
    cluster_map, rejected = apply_changes(CLUSTER_MAP, [promote(CLUSTER_MAP, index) for index in (0, 1, 5)])
    assert not rejected
    assert cluster_map.version == CLUSTER_MAP.version + 1
    assert [shard.primary_id for shard in cluster_map.shards] == [node_id(0), node_id(1), node_id(5)]
    # Only the last shard gets a different primary node, and therefore a new epoch.
    assert [shard.config_epoch for shard in cluster_map.shards] == [1, 2, cluster_map.version]


def test_change_based_on_an_older_entry_version_is_rejected():
    stale = promote(CLUSTER_MAP, 3)
    cluster_map, _ = apply_changes(CLUSTER_MAP, [promote(CLUSTER_MAP, 0)])
    same, rejected = apply_changes(cluster_map, [stale])
    assert same is cluster_map
    assert [reason for _, reason in rejected] == [
        f"shard {FIRST.shard_id} was changed concurrently, in version 4"
    ]


def test_first_of_two_conflicting_changes_wins():
    cluster_map, rejected = apply_changes(CLUSTER_MAP, [promote(CLUSTER_MAP, 3), promote(CLUSTER_MAP, 0)])
    assert cluster_map.shards[0].primary_id == node_id(3)
    assert len(rejected) == 1


def test_repromoting_the_primary_does_not_bump_the_config_epoch():
    once, _ = apply_changes(CLUSTER_MAP, [promote(CLUSTER_MAP, 0)])
    twice, _ = apply_changes(once, [promote(once, 0)])
    assert twice.shards[0].entry_version == once.shards[0].entry_version + 1
    assert twice.shards[0].config_epoch == once.shards[0].config_epoch


@pytest.mark.parametrize(
    ("change", "reason"),
    [
        (PromotePrimary(shard_id="f" * 40, entry_version=1, incarnation=incarnation_of(0)), "does not exist"),
        (
            PromotePrimary(shard_id=FIRST.shard_id, entry_version=1, incarnation=incarnation_of(1)),
            "not a member of shard",
        ),
        (
            ChangeInSyncSet(shard_id=FIRST.shard_id, entry_version=1, in_sync_set=(incarnation_of(4),)),
            "not a member of shard",
        ),
        (SetHostFenced(host_id="f" * 40, is_fenced=True), "not part"),
        (SetHostFenced(host_id=HOST_ID, is_fenced=False), "already unfenced"),
        (AddHost(host=HostRecord(host_id=HOST_ID)), "already"),
        (ChangeVoter(host_id=HOST_ID, is_voter=True), "already a voter"),
        (ChangeVoter(host_id=HOST_ID, is_voter=False), "1 to 5 distinct voters"),
        (
            ChangeMemberAddress(member=attrs.evolve(CLUSTER_MAP.members[0], node_id="f" * 40)),
            "not a member of the expected shard",
        ),
    ],
)
def test_invalid_change_is_rejected_with_a_reason(change, reason):
    same, rejected = apply_changes(CLUSTER_MAP, [change])
    assert same is CLUSTER_MAP
    assert reason in rejected[0][1]


def test_voters_change_one_at_a_time():
    hosts = [HostRecord(host_id=letter * 40) for letter in "bc"]
    cluster_map, rejected = apply_changes(CLUSTER_MAP, [AddHost(host=host) for host in hosts])
    assert not rejected
    changes = [ChangeVoter(host_id=host.host_id, is_voter=True) for host in hosts]
    cluster_map, rejected = apply_changes(cluster_map, changes)
    assert cluster_map.voters == (HOST_ID, "b" * 40)
    assert rejected[0][1] == "only one voter can be added or removed at a time"
    # A joint quorum needs a majority of both the old and the new voters, which here means both hosts.
    assert not cluster_map.has_quorum({HOST_ID})
    assert cluster_map.has_quorum({HOST_ID, "b" * 40})


def test_map_with_two_owners_of_a_slot_is_invalid():
    twice = attrs.evolve(CLUSTER_MAP.shards[1], slots=CLUSTER_MAP.shards[0].slots)
    with pytest.raises(ValueError, match="slot 0 has two owners"):
        attrs.evolve(CLUSTER_MAP, shards=(CLUSTER_MAP.shards[0], twice, CLUSTER_MAP.shards[2]))


def test_decoding_reuses_the_records_that_are_in_memory() -> None:
    cluster_map = planned_cluster_map()
    decoded = from_plain(ClusterMap, to_plain(cluster_map), "cluster_map")
    assert decoded == cluster_map
    assert all(map(operator.is_, decoded.members, cluster_map.members, strict=False))
