"""Builds the planner's layout from the cluster map and the hosts' reports."""

from collections import Counter

from pycluster.cluster.controller.incarnation_table import IncarnationTable
from pycluster.cluster.controller.readiness import awaited_backfill, promotion_obstacle, readiness_of
from pycluster.cluster.map.cluster_map import ClusterMap, HostId, MemberRecord, ShardRecord
from pycluster.cluster.messages.incarnations import IncarnationReport
from pycluster.cluster.messages.readiness import Obstacle
from pycluster.cluster.placement.layout import Layout, Node, Shard
from pycluster.cluster.view import NodeId, ShardId


def observe_layout(cluster_map: ClusterMap, incarnations: IncarnationTable, *, ack_replicas: int) -> Layout:
    """Return the current layout. A node that is down or has not reported its memory has no capacity."""
    sharded = (each for each in cluster_map.members if not cluster_map.shards_by_id[each.shard_id].plain_port)
    nodes_per_host = Counter(member.host_id for member in sharded)
    return Layout(
        copies=1 + max(cluster_map.placement.replicas, ack_replicas),
        ack_replicas=ack_replicas,
        shards=tuple(_shard(each, cluster_map, incarnations, nodes_per_host) for each in cluster_map.shards),
    )


def missing_report(cluster_map: ClusterMap, incarnations: IncarnationTable) -> str:
    """Describe a node that must be up and report before a plan can proceed; empty if there is none."""
    for member in cluster_map.members:
        if member.host_id in cluster_map.draining_hosts:
            continue
        name = cluster_map.display_names_by_id[member.node_id]
        if not _is_up(member.node_id, incarnations):
            return f"{name} to be up; if its host is lost, run `pycluster recover`"
        if incarnations.memory_of(member.node_id) is None:
            return f"{name} to report its memory"
    return ""


def shards_on_hold(layout: Layout, incarnations: IncarnationTable) -> dict[ShardId, str]:
    """Return the shards that are writing a snapshot, as for a backup, and those whose size has not been
    measured since their slots changed, each with the event to wait for.
    """
    on_hold = {}
    for shard in layout.shards:
        reports = [incarnations.memory_of(node.node_id) for node in shard.running_nodes]
        is_outdated = shard.primary.is_up and (
            reports[0] is None or reports[0].slots_count != shard.slots_count
        )
        if shard.slots and any(each is not None and each.is_saving for each in reports):
            on_hold[shard.shard_id] = f"{shard.display_name} to finish a snapshot"
        elif is_outdated:
            on_hold[shard.shard_id] = f"the next memory report of {shard.primary.name}"
    return on_hold


def _shard(
    shard: ShardRecord,
    cluster_map: ClusterMap,
    incarnations: IncarnationTable,
    nodes_per_host: Counter[HostId],
) -> Shard:
    members = cluster_map.members_by_shard[shard.shard_id]
    primary = incarnations.get(shard.primary_id)
    synced = {
        report.incarnation.node_id
        for report in incarnations.up_to_date_replicas(shard, members)
        if not _is_catching_up(report, primary)
    }
    if shard.primary is not None and incarnations.live_report(shard.primary) is not None:
        synced.add(shard.primary_id)

    def node(member: MemberRecord) -> Node:
        report, memory = incarnations.get(member.node_id), incarnations.memory_of(member.node_id)
        is_up = _is_up(member.node_id, incarnations)
        sharers = max(nodes_per_host[member.host_id], 1) if memory is not None and memory.is_shared else 1
        return Node(
            node_id=member.node_id,
            name=cluster_map.display_names_by_id[member.node_id],
            host_id=member.host_id,
            zone=cluster_map.zone_of(member.node_id),
            capacity_bytes=0 if memory is None else memory.capacity_bytes // sharers,
            is_leaving=member.host_id in cluster_map.draining_hosts,
            is_up=is_up,
            is_synced=is_up and member.node_id in synced,
            is_promotable=report is not None and report.data is not None and not report.data.no_failover,
            has_limit=member.maxmemory_bytes > 0,
        )

    primary_memory = incarnations.memory_of(shard.primary_id)
    return Shard(
        shard_id=shard.shard_id,
        nodes=tuple(map(node, sorted(members, key=lambda member: member.node_id != shard.primary_id))),
        slots=shard.slots,
        plain_port=shard.plain_port,
        # A shard without slots may still be deleting the keys that it had.
        data_bytes=primary_memory.data_bytes if primary_memory is not None and shard.holds_data else 0,
        evicts_any_key=primary_memory is not None and primary_memory.evicts_any_key,
    )


def _is_catching_up(replica: IncarnationReport, primary: IncarnationReport | None) -> bool:
    """Whether the plan must wait for a replica. It does not wait for a replica that only refuses writes,
    because that would delay other steps. The promotion of such a replica fails instead.
    """
    obstacle = promotion_obstacle(replica.data, readiness_of(primary))
    if obstacle is Obstacle.REFUSES_WRITES:
        return awaited_backfill(replica, primary) is not None
    return obstacle is not None


def _is_up(node_id: NodeId, incarnations: IncarnationTable) -> bool:
    report = incarnations.get(node_id)
    return report is not None and report.is_connected and report.data is not None
