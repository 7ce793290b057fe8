"""Validation of cluster views, and lookups in them."""

import attrs
import pytest
from unit.cluster.plans import node_id, planned_view

from pycluster.cluster.messages.cached_view import CachedView
from pycluster.cluster.messages.local import NodeWelcome, TopologyUpdate, ViewPart, decode
from pycluster.cluster.messages.published_view import NODES_PER_FRAME, PublishedView
from pycluster.cluster.slots import SlotRange
from pycluster.cluster.view import ClusterView, Health, Role, UnknownNodeError
from pycluster.runtime.frames import FrameDecoder


def test_view_with_two_owners_of_a_slot_is_invalid() -> None:
    view = planned_view()
    greedy = attrs.evolve(view.nodes[1], slots=(SlotRange(5460, 10922),))
    with pytest.raises(ValueError, match="slot 5460 has two owners"):
        view.with_node(greedy)


def test_a_replica_cannot_own_slots() -> None:
    with pytest.raises(ValueError, match="cannot own slots"):
        attrs.evolve(planned_view().nodes[3], slots=(SlotRange(0, 1),))


def test_a_shard_has_one_primary() -> None:
    view = planned_view()
    with pytest.raises(ValueError, match="two primaries have the same shard"):
        view.with_node(attrs.evolve(view.nodes[3], role=Role.PRIMARY))


def test_config_epoch_above_the_current_epoch_is_invalid() -> None:
    view = planned_view()
    with pytest.raises(ValueError, match=r"config epoch 4, .* current epoch 3"):
        view.with_node(attrs.evolve(view.nodes[0], config_epoch=4))


def test_duplicate_node_id_is_invalid() -> None:
    view = planned_view()
    with pytest.raises(ValueError, match="same id"):
        attrs.evolve(view, nodes=(*view.nodes, view.nodes[5]))


@pytest.mark.parametrize("slots", [(SlotRange(0, 1), SlotRange(2, 3)), (SlotRange(4, 5), SlotRange(0, 1))])
def test_slot_ranges_of_a_node_must_be_normalized(slots: tuple[SlotRange, ...]) -> None:
    with pytest.raises(ValueError, match="overlap, are adjacent or are not sorted"):
        attrs.evolve(planned_view().nodes[0], slots=slots)


def test_changing_a_node_increments_the_view_version() -> None:
    view = planned_view()
    changed = view.with_node(attrs.evolve(view.nodes[2], health=Health.ONLINE))
    assert changed.version == view.version + 1
    assert changed.node(node_id(2)).health is Health.ONLINE
    assert view.node(node_id(2)).health is Health.LOADING
    assert [node.node_id for node in changed.nodes] == [node.node_id for node in view.nodes]


def test_lookups_find_the_primary_and_replicas_of_a_shard() -> None:
    view = planned_view()
    primary, replica = view.nodes[1], view.nodes[4]
    assert view.primary_of(replica) == view.primary_of(primary) == primary
    assert view.replicas_of(primary) == (replica,)
    assert view.shard(primary.shard_id) == (primary, replica)
    assert view.owner_of(5461) == primary
    assert view.slots_assigned_count == 16_384


def test_primary_lookup_returns_none_for_a_shard_without_a_primary() -> None:
    view = planned_view()
    orphan = attrs.evolve(view.nodes[3], shard_id="f" * 40)
    assert view.with_node(orphan).primary_of(orphan) is None


def test_slot_owners_are_sorted_by_slot() -> None:
    view = planned_view(3, 0)
    first, last = view.nodes[0], view.nodes[2]
    emptied = view.with_node(attrs.evolve(first, slots=())).with_node(attrs.evolve(last, slots=()))
    swapped = emptied.with_node(attrs.evolve(first, slots=last.slots))
    swapped = swapped.with_node(attrs.evolve(last, slots=first.slots))
    assert [owner.node_id for owner in swapped.slot_owners] == [node_id(2), node_id(1), node_id(0)]


def test_full_coverage_is_lost_on_fail_but_not_on_pfail() -> None:
    view = planned_view()
    assert view.has_full_coverage
    assert view.with_node(attrs.evolve(view.nodes[0], health=Health.PFAIL)).has_full_coverage
    assert not view.with_node(attrs.evolve(view.nodes[0], health=Health.FAIL)).has_full_coverage
    assert not view.with_node(attrs.evolve(view.nodes[0], slots=())).has_full_coverage


def test_unknown_node_error_includes_the_id() -> None:
    view: ClusterView = planned_view()
    assert view.get("f" * 40) is None
    with pytest.raises(UnknownNodeError, match="ffff"):
        view.node("f" * 40)


def test_large_view_is_split_into_parts_that_reassemble() -> None:
    view = planned_view(100, 1)
    decoder = FrameDecoder()
    decoder.feed(PublishedView(view).welcome_frames)
    messages = [decode(frame) for frame in iter(decoder.next_frame, None)]
    *parts, welcome = messages
    assert isinstance(welcome, NodeWelcome)
    nodes = [node for part in parts if isinstance(part, ViewPart) for node in part.nodes]
    assert attrs.evolve(welcome.view, nodes=(*nodes, *welcome.view.nodes)) == view
    assert max(len(nodes) / len(parts), len(welcome.view.nodes)) <= NODES_PER_FRAME


def test_update_lists_added_and_removed_nodes() -> None:
    before = planned_view()
    newcomer = attrs.evolve(before.nodes[3], node_id=node_id(6), port=7006)
    nodes = (*before.nodes[:4], before.nodes[5], newcomer)
    after = attrs.evolve(before, version=before.version + 1, nodes=nodes)
    decoder = FrameDecoder()
    decoder.feed(PublishedView(after).update_frame_since(before))
    update = decode(decoder.next_frame() or {})
    assert isinstance(update, TopologyUpdate)
    assert (update.nodes, update.removed) == ((newcomer,), (node_id(4),))
    cached = CachedView(before)
    assert cached.update(update)
    assert cached.view == after
