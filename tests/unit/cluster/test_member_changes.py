"""Adding and removing nodes, and the shards that are created and removed with them."""

import attrs
import pytest
from unit.cluster.plans import node_id, planned_cluster_map, run_of

from pycluster.cluster.map.changes import ChangeInSyncSet, apply_changes
from pycluster.cluster.map.cluster_map import ClusterMap, MemberRecord
from pycluster.cluster.map.member_changes import AddMember, RemoveMember, RemoveShard

CLUSTER_MAP = planned_cluster_map()
FIRST = CLUSTER_MAP.shards[0]
NEW_SHARD = "5" * 40


def newcomer(index: int = 6, shard_id: str = NEW_SHARD) -> MemberRecord:
    """Return the record of a node that has not joined yet."""
    return attrs.evolve(
        CLUSTER_MAP.members[0], node_id=node_id(index), shard_id=shard_id, name=str(index), port=7000 + index
    )


def amended(cluster_map: ClusterMap, *changes: object) -> ClusterMap:
    """Apply changes that must all be accepted."""
    changed, refused = apply_changes(cluster_map, changes)  # type: ignore[arg-type]
    assert not refused
    return changed


def refusal(cluster_map: ClusterMap, change: object) -> str:
    """Return the reason why `change` is rejected."""
    same, refused = apply_changes(cluster_map, [change])  # type: ignore[list-item]
    assert same is cluster_map
    return refused[0][1]


def test_a_node_begins_a_shard_without_slots_and_another_one_replicates_it() -> None:
    cluster_map = amended(CLUSTER_MAP, AddMember(member=newcomer()), AddMember(member=newcomer(7)))
    shard = cluster_map.shards_by_id[NEW_SHARD]
    assert (shard.primary_id, shard.slots, shard.plain_port, shard.is_new) == (node_id(6), (), 0, True)
    assert shard.config_epoch == shard.entry_version == cluster_map.version == CLUSTER_MAP.version + 1
    assert [member.node_id for member in cluster_map.members_by_shard[NEW_SHARD]] == [node_id(6), node_id(7)]
    assert cluster_map.shards[:-1] == CLUSTER_MAP.shards


def test_a_new_replica_counts_only_when_its_copy_is_whole() -> None:
    cluster_map = amended(CLUSTER_MAP, AddMember(member=newcomer(6, FIRST.shard_id)))
    assert cluster_map.shard_of(node_id(6)) == FIRST


def test_a_member_joins_once() -> None:
    assert refusal(CLUSTER_MAP, AddMember(member=CLUSTER_MAP.members[0])).endswith("is a member already")


def test_a_replica_leaves_when_its_copy_counts_no_more() -> None:
    counts = ChangeInSyncSet(
        shard_id=FIRST.shard_id, entry_version=FIRST.entry_version, in_sync_set=(run_of(3),)
    )
    cluster_map = amended(CLUSTER_MAP, counts)
    assert refusal(cluster_map, RemoveMember(node_id=node_id(3))).endswith(
        f"still counts in shard {FIRST.shard_id}"
    )
    assert refusal(cluster_map, RemoveMember(node_id=node_id(0))).endswith(
        f"still counts in shard {FIRST.shard_id}"
    )
    without = amended(CLUSTER_MAP, RemoveMember(node_id=node_id(3)))
    assert without.members == (*CLUSTER_MAP.members[:3], *CLUSTER_MAP.members[4:])
    assert refusal(without, RemoveMember(node_id=node_id(3))).endswith("is no member")


def test_a_shard_ends_with_its_nodes_once_it_has_no_slots() -> None:
    assert refusal(CLUSTER_MAP, RemoveShard(shard_id=FIRST.shard_id)).endswith("still holds 0-5460")
    grown = amended(CLUSTER_MAP, AddMember(member=newcomer()), AddMember(member=newcomer(7)))
    shrunk = amended(grown, RemoveShard(shard_id=NEW_SHARD))
    assert (shrunk.members, shrunk.shards) == (CLUSTER_MAP.members, CLUSTER_MAP.shards)
    assert refusal(shrunk, RemoveShard(shard_id=NEW_SHARD)) == f"there is no shard {NEW_SHARD}"


def test_data_behind_a_plain_port_is_removed_with_its_shard_only_if_that_is_said() -> None:
    cluster_map = amended(CLUSTER_MAP, AddMember(member=newcomer(), plain_port=6379))
    assert refusal(cluster_map, RemoveShard(shard_id=NEW_SHARD)).endswith("still holds port 6379")
    shrunk = amended(cluster_map, RemoveShard(shard_id=NEW_SHARD, drops_data=True))
    assert (shrunk.members, shrunk.shards) == (CLUSTER_MAP.members, CLUSTER_MAP.shards)
    assert refusal(CLUSTER_MAP, RemoveShard(shard_id=FIRST.shard_id, drops_data=True)).endswith(
        "still holds 0-5460"
    )


@pytest.mark.parametrize("port", [-1, 65_536])
def test_a_plain_port_is_a_port(port: int) -> None:
    with pytest.raises(ValueError, match="plain_port"):
        AddMember(member=newcomer(), plain_port=port)


def test_the_host_of_a_new_member_has_to_be_known() -> None:
    stranger = attrs.evolve(newcomer(), host_id="b" * 40)
    assert "on a host" in refusal(CLUSTER_MAP, AddMember(member=stranger))
