"""How slot changes affect the cluster map and the nodes' topology."""

import attrs
import pytest
from unit.cluster.plans import incarnation_of, node_id, planned_cluster_map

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
from pycluster.cluster.slots import SlotRange, compress_to_ranges
from pycluster.cluster.topology import build_topology
from pycluster.cluster.view import OpenSlot
from pycluster.cluster.wire import from_plain, to_plain

MOVED = (SlotRange(100, 199),)


def apply(cluster_map: ClusterMap, *changes: Change) -> ClusterMap:
    """Apply changes that must all be accepted."""
    changed, refused = apply_changes(cluster_map, changes)
    assert not refused
    return changed


def rejection_reason(cluster_map: ClusterMap, change: Change) -> str:
    """Return the reason why `change` is rejected."""
    same, refused = apply_changes(cluster_map, [change])
    assert same is cluster_map
    return refused[0][1]


def promote(index: int, cluster_map: ClusterMap, run: int = 1) -> PromotePrimary:
    """Return a change that promotes an incarnation of the node at `index`."""
    shard = cluster_map.shard_of(node_id(index))
    assert shard is not None
    return PromotePrimary(
        shard_id=shard.shard_id, entry_version=shard.entry_version, incarnation=incarnation_of(index, run)
    )


def served() -> ClusterMap:
    """Return a map of three shards, each with a primary."""
    cluster_map = planned_cluster_map()
    return apply(cluster_map, *(promote(index, cluster_map) for index in range(3)))


def importing() -> ClusterMap:
    """Return a map in which the second shard imports slots from the first."""
    cluster_map = served()
    first, second, _ = cluster_map.shards
    return apply(cluster_map, BeginImport(shard_id=second.shard_id, source=first.shard_id, slots=MOVED))


def slots_of(shard: ShardRecord) -> str:
    """Format a shard's slot ranges."""
    return " ".join(map(str, shard.slots))


def test_source_owns_migrating_slots_until_the_import_completes():
    cluster_map = importing()
    (started,) = cluster_map.shards[1].imports
    assert slots_of(cluster_map.shards[0]) == "0-5460"
    moved = apply(
        cluster_map,
        CompleteImport(
            shard_id=cluster_map.shards[1].shard_id,
            import_id=started.import_id,
            pause_version=started.pause_version,
        ),
    )
    assert [slots_of(shard) for shard in moved.shards[:2]] == ["0-99 200-5460", "100-199 5461-10922"]
    assert moved.shards[1].imports == ()
    assert [shard.config_epoch for shard in moved.shards] == [moved.version, moved.version, 3]


def test_aborted_import_leaves_slot_ownership_unchanged():
    cluster_map = importing()
    drop = AbortImport(
        shard_id=cluster_map.shards[1].shard_id, import_id=cluster_map.shards[1].imports[0].import_id
    )
    dropped = apply(cluster_map, drop)
    assert [shard.slots for shard in dropped.shards] == [shard.slots for shard in cluster_map.shards]
    assert dropped.shards[1].imports == ()
    assert "no longer in progress" in rejection_reason(dropped, drop)


def test_import_cannot_complete_with_an_outdated_pause_version():
    cluster_map = importing()
    target, (started,) = cluster_map.shards[1], cluster_map.shards[1].imports
    resumed = apply(cluster_map, ResumeImportSource(shard_id=target.shard_id, import_id=started.import_id))
    late = CompleteImport(
        shard_id=target.shard_id, import_id=started.import_id, pause_version=started.pause_version
    )
    assert "resumed writes in version" in rejection_reason(resumed, late)
    apply(resumed, attrs.evolve(late, pause_version=resumed.version))


@pytest.mark.parametrize("index", [0, 3, 1, 4])
def test_import_is_aborted_when_either_primary_changes(index):
    cluster_map = importing()
    changed = apply(cluster_map, promote(index, cluster_map, run=2))
    assert all(shard.imports == () for shard in changed.shards)


@pytest.mark.parametrize("index", [0, 1, 2, 5])
def test_import_survives_primary_repromotion_and_unrelated_failovers(index):
    cluster_map = importing()
    changed = apply(cluster_map, promote(index, cluster_map))
    assert changed.shards[1].imports == cluster_map.shards[1].imports


def test_import_ids_are_never_reused():
    cluster_map, import_ids = served(), set()
    first, second, third = cluster_map.shards
    begin = (
        BeginImport(shard_id=third.shard_id, source=first.shard_id, slots=MOVED),
        BeginImport(shard_id=third.shard_id, source=second.shard_id, slots=(SlotRange(6000, 6000),)),
    )
    for _ in range(3):
        cluster_map = apply(cluster_map, *begin)
        started = cluster_map.shards[2].imports
        import_ids |= {each.import_id for each in started}
        cluster_map = apply(
            cluster_map, *(AbortImport(shard_id=third.shard_id, import_id=each.import_id) for each in started)
        )
    assert len(import_ids) == 6


def test_migrating_slots_cannot_be_part_of_another_change():
    cluster_map = importing()
    first, second, third = cluster_map.shards
    assert "slot 150 is part of two migrations" in rejection_reason(
        cluster_map, BeginImport(shard_id=third.shard_id, source=first.shard_id, slots=(SlotRange(150, 150),))
    )
    assert "already" in rejection_reason(
        cluster_map, BeginImport(shard_id=second.shard_id, source=first.shard_id, slots=(SlotRange(5, 5),))
    )
    assert "source shard does not own" in rejection_reason(
        cluster_map, UnassignSlots(slots=(SlotRange(199, 200),))
    )
    opened = OpenSlots(
        shard_id=first.shard_id, slots=(OpenSlot(slot=150, peer_id=node_id(2), is_import=False),)
    )
    assert "slot 150 is part of two migrations" in rejection_reason(cluster_map, opened)


def test_import_requires_primaries_and_slots_owned_by_the_source():
    cluster_map = planned_cluster_map()
    first, second, _ = cluster_map.shards
    begin = BeginImport(shard_id=second.shard_id, source=first.shard_id, slots=MOVED)
    assert "has no primary" in rejection_reason(cluster_map, begin)
    assert "no slots" in rejection_reason(served(), attrs.evolve(begin, slots=()))
    assert "source shard does not own" in rejection_reason(
        served(), attrs.evolve(begin, slots=(SlotRange(9000, 9000),))
    )
    assert "does not exist" in rejection_reason(served(), attrs.evolve(begin, source="f" * 40))


def test_only_unassigned_slots_can_be_assigned():
    cluster_map = served()
    freed = apply(cluster_map, UnassignSlots(slots=(SlotRange(5460, 5461),)))
    assert [slots_of(shard) for shard in freed.shards[:2]] == ["0-5459", "5462-10922"]
    third = freed.shards[2].shard_id
    assert (
        rejection_reason(freed, UnassignSlots(slots=(SlotRange(5461, 5462),)))
        == "Slot 5461 is already unassigned"
    )
    assert rejection_reason(freed, AssignSlots(shard_id=third, slots=(SlotRange(5460, 5462),))) == (
        "Slot 5462 is already busy"
    )
    assigned = apply(freed, AssignSlots(shard_id=third, slots=(SlotRange(5460, 5461),)))
    assert slots_of(assigned.shards[2]) == "5460-5461 10923-16383"


def opened_on_both_sides() -> ClusterMap:
    """Return a map with two slots open for key-by-key migration from the first shard to the second."""
    cluster_map = served()
    return apply(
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


def test_assigning_an_open_slot_closes_it_on_both_sides():
    cluster_map = opened_on_both_sides()
    second = cluster_map.shards[1].shard_id
    assert (
        rejection_reason(cluster_map, AssignSlots(shard_id=second, slots=(SlotRange(8, 9),)))
        == "Slot 9 is already busy"
    )
    moved = apply(cluster_map, AssignSlots(shard_id=second, slots=(SlotRange(7, 7),)))
    assert slots_of(moved.shards[1]) == "7 5461-10922"
    assert [[each.slot for each in shard.open_slots] for shard in moved.shards] == [[8], [8], []]


def test_closing_a_slot_keeps_its_owner():
    cluster_map = opened_on_both_sides()
    closed = apply(
        cluster_map,
        *(CloseSlots(shard_id=shard.shard_id, slots=(SlotRange(7, 8),)) for shard in cluster_map.shards),
    )
    assert [shard.slots for shard in closed.shards] == [shard.slots for shard in cluster_map.shards]
    assert not any(shard.open_slots for shard in closed.shards)
    assert [shard.config_epoch == closed.version for shard in closed.shards] == [True, True, False]


def test_owner_cannot_open_its_slot_for_import():
    cluster_map = served()
    wrong = OpenSlots(
        shard_id=cluster_map.shards[0].shard_id, slots=(OpenSlot(slot=7, peer_id=node_id(1), is_import=True),)
    )
    assert "cannot import slot 7" in rejection_reason(cluster_map, wrong)


def test_shard_can_migrate_all_of_its_slots():
    cluster_map = served()
    first, second, _ = cluster_map.shards
    cluster_map = apply(
        cluster_map, BeginImport(shard_id=second.shard_id, source=first.shard_id, slots=first.slots)
    )
    (started,) = cluster_map.shards[1].imports
    moved = apply(
        cluster_map,
        CompleteImport(
            shard_id=second.shard_id, import_id=started.import_id, pause_version=started.pause_version
        ),
    )
    assert (moved.shards[0].slots, moved.shards[0].display_name) == ((), "no slots")
    view = build_view(moved, {}, version=1)
    assert (build_topology(view, node_id(0)).mine, build_topology(view, node_id(1)).mine) == (None, 0)


def test_shard_without_slots_is_never_reported_unavailable():
    cluster_map = served()
    without_slots, with_slots, _ = cluster_map.shards
    cluster_map = apply(cluster_map, UnassignSlots(slots=without_slots.slots))
    waits = {without_slots.shard_id: "its files", with_slots.shard_id: "its files"}
    assert [each.slots for each in unavailable_shards(cluster_map, waits)] == [with_slots.slots]


def test_primary_and_replica_both_know_the_importing_slots():
    view = build_view(importing(), {}, version=1)
    for index in (1, 4):
        bitmap = build_topology(view, node_id(index)).importing
        assert bitmap is not None
        bits = int.from_bytes(bitmap, "little")
        assert compress_to_ranges(slot for slot in range(16_384) if bits >> slot & 1) == MOVED
    assert build_topology(view, node_id(0)).importing == bytes(2048)


def test_open_slot_points_to_the_current_primary_of_the_other_shard():
    cluster_map = opened_on_both_sides()
    cluster_map = apply(cluster_map, promote(3, cluster_map))
    topology = build_topology(build_view(cluster_map, {}, version=1), node_id(1))
    (slot, index, is_import), _ = topology.open_slots
    assert (slot, topology.endpoints[index], is_import) == (7, ("127.0.0.1", 7003), True)


def test_empty_migration_fields_are_omitted_for_backward_compatibility():
    assert not {"imports", "open_slots"} & to_plain(served().shards[0]).keys()
    cluster_map = importing()
    assert from_plain(ClusterMap, to_plain(cluster_map), "cluster_map") == cluster_map
