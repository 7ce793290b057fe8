"""Records in the cluster map where the durability settings of a shard's primary differ from its host's.

Replicated mode follows the map: the primary waits for replicas only while the map has that mode. A shard
within one host has no replica to wait for, and keeps eventual mode's faster failover.
"""

from pycluster.cluster.controller.incarnation_table import IncarnationTable
from pycluster.cluster.map.changes import ChangeShardMode
from pycluster.cluster.map.cluster_map import ClusterMap, ShardRecord
from pycluster.cluster.rules import FailoverRules
from pycluster.cluster.shard_mode import HOST_MODE, Consistency, ShardMode


def mode_change(
    shard: ShardRecord, cluster_map: ClusterMap, incarnations: IncarnationTable, host_rules: FailoverRules
) -> ChangeShardMode | None:
    """Return the change that records a shard's mode, or None if the map is up to date.

    `host_rules` are the rules of the primary's host.
    """
    report = None if shard.primary is None else incarnations.live_report(shard.primary)
    if report is None or report.data is None:
        return None
    mode = _overrides(report.data.mode or HOST_MODE, shard, cluster_map, host_rules)
    if mode == shard.mode:
        return None
    return ChangeShardMode(shard_id=shard.shard_id, entry_version=shard.entry_version, mode=mode)


def _overrides(
    reported: ShardMode, shard: ShardRecord, cluster_map: ClusterMap, host_rules: FailoverRules
) -> ShardMode:
    consistency = reported.consistency
    hosts = {member.host_id for member in cluster_map.members_by_shard[shard.shard_id]}
    if consistency is Consistency.REPLICATED and len(hosts) == 1:
        consistency = Consistency.EVENTUAL
    host_consistency = Consistency.ACKNOWLEDGED if host_rules.ack_replicas else Consistency.EVENTUAL
    return ShardMode(
        consistency=None if consistency is host_consistency else consistency,
        fsync_always=None if reported.fsync_always == host_rules.fsync_always else reported.fsync_always,
    )
