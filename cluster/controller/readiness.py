"""Decides whether an in-sync replica is ready to be promoted by a planned step.

A ready replica can serve everything that its primary can, and would restart with that data. A failover after
a crash does not wait for readiness. A node passes each check for which it reports no data.
"""

from collections.abc import Iterator
from typing import Protocol

from pycluster.cluster.controller.replication_health import NodeStates
from pycluster.cluster.map.cluster_map import ClusterMap
from pycluster.cluster.messages.backfills import Backfill, NodeBackfill
from pycluster.cluster.messages.failures import is_disk_stall
from pycluster.cluster.messages.incarnations import IncarnationReport, ReplicationState
from pycluster.cluster.messages.readiness import Obstacle, UnreadyReplica
from pycluster.cluster.view import Health, NodeId


class Readiness(Protocol):
    """The part of a node's `ReplicationState` that gossip also carries to every host."""

    @property
    def write_error(self) -> str: ...
    @property
    def is_aof_incomplete(self) -> bool: ...
    @property
    def backfill(self) -> Backfill | None: ...
    @property
    def settings_version(self) -> int | None: ...


def promotion_obstacle(replica: Readiness | None, primary: Readiness | None) -> Obstacle | None:
    """Return why `replica` is not ready to take over from `primary`, or None if it is."""
    if replica is None:
        return None
    if not (primary and primary.write_error):
        if replica.write_error:
            return Obstacle.REFUSES_WRITES
        if replica.is_aof_incomplete:
            return Obstacle.INCOMPLETE_AOF
    if backfill := _missing_backfill(replica, primary):
        return Obstacle.INDEXING_STALLED if backfill.is_stalled else Obstacle.INDEXING
    needed_version = (primary and primary.settings_version) or 0
    if replica.settings_version is not None and replica.settings_version < needed_version:
        return Obstacle.OUTDATED_SETTINGS
    return None


def is_disk_too_slow(replica: ReplicationState | None, primary: ReplicationState | None) -> bool:
    """Whether a replica's slow disk rules out an automatic switchover to it.

    A slow disk is still better than one that fails, and no worse than another slow disk. It is no remedy for
    a stall, because the two nodes may share the disk.
    """
    if replica is None or primary is None or not replica.delays.is_disk_slow:
        return False
    return is_disk_stall(primary.write_error) if primary.write_error else not primary.delays.is_disk_slow


def awaited_backfill(
    successor: IncarnationReport | None, predecessor: IncarnationReport | None
) -> Backfill | None:
    """Return the backfill that `successor` needs before it takes over, or None if it has the indexes."""
    return _missing_backfill(readiness_of(successor), readiness_of(predecessor))


def readiness_of(report: IncarnationReport | None) -> Readiness | None:
    """Return the state in a node's report, if there is one."""
    return None if report is None else report.data


def unready_replicas(cluster_map: ClusterMap, node_states: NodeStates) -> Iterator[UnreadyReplica]:
    """Yield the running replicas that have a `promotion_obstacle`."""
    online = _online(node_states)
    for shard in cluster_map.shards:
        obstacles = {
            member.node_id: obstacle
            for member in cluster_map.members_by_shard[shard.shard_id]
            if (obstacle := promotion_obstacle(online.get(member.node_id), online.get(shard.primary_id)))
        }
        is_awaited = all(each.node_id in obstacles for each in shard.in_sync_set)
        for node_id, obstacle in obstacles.items():
            yield UnreadyReplica(
                node_id=node_id,
                name=cluster_map.display_names_by_id[node_id],
                obstacle=obstacle.value,
                awaited_by=shard.primary_id if is_awaited else None,
            )


def node_backfills(cluster_map: ClusterMap, node_states: NodeStates) -> Iterator[NodeBackfill]:
    """Yield the backfills of all running members."""
    online = _online(node_states)
    awaited_by = {each.node_id: each.awaited_by for each in unready_replicas(cluster_map, node_states)}
    for node_id, each in online.items():
        if each.backfill is None or (shard := cluster_map.shard_of(node_id)) is None:
            continue
        is_behind = _missing_backfill(each, online.get(shard.primary_id)) is not None
        yield NodeBackfill(
            node_id=node_id,
            name=cluster_map.display_names_by_id[node_id],
            backfill=each.backfill,
            is_behind=is_behind,
            awaited_by=awaited_by.get(node_id) if is_behind else None,
        )


def _online(node_states: NodeStates) -> dict[NodeId, Readiness]:
    return {node_id: each for node_id, each in node_states.items() if each.health is Health.ONLINE}


def _missing_backfill(node: Readiness | None, other: Readiness | None) -> Backfill | None:
    """Return the backfill of `node` if it includes an index that is complete on `other`."""
    if node is None or node.backfill is None:
        return None
    tolerated = other.backfill.index_ids if other and other.backfill else ()
    return None if set(node.backfill.index_ids).issubset(tolerated) else node.backfill
