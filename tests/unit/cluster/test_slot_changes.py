"""How slot changes affect the cluster map and the nodes' topology."""

import attrs
import pytest
from unit.cluster.plans import node_id, planned_cluster_map, run_of

from pycluster.cluster.controller.view_builder import build_view, unavailable_shards
from pycluster.cluster.map.changes import Change, PromotePrimary, apply_changes
from pycluster.cluster.map.cluster_map import ClusterMap, ShardRecord
from pycluster.cluster.map.slot_changes import (
    AbortImport,
    AssignSlots,
    BeginImport,
    CloseSlots,
    CompleteImport,
    OpenSlots,
    ResumeImportSource,
    UnassignSlots,
)
from pycluster.cluster.slots import SlotRange, compress
from pycluster.cluster.topology import build_topology
from pycluster.cluster.view import OpenSlot
from pycluster.cluster.wire import from_plain, to_plain

MOVED = (SlotRange(100, 199),)


def make(cluster_map: ClusterMap, *changes: Change) -> ClusterMap:
    """Apply changes that must all be accepted."""
    changed, refused = apply_changes(cluster_map, changes)
    assert not refused
    return changed


def refusal(cluster_map: ClusterMap, change: Change) -> str:
    """Return the reason why `change` is rejected."""
    same, refused = apply_changes(cluster_map, [change])
    assert same is cluster_map
    return refused[0][1]


def entered(index: int, cluster_map: ClusterMap, run: int = 1) -> PromotePrimary:
    """Return a change that promotes an incarnation of the node at `index`."""
    shard = cluster_map.shard_of(node_id(index))
    assert shard is not None
    return PromotePrimary(
        shard_id=shard.shard_id, entry_version=shard.entry_version, incarnation=run_of(index, run)
    )


def served() -> ClusterMap:
    """Return a map of three shards, each with a primary."""
    cluster_map = planned_cluster_map()
    return make(cluster_map, *(entered(index, cluster_map) for index in range(3)))


def importing() -> ClusterMap:
    """Return a map in which the second shard imports slots from the first."""
    cluster_map = served()
    first, second, _ = cluster_map.shards
    return make(cluster_map, BeginImport(shard_id=second.shard_id, source=first.shard_id, slots=MOVED))


def slots_of(shard: ShardRecord) -> str:
    """Format a shard's slot ranges."""
    return " ".join(map(str, shard.slots))


def test_slots_on_their_way_belong_to_their_source_until_one_change_moves_them():
    cluster_map = importing()
    (begun,) = cluster_map.shards[1].imports
    assert slots_of(cluster_map.shards[0]) == "0-5460"
    moved = make(
        cluster_map,
        CompleteImport(
            shard_id=cluster_map.shards[1].shard_id,
            import_id=begun.import_id,
            pause_version=begun.pause_version,
        ),
    )
    assert [slots_of(shard) for shard in moved.shards[:2]] == ["0-99 200-5460", "100-199 5461-10922"]
    assert moved.shards[1].imports == ()
    assert [shard.config_epoch for shard in moved.shards] == [moved.version, moved.version, 3]


def test_a_dropped_import_leaves_the_slots_where_they_are():
    cluster_map = importing()
    drop = AbortImport(
        shard_id=cluster_map.shards[1].shard_id, import_id=cluster_map.shards[1].imports[0].import_id
    )
    dropped = make(cluster_map, drop)
    assert [shard.slots for shard in dropped.shards] == [shard.slots for shard in cluster_map.shards]
    assert dropped.shards[1].imports == ()
    assert "is over" in refusal(dropped, drop)


def test_slots_do_not_move_by_a_pause_that_has_ended():
    cluster_map = importing()
    target, (begun,) = cluster_map.shards[1], cluster_map.shards[1].imports
    resumed = make(cluster_map, ResumeImportSource(shard_id=target.shard_id, import_id=begun.import_id))
    late = CompleteImport(
        shard_id=target.shard_id, import_id=begun.import_id, pause_version=begun.pause_version
    )
    assert "has gone on in version" in refusal(resumed, late)
    make(resumed, attrs.evolve(late, pause_version=resumed.version))


@pytest.mark.parametrize("index", [0, 3, 1, 4])
def test_an_import_ends_with_the_run_at_either_end(index):
    cluster_map = importing()
    changed = make(cluster_map, entered(index, cluster_map, run=2))
    assert all(shard.imports == () for shard in changed.shards)


@pytest.mark.parametrize("index", [0, 1, 2, 5])
def test_an_import_goes_on_when_its_owners_are_entered_anew_or_others_change(index):
    cluster_map = importing()
    changed = make(cluster_map, entered(index, cluster_map))
    assert changed.shards[1].imports == cluster_map.shards[1].imports


def test_numbers_of_imports_are_never_used_again():
    cluster_map, numbers = served(), set()
    first, second, third = cluster_map.shards
    begin = (
        BeginImport(shard_id=third.shard_id, source=first.shard_id, slots=MOVED),
        BeginImport(shard_id=third.shard_id, source=second.shard_id, slots=(SlotRange(6000, 6000),)),
    )
    for _ in range(3):
        cluster_map = make(cluster_map, *begin)
        begun = cluster_map.shards[2].imports
        numbers |= {each.import_id for each in begun}
        cluster_map = make(
            cluster_map, *(AbortImport(shard_id=third.shard_id, import_id=each.import_id) for each in begun)
        )
    assert len(numbers) == 6


def test_slots_that_are_on_their_way_go_nowhere_else():
    cluster_map = importing()
    first, second, third = cluster_map.shards
    assert "slot 150 is on its way twice" in refusal(
        cluster_map, BeginImport(shard_id=third.shard_id, source=first.shard_id, slots=(SlotRange(150, 150),))
    )
    assert "already" in refusal(
        cluster_map, BeginImport(shard_id=second.shard_id, source=first.shard_id, slots=(SlotRange(5, 5),))
    )
    assert "not its source's" in refusal(cluster_map, UnassignSlots(slots=(SlotRange(199, 200),)))
    opened = OpenSlots(
        shard_id=first.shard_id, slots=(OpenSlot(slot=150, peer_id=node_id(2), is_import=False),)
    )
    assert "slot 150 is on its way twice" in refusal(cluster_map, opened)


def test_only_a_shard_with_an_owner_takes_part():
    cluster_map = planned_cluster_map()
    first, second, _ = cluster_map.shards
    begin = BeginImport(shard_id=second.shard_id, source=first.shard_id, slots=MOVED)
    assert "no owner" in refusal(cluster_map, begin)
    assert "no slots" in refusal(served(), attrs.evolve(begin, slots=()))
    assert "not its source's" in refusal(served(), attrs.evolve(begin, slots=(SlotRange(9000, 9000),)))
    assert "there is no shard" in refusal(served(), attrs.evolve(begin, source="f" * 40))


def test_slots_without_an_owner_can_be_assigned():
    cluster_map = served()
    freed = make(cluster_map, UnassignSlots(slots=(SlotRange(5460, 5461),)))
    assert [slots_of(shard) for shard in freed.shards[:2]] == ["0-5459", "5462-10922"]
    third = freed.shards[2].shard_id
    assert refusal(freed, UnassignSlots(slots=(SlotRange(5461, 5462),))) == "Slot 5461 is already unassigned"
    assert refusal(freed, AssignSlots(shard_id=third, slots=(SlotRange(5460, 5462),))) == (
        "Slot 5462 is already busy"
    )
    assigned = make(freed, AssignSlots(shard_id=third, slots=(SlotRange(5460, 5461),)))
    assert slots_of(assigned.shards[2]) == "5460-5461 10923-16383"


def opened_on_both_sides() -> ClusterMap:
    """Return a map with two slots open for key-by-key migration from the first shard to the second."""
    cluster_map = served()
    return make(
        cluster_map,
        *(
            OpenSlots(
                shard_id=cluster_map.shards[index].shard_id,
                slots=tuple(
                    OpenSlot(slot=slot, peer_id=node_id(1 - index), is_import=index == 1) for slot in (7, 8)
                ),
            )
            for index in (0, 1)
        ),
    )


def test_a_slot_whose_keys_were_moved_one_by_one_is_assigned_and_closed_on_both_sides():
    cluster_map = opened_on_both_sides()
    second = cluster_map.shards[1].shard_id
    assert (
        refusal(cluster_map, AssignSlots(shard_id=second, slots=(SlotRange(8, 9),)))
        == "Slot 9 is already busy"
    )
    moved = make(cluster_map, AssignSlots(shard_id=second, slots=(SlotRange(7, 7),)))
    assert slots_of(moved.shards[1]) == "7 5461-10922"
    assert [[each.slot for each in shard.open_slots] for shard in moved.shards] == [[8], [8], []]


def test_a_slot_that_is_closed_stays_with_its_owner():
    cluster_map = opened_on_both_sides()
    closed = make(
        cluster_map,
        *(CloseSlots(shard_id=shard.shard_id, slots=(SlotRange(7, 8),)) for shard in cluster_map.shards),
    )
    assert [shard.slots for shard in closed.shards] == [shard.slots for shard in cluster_map.shards]
    assert not any(shard.open_slots for shard in closed.shards)


def test_a_slot_is_open_as_an_import_only_where_it_is_not_owned():
    cluster_map = served()
    wrong = OpenSlots(
        shard_id=cluster_map.shards[0].shard_id, slots=(OpenSlot(slot=7, peer_id=node_id(1), is_import=True),)
    )
    assert "open the wrong way" in refusal(cluster_map, wrong)


def test_a_shard_may_give_all_its_slots_away():
    cluster_map = served()
    first, second, _ = cluster_map.shards
    cluster_map = make(
        cluster_map, BeginImport(shard_id=second.shard_id, source=first.shard_id, slots=first.slots)
    )
    (begun,) = cluster_map.shards[1].imports
    moved = make(
        cluster_map,
        CompleteImport(
            shard_id=second.shard_id, import_id=begun.import_id, pause_version=begun.pause_version
        ),
    )
    assert (moved.shards[0].slots, moved.shards[0].display_name) == ((), "no slots")
    view = build_view(moved, {}, version=1)
    assert (build_topology(view, node_id(0)).mine, build_topology(view, node_id(1)).mine) == (None, 0)


def test_nobody_misses_a_shard_without_slots():
    cluster_map = served()
    without, served_by_nobody, _ = cluster_map.shards
    cluster_map = make(cluster_map, UnassignSlots(slots=without.slots))
    waits = {without.shard_id: "its files", served_by_nobody.shard_id: "its files"}
    assert [each.slots for each in unavailable_shards(cluster_map, waits)] == [served_by_nobody.slots]


def test_both_nodes_of_a_shard_know_which_slots_are_on_their_way_to_it():
    view = build_view(importing(), {}, version=1)
    for index in (1, 4):
        bitmap = build_topology(view, node_id(index)).importing
        assert bitmap is not None
        bits = int.from_bytes(bitmap, "little")
        assert compress(slot for slot in range(16_384) if bits >> slot & 1) == MOVED
    assert build_topology(view, node_id(0)).importing == bytes(2048)


def test_an_open_slot_names_the_endpoint_of_whoever_owns_the_other_shard_now():
    cluster_map = opened_on_both_sides()
    cluster_map = make(cluster_map, entered(3, cluster_map))
    topology = build_topology(build_view(cluster_map, {}, version=1), node_id(1))
    (slot, index, is_import), _ = topology.open_slots
    assert (slot, topology.endpoints[index], is_import) == (7, ("127.0.0.1", 7003), True)


def test_a_charter_of_the_first_release_has_the_same_bytes_as_before():
    assert not {"imports", "open_slots"} & to_plain(served().shards[0]).keys()
    cluster_map = importing()
    assert from_plain(ClusterMap, to_plain(cluster_map), "charter") == cluster_map
