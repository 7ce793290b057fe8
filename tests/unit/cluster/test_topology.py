"""The topology that a node derives from a view for its engine."""

import struct

import attrs
import pytest
from unit.cluster.plans import node_id, planned_view

from pycluster.cluster.slots import SLOT_COUNT, SlotRange
from pycluster.cluster.topology import EMPTY_TOPOLOGY, NO_OWNER, Topology, build_topology
from pycluster.cluster.view import Health


def owners(topology: Topology) -> tuple[int, ...]:
    return struct.unpack(f"<{SLOT_COUNT}H", topology.slot_owners)


def test_every_slot_maps_to_the_endpoint_of_its_owner() -> None:
    topology = build_topology(planned_view(), node_id(1))
    assert topology.endpoints == (("127.0.0.1", 7000), ("127.0.0.1", 7001), ("127.0.0.1", 7002))
    assert [owners(topology)[slot] for slot in (0, 5460, 5461, 10922, 10923, 16383)] == [0, 0, 1, 1, 2, 2]
    assert (topology.mine, topology.replica, topology.down_reason) == (1, False, None)


def test_replica_serves_the_slots_of_its_primary() -> None:
    topology = build_topology(planned_view(), node_id(5))
    assert (topology.mine, topology.replica) == (2, True)


def test_unassigned_slots_are_marked_no_owner() -> None:
    view = planned_view()
    view = view.with_node(attrs.evolve(view.nodes[1], slots=(SlotRange(6000, 6000),)))
    found = owners(build_topology(view, node_id(0)))
    assert (found[5461], found[6000], found[6001]) == (NO_OWNER, 1, NO_OWNER)


def test_shard_without_slots_has_no_endpoint() -> None:
    view = planned_view()
    view = view.with_node(attrs.evolve(view.nodes[1], slots=()))
    assert build_topology(view, node_id(1)).mine is None
    assert build_topology(view, node_id(4)).mine is None
    assert len(build_topology(view, node_id(1)).endpoints) == 2


@pytest.mark.parametrize("host", ["", "0.0.0.0", "::"])
def test_wildcard_host_becomes_an_empty_endpoint_host(host: str) -> None:
    view = planned_view()
    view = view.with_node(attrs.evolve(view.nodes[1], host=host))
    assert build_topology(view, node_id(0)).endpoints[1] == ("", 7001)


def test_other_slots_are_served_while_a_primary_is_down() -> None:
    view = planned_view()
    view = view.with_node(attrs.evolve(view.nodes[1], health=Health.FAIL))
    topology = build_topology(view, node_id(0))
    assert topology.down_reason is None
    assert owners(topology)[5461] == 1


def test_require_full_coverage_marks_the_cluster_down_if_a_primary_fails() -> None:
    view = planned_view()
    assert build_topology(view, node_id(0), require_full_coverage=True).down_reason is None
    view = view.with_node(attrs.evolve(view.nodes[1], health=Health.FAIL))
    assert build_topology(view, node_id(0), require_full_coverage=True).down_reason == "The cluster is down"


def test_non_member_node_owns_no_slots() -> None:
    assert build_topology(planned_view(), "f" * 40).mine is None
    assert set(owners(EMPTY_TOPOLOGY)) == {NO_OWNER}
    assert EMPTY_TOPOLOGY.down_reason is not None
