"""Records in the cluster map where the durability settings of a shard's primary differ from its host's.

Replicated mode follows the map: the primary waits for replicas only while the map has that mode. A shard
within one host has no replica to wait for, and keeps eventual mode's faster failover.
"""

from pycluster.cluster.controller.incarnation_table import IncarnationTable
from pycluster.cluster.last_loss import NO_LOSS
from pycluster.cluster.map.changes import ChangeShardMode, ForgetLoss
from pycluster.cluster.map.cluster_map import ClusterMap, ShardRecord
from pycluster.cluster.rules import FailoverRules
from pycluster.cluster.shard_mode import HOST_MODE, Consistency, ShardMode


def mode_change(
    shard: ShardRecord, cluster_map: ClusterMap, incarnations: IncarnationTable, host_rules: FailoverRules
) -> ChangeShardMode | ForgetLoss | None:
    """Return the change that records a shard's mode, or None if the map is up to date.

    `host_rules` are the rules of the primary's host.
    """
    report = None if shard.primary is None else incarnations.live_report(shard.primary)
    if report is None or report.data is None:
        return None
    if shard.last_loss != NO_LOSS and has_outdated_host(cluster_map, incarnations):
        return ForgetLoss(shard_id=shard.shard_id, entry_version=shard.entry_version)
    mode = _overrides(report.data.mode or HOST_MODE, shard, cluster_map, host_rules)
    if mode == shard.mode == HOST_MODE:
        return None
    support = {incarnations.knows_shard_modes(host.host_id) for host in cluster_map.hosts}
    if False in support:
        mode = HOST_MODE
    elif None in support and all(each.mode == HOST_MODE for each in cluster_map.shards):
        # No recorded mode proves that the hosts without a report have been upgraded.
        return None
    if mode == shard.mode:
        return None
    return ChangeShardMode(shard_id=shard.shard_id, entry_version=shard.entry_version, mode=mode)


def has_outdated_host(cluster_map: ClusterMap, incarnations: IncarnationTable) -> bool:
    """Whether a host is known to run a release that supports neither `mode` nor `last_loss` of a shard."""
    return any(incarnations.knows_shard_modes(host.host_id) is False for host in cluster_map.hosts)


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
