"""Checks whether a cluster has the redundancy to tolerate the restart of another process."""

from collections.abc import Callable, Mapping

import attrs

from pycluster.cluster.controller.in_sync_set import is_colocated_standby
from pycluster.cluster.controller.standbys import is_zone_standby
from pycluster.cluster.map.cluster_map import ClusterMap, MemberRecord
from pycluster.supervisor.monitoring.report.report import SERVING, ClusterReport, NodeReport

LOADING = "loading"


@attrs.frozen(kw_only=True)
class ClusterState:
    """The state of a cluster at one moment, as seen from one host.

    Attributes:
        report: The state of this host's nodes.
        cluster_map: The cluster map, with the in-sync sets of all hosts.
        incarnations: The current incarnation of each local node, by node id.
        has_coordinator: Whether there is a coordinator.
        is_acknowledged: Whether the cluster is in acknowledged mode.
    """

    report: ClusterReport
    cluster_map: ClusterMap
    incarnations: Mapping[str, str] = attrs.field(factory=dict)
    has_coordinator: bool = True
    is_acknowledged: bool = False


def unready_components(state: ClusterState) -> list[str]:
    """Return the names of the components that are not ready: unsynced nodes, unreachable hosts and the
    coordinator.
    """
    names = [node.name for node in state.report.nodes if not _is_ready(node)]
    names += (f"host {host.display_name}" for host in state.cluster_map.hosts if host.is_fenced)
    names += _unsynced(state, lambda _member: True)
    if not state.has_coordinator:
        names.append("a coordinator")
    return list(dict.fromkeys(names))


def unsynced_peers(state: ClusterState, node_id: str) -> dict[str, bool]:
    """Return the other out-of-sync nodes of this node's shard, each mapped to whether it is loading or
    syncing.
    """
    own = state.cluster_map.members_by_id.get(node_id)
    return _unsynced(state, lambda each: each.shard_id == own.shard_id and each != own) if own else {}


def unsynced_self(state: ClusterState, node_id: str) -> dict[str, bool]:
    """If the node itself is out of sync, map its name to whether it is loading or syncing."""
    return _unsynced(state, lambda member: member.node_id == node_id)


def _unsynced(state: ClusterState, includes: Callable[[MemberRecord], bool]) -> dict[str, bool]:
    """Map the selected members that are not ready or not in sync to whether they are loading or syncing.

    Members on fenced hosts are omitted. A restarted node is judged by its new incarnation.
    """
    cluster_map = state.cluster_map
    local_nodes = {node.node_id: node for node in state.report.nodes}
    not_ready = {}
    for member in filter(includes, cluster_map.members):
        node = local_nodes.get(member.node_id)
        if cluster_map.hosts_by_id[member.host_id].is_fenced:
            continue
        if (node is not None and not _is_ready(node)) or not _is_in_sync(state, member):
            name = node.name if node else f"{member.host}:{member.port}"
            not_ready[name] = node is not None and (node.link == "sync" or node.state == LOADING)
    return not_ready


def unreplicated_primaries(state: ClusterState) -> list[str]:
    """Return the names of the local primaries that have no in-sync replica to fail over to."""
    unreplicated = {shard.primary_id for shard in state.cluster_map.shards if not shard.in_sync_set}
    return [node.name for node in state.report.nodes if node.node_id in unreplicated]


def movable_primaries(state: ClusterState) -> set[str]:
    """Return the ids of the local primaries that have an in-sync replica on another host."""
    local_ids = {node.node_id for node in state.report.nodes}
    return {
        shard.primary_id
        for shard in state.cluster_map.shards
        if shard.primary_id in local_ids and any(each.node_id not in local_ids for each in shard.in_sync_set)
    }


def _is_ready(node: NodeReport) -> bool:
    return node.state == SERVING and (node.role != "replica" or node.link == "up")


def _is_in_sync(state: ClusterState, member: MemberRecord) -> bool:
    cluster_map = state.cluster_map
    shard = cluster_map.shards_by_id[member.shard_id]
    replicas = {run.node_id: run.run_id for run in shard.in_sync_set}
    run_id = shard.primary_run_id if shard.primary_id == member.node_id else replicas.get(member.node_id)
    if run_id is None:
        # If a node need not be in the in-sync set, the node's own host checks its replication link.
        has_standbys = shard.is_replicated or shard.ack_replicas(int(state.is_acknowledged)) > 0
        return is_colocated_standby(cluster_map, member) or (
            has_standbys and is_zone_standby(cluster_map, member)
        )
    return state.incarnations.get(member.node_id, run_id) == run_id
