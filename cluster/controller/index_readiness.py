"""Decides whether a node has the search indexes to take over from another one.

A planned step hands over only to a node that can answer every search that its predecessor could. Nodes of
releases before 0.5.0 report no backfills, so their indexes count as complete.
"""

from collections.abc import Iterator

from pycluster.cluster.controller.replication_health import NodeStates
from pycluster.cluster.map.cluster_map import ClusterMap
from pycluster.cluster.messages.backfills import Backfill, NodeBackfill
from pycluster.cluster.messages.incarnations import IncarnationReport
from pycluster.cluster.view import Health


def awaited_backfill(
    successor: IncarnationReport | None, predecessor: IncarnationReport | None
) -> Backfill | None:
    """Return the backfill that `successor` needs before it takes over, or None if it is ready."""
    backfill = _backfill_of(successor)
    return backfill if _is_behind(backfill, _backfill_of(predecessor)) else None


def node_backfills(cluster_map: ClusterMap, node_states: NodeStates) -> Iterator[NodeBackfill]:
    """Yield the backfills of all running members."""
    backfills = {
        node_id: each.backfill
        for node_id, each in node_states.items()
        if each.backfill is not None and each.health is Health.ONLINE
    }
    for node_id, backfill in backfills.items():
        if (shard := cluster_map.shard_of(node_id)) is None:
            continue
        of_primary = backfills.get(shard.primary_id)
        is_behind = _is_behind(backfill, of_primary)
        is_awaited = is_behind and all(
            _is_behind(backfills.get(each.node_id), of_primary) for each in shard.in_sync_set
        )
        yield NodeBackfill(
            node_id=node_id,
            name=cluster_map.display_names_by_id[node_id],
            backfill=backfill,
            is_behind=is_behind,
            awaited_by=shard.primary_id if is_awaited else None,
        )


def _is_behind(backfill: Backfill | None, other: Backfill | None) -> bool:
    """Whether an index is incomplete according to `backfill`, but not according to `other`."""
    return backfill is not None and not set(backfill.index_ids).issubset(other.index_ids if other else ())


def _backfill_of(report: IncarnationReport | None) -> Backfill | None:
    return None if report is None or report.data is None else report.data.backfill
