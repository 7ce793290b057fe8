"""Closing a port removes its shard from the map, and cannot affect a reopened port."""

import pytest
from unit.cluster.plans import HOST_ID, planned_cluster_map

from pycluster.cluster.consensus.persistent_state import with_planned_members
from pycluster.cluster.map.changes import ChangeRejectedError
from pycluster.cluster.map.closed_ports import closed_node_ids
from pycluster.cluster.map.cluster_map import ClusterMap
from pycluster.cluster.map.setting_changes import ChangeSettings
from pycluster.cluster.plan import PlannedNode

OLD, NEW = "d" * 40, "e" * 40


def with_node(cluster_map: ClusterMap, node_id: str, replica_of: str | None = None) -> ClusterMap:
    node = PlannedNode(
        node_id=node_id, name="7100", host="127.0.0.1", port=7100, replica_of=replica_of, plain_port=6379
    )
    return with_planned_members(cluster_map, [node], HOST_ID, new_id=lambda: node_id)


def closed(cluster_map: ClusterMap, count: int) -> ClusterMap:
    given = {"port -1 port 6379 closures": str(count)}
    return ChangeSettings(since=cluster_map.settings.version, given=given).apply(cluster_map)


def test_closed_node_and_its_late_replica_cannot_bring_the_shard_back() -> None:
    before = planned_cluster_map()
    after = closed(with_node(before, OLD), 1)
    assert (after.shards, after.members, closed_node_ids(after)) == (before.shards, before.members, {OLD})
    assert with_node(after, OLD) == with_node(after, NEW, replica_of=OLD) == after


def test_stale_close_of_a_reopened_port_is_rejected() -> None:
    reopened = with_node(closed(with_node(planned_cluster_map(), OLD), 1), NEW)
    with pytest.raises(ChangeRejectedError, match="closed and reopened"):
        closed(reopened, 1)
    assert closed_node_ids(closed(reopened, 2)) == {NEW}
