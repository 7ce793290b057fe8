"""Which nodes are notified of a change before the others."""

import attrs
import pytest
from unit.cluster.plans import node_id, planned_view, run_id

from pycluster.cluster.messages.published_view import changed_nodes, switchover_participants
from pycluster.cluster.view import Health, Role


def views(**old_primary_changes):
    """Return views of three shards with two replicas each, before and after a promotion in the first
    shard.
    """
    planned = planned_view(9, 2)
    nodes = [
        attrs.evolve(node, run_id=run_id(index), health=Health.ONLINE)
        for index, node in enumerate(planned.nodes)
    ]
    before = attrs.evolve(planned, nodes=tuple(nodes))
    old = before.node(node_id(0))
    new = before.replicas_of(old)[0]
    changed = {node.node_id: node for node in nodes}
    changed[new.node_id] = attrs.evolve(new, role=Role.PRIMARY, slots=old.slots)
    changed[old.node_id] = attrs.evolve(old, role=Role.REPLICA, slots=(), **old_primary_changes)
    return before, attrs.evolve(before, nodes=tuple(changed.values()))


def test_switchover_participants_are_notified_first():
    before, after = views()
    old = before.node(node_id(0))
    shard = {old.node_id, *(replica.node_id for replica in before.replicas_of(old))}
    assert len(shard) == 3
    assert switchover_participants(changed_nodes(before, after), after) == shard


@pytest.mark.parametrize("changes", [{"health": Health.FAIL}, {"run_id": run_id(0, 2)}])
def test_crash_failover_has_no_priority_notifications(changes):
    before, after = views(**changes)
    assert not switchover_participants(changed_nodes(before, after), after)
