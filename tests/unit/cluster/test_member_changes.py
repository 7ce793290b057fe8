"""Adding and removing nodes, and the shards that are created and removed with them."""

import attrs
import pytest
from unit.cluster.plans import incarnation_of, node_id, planned_cluster_map

from pycluster.cluster.map.changes import ChangeInSyncSet, apply_changes
from pycluster.cluster.map.cluster_map import ClusterMap, MemberRecord
from pycluster.cluster.map.member_changes import AddMember, RemoveMember, RemoveShard

CLUSTER_MAP = planned_cluster_map()
FIRST = CLUSTER_MAP.shards[0]
NEW_SHARD = "5" * 40


def new_member(index: int = 6, shard_id: str = NEW_SHARD) -> MemberRecord:
    """Return the record of a node that has not joined yet."""
    return attrs.evolve(
        CLUSTER_MAP.members[0], node_id=node_id(index), shard_id=shard_id, name=str(index), port=7000 + index
    )


def apply(cluster_map: ClusterMap, *changes: object) -> ClusterMap:
    """Apply changes that must all be accepted."""
    changed, refused = apply_changes(cluster_map, changes)  # type: ignore[arg-type]
    assert not refused
    return changed


def rejection_reason(cluster_map: ClusterMap, change: object) -> str:
    """Return the reason why `change` is rejected."""
    same, refused = apply_changes(cluster_map, [change])  # type: ignore[list-item]
    assert same is cluster_map
    return refused[0][1]


def test_first_added_node_creates_a_shard_and_the_second_replicates_it() -> None:
    cluster_map = apply(CLUSTER_MAP, AddMember(member=new_member()), AddMember(member=new_member(7)))
    shard = cluster_map.shards_by_id[NEW_SHARD]
    assert (shard.primary_id, shard.slots, shard.plain_port, shard.is_new) == (node_id(6), (), 0, True)
    assert shard.config_epoch == shard.entry_version == cluster_map.version == CLUSTER_MAP.version + 1
    assert [member.node_id for member in cluster_map.members_by_shard[NEW_SHARD]] == [node_id(6), node_id(7)]
    assert cluster_map.shards[:-1] == CLUSTER_MAP.shards


def test_new_replica_is_not_added_to_the_in_sync_set() -> None:
    cluster_map = apply(CLUSTER_MAP, AddMember(member=new_member(6, FIRST.shard_id)))
    assert cluster_map.shard_of(node_id(6)) == FIRST


def test_adding_an_existing_member_is_rejected() -> None:
    assert rejection_reason(CLUSTER_MAP, AddMember(member=CLUSTER_MAP.members[0])).endswith(
        "is already a member"
    )


def test_only_a_replica_outside_the_in_sync_set_can_be_removed() -> None:
    in_sync = ChangeInSyncSet(
        shard_id=FIRST.shard_id, entry_version=FIRST.entry_version, in_sync_set=(incarnation_of(3),)
    )
    cluster_map = apply(CLUSTER_MAP, in_sync)
    assert rejection_reason(cluster_map, RemoveMember(node_id=node_id(3))).endswith(
        f"primary or an in-sync replica of shard {FIRST.shard_id}"
    )
    assert rejection_reason(cluster_map, RemoveMember(node_id=node_id(0))).endswith(
        f"primary or an in-sync replica of shard {FIRST.shard_id}"
    )
    without = apply(CLUSTER_MAP, RemoveMember(node_id=node_id(3)))
    assert without.members == (*CLUSTER_MAP.members[:3], *CLUSTER_MAP.members[4:])
    assert rejection_reason(without, RemoveMember(node_id=node_id(3))).endswith("is not a member")


def test_shard_is_removed_with_its_nodes_only_if_it_has_no_slots() -> None:
    assert rejection_reason(CLUSTER_MAP, RemoveShard(shard_id=FIRST.shard_id)).endswith("still holds 0-5460")
    grown = apply(CLUSTER_MAP, AddMember(member=new_member()), AddMember(member=new_member(7)))
    shrunk = apply(grown, RemoveShard(shard_id=NEW_SHARD))
    assert (shrunk.members, shrunk.shards) == (CLUSTER_MAP.members, CLUSTER_MAP.shards)
    assert rejection_reason(shrunk, RemoveShard(shard_id=NEW_SHARD)) == f"shard {NEW_SHARD} does not exist"


def test_removing_a_plain_port_shard_requires_the_data_loss_flag() -> None:
    cluster_map = apply(CLUSTER_MAP, AddMember(member=new_member(), plain_port=6379))
    assert rejection_reason(cluster_map, RemoveShard(shard_id=NEW_SHARD)).endswith("still holds port 6379")
    shrunk = apply(cluster_map, RemoveShard(shard_id=NEW_SHARD, drops_data=True))
    assert (shrunk.members, shrunk.shards) == (CLUSTER_MAP.members, CLUSTER_MAP.shards)
    assert rejection_reason(CLUSTER_MAP, RemoveShard(shard_id=FIRST.shard_id, drops_data=True)).endswith(
        "still holds 0-5460"
    )


@pytest.mark.parametrize("port", [-1, 65_536])
def test_plain_port_out_of_range_is_rejected(port: int) -> None:
    with pytest.raises(ValueError, match="plain_port"):
        AddMember(member=new_member(), plain_port=port)


def test_member_on_an_unknown_host_is_rejected() -> None:
    on_unknown_host = attrs.evolve(new_member(), host_id="b" * 40)
    assert "host or shard that does not exist" in rejection_reason(
        CLUSTER_MAP, AddMember(member=on_unknown_host)
    )
