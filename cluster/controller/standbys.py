"""Standbys: replicas that acknowledged mode leaves out of the in-sync set because of their zone."""

from pycluster.cluster.map.cluster_map import ClusterMap, MemberRecord


def is_zone_standby(cluster_map: ClusterMap, member: MemberRecord) -> bool:
    """Whether a member is outside the in-sync set and, in acknowledged mode, may stay there although it is up
    to date: it shares the primary's zone, and replicas in other zones acknowledge the writes.
    """
    shard = cluster_map.shards_by_id[member.shard_id]
    in_sync = {each.node_id for each in shard.in_sync_set}
    zone = cluster_map.zone_of(shard.primary_id)
    return (
        member.node_id not in in_sync
        and cluster_map.zone_of(member.node_id) == zone
        and any(cluster_map.zone_of(node_id) != zone for node_id in in_sync)
    )
