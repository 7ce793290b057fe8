"""Conditions under which a host reports that it is ready for clients."""

import attrs
from unit.cluster.plans import node_id, planned_view, run_id

from pycluster.cluster.view import Health, NodeRecord
from pycluster.supervisor.metrics.readiness import readiness_problems

PRIMARY, REPLICA = planned_view(2, 1).nodes
OWNER = attrs.evolve(PRIMARY, health=Health.ONLINE, run_id=run_id(0))
COPY = attrs.evolve(REPLICA, health=Health.ONLINE, run_id=run_id(1), is_in_sync=True)
LACKING = "7001 lacks data, or does not serve yet"


def problems(*nodes: NodeRecord, here: int = 1) -> list[str]:
    return list(readiness_problems({node.node_id: node for node in nodes}, [node_id(here)]))


def test_a_host_is_ready_with_an_owner_or_a_copy_that_counts():
    assert problems(OWNER, COPY, here=0) == []
    assert problems(OWNER, COPY) == []


def test_it_is_not_while_a_copy_is_sent_its_data_or_a_node_does_not_answer():
    assert problems(OWNER, attrs.evolve(COPY, is_in_sync=False)) == [LACKING]
    assert problems(OWNER, attrs.evolve(COPY, health=Health.PFAIL)) == [LACKING]


def test_it_is_not_while_a_primary_may_not_lead_yet():
    assert problems(attrs.evolve(OWNER, run_id=None), here=0) == ["7000 lacks data, or does not serve yet"]


def test_a_copy_beside_its_owner_is_not_waited_for():
    nodes = {node.node_id: node for node in (OWNER, attrs.evolve(COPY, is_in_sync=False))}
    assert list(readiness_problems(nodes, nodes)) == []


def test_a_node_that_has_yet_to_join_is_named():
    assert problems(OWNER) == ["node 00000000 has not joined yet"]


def test_several_nodes_of_a_shard_are_named_together() -> None:
    nodes = {
        node.node_id: node
        for node in (attrs.evolve(OWNER, run_id=None), attrs.evolve(COPY, is_in_sync=False))
    }
    assert list(readiness_problems(nodes, nodes)) == ["7000 and 7001 lack data, or do not serve yet"]
