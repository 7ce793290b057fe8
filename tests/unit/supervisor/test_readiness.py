"""Conditions under which a host reports that it is ready for clients."""

import attrs
from unit.cluster.plans import node_id, planned_view, run_id

from pycluster.cluster.view import Health, NodeRecord
from pycluster.supervisor.metrics.readiness import readiness_problems

PRIMARY, REPLICA = planned_view(2, 1).nodes
ONLINE_PRIMARY = attrs.evolve(PRIMARY, health=Health.ONLINE, run_id=run_id(0))
IN_SYNC_REPLICA = attrs.evolve(REPLICA, health=Health.ONLINE, run_id=run_id(1), is_in_sync=True)
REPLICA_NOT_READY = "7001 is not in sync or not serving yet"


def problems(*nodes: NodeRecord, local_index: int = 1) -> list[str]:
    return list(readiness_problems({node.node_id: node for node in nodes}, [node_id(local_index)]))


def test_host_is_ready_with_primary_or_in_sync_replica():
    assert problems(ONLINE_PRIMARY, IN_SYNC_REPLICA, local_index=0) == []
    assert problems(ONLINE_PRIMARY, IN_SYNC_REPLICA) == []


def test_host_is_not_ready_while_replica_is_syncing_or_unresponsive():
    assert problems(ONLINE_PRIMARY, attrs.evolve(IN_SYNC_REPLICA, is_in_sync=False)) == [REPLICA_NOT_READY]
    assert problems(ONLINE_PRIMARY, attrs.evolve(IN_SYNC_REPLICA, health=Health.PFAIL)) == [REPLICA_NOT_READY]


def test_host_is_not_ready_before_primary_is_promoted():
    assert problems(attrs.evolve(ONLINE_PRIMARY, run_id=None), local_index=0) == [
        "7000 is not in sync or not serving yet"
    ]


def test_replica_on_its_primarys_host_does_not_block_readiness():
    nodes = {node.node_id: node for node in (ONLINE_PRIMARY, attrs.evolve(IN_SYNC_REPLICA, is_in_sync=False))}
    assert list(readiness_problems(nodes, nodes)) == []


def test_node_that_has_not_joined_is_reported():
    assert problems(ONLINE_PRIMARY) == ["node 00000000 has not joined yet"]


def test_nodes_of_one_shard_are_reported_together() -> None:
    nodes = {
        node.node_id: node
        for node in (
            attrs.evolve(ONLINE_PRIMARY, run_id=None),
            attrs.evolve(IN_SYNC_REPLICA, is_in_sync=False),
        )
    }
    assert list(readiness_problems(nodes, nodes)) == ["7000 and 7001 are not in sync or not serving yet"]
