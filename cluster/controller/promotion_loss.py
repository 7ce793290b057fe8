"""Decides which writes a failover may have lost, for the shard's `LastLoss`. Unknown counts as lost."""

from collections.abc import Mapping

import attrs

from pycluster.cluster.controller.candidates import (
    collect_candidates,
    incarnations_with_acked_writes,
    is_ahead,
)
from pycluster.cluster.controller.incarnation_table import IncarnationTable
from pycluster.cluster.map.cluster_map import ClusterMap, Incarnation, ShardRecord
from pycluster.cluster.map.primary_change import LossKind
from pycluster.cluster.messages.incarnations import FinalPosition, ReplicationState
from pycluster.cluster.rules import FailoverRules


def promotion_loss(
    shard: ShardRecord,
    promoted: Incarnation,
    cluster_map: ClusterMap,
    incarnations: IncarnationTable,
    rules: FailoverRules,
) -> LossKind:
    """Return the loss of promoting `promoted`. `rules` are the shard's own, even in a forced failover."""
    if shard.is_new or not shard.holds_data:
        return LossKind.NONE
    members = cluster_map.members_by_shard[shard.shard_id]
    reported = collect_candidates(shard, members, incarnations, rules).reported
    data, end = reported[promoted], _final_position(shard, reported, incarnations)
    if end is not None and end.is_copied:
        return LossKind.ROLLBACK
    if end is not None and data.offset >= end.offset:
        is_same_stream = bool(end.replication_id) and data.replication_id == end.replication_id
        # An in-sync replica may still have the replication id of an earlier primary.
        if is_same_stream or promoted in shard.in_sync_set:
            return LossKind.NONE
    if _has_confirmed_writes(shard, promoted, cluster_map, reported, incarnations, rules):
        return LossKind.NONE
    files = _current_files(shard, reported, end)
    if files is not None and not is_ahead(files, data):
        return LossKind.NONE if rules.fsync_always and files.has_persistence else LossKind.LATEST_WRITES
    in_sync = (reported[each] for each in shard.in_sync_set if each in reported)
    return LossKind.LATEST_WRITES if any(not is_ahead(each, data) for each in in_sync) else LossKind.ROLLBACK


def _final_position(
    shard: ShardRecord, reported: Mapping[Incarnation, ReplicationState], incarnations: IncarnationTable
) -> FinalPosition | None:
    """Return the end of the old primary's stream. After a full stop, its next incarnation reports it."""
    if shard.primary is None:
        return None
    stops = (data.last_stop for data in reported.values() if data.last_stop is not None)
    stop = next((each for each in stops if each.incarnation == shard.primary), None)
    return stop or incarnations.final_position_of(shard.primary)


def _has_confirmed_writes(
    shard: ShardRecord,
    promoted: Incarnation,
    cluster_map: ClusterMap,
    reported: Mapping[Incarnation, ReplicationState],
    incarnations: IncarnationTable,
    rules: FailoverRules,
) -> bool:
    """Whether a quorum of the replicas that confirm a lock shows that `promoted` has every granted lock."""
    if not rules.confirming_count and reported[promoted].data_version < shard.config_epoch:
        # In eventual mode, the initial in-sync set may lack the locks that the previous primary granted.
        return False
    if not rules.ack_replicas:
        shard = attrs.evolve(shard, in_sync_set=cluster_map.remote_in_sync(shard))
    rules = attrs.evolve(rules, ack_replicas=max(rules.ack_replicas, 1), fsync_always=False)
    return promoted in incarnations_with_acked_writes(shard, reported, incarnations, rules)


def _current_files(
    shard: ShardRecord, reported: Mapping[Incarnation, ReplicationState], end: FinalPosition | None
) -> ReplicationState | None:
    """Return the data that the old primary's node has loaded, unless it is older than its last files."""
    data = next((data for each, data in reported.items() if each.node_id == shard.primary_id), None)
    if data is None or shard.primary is None or data.data_version < shard.config_epoch:
        return None
    return None if end is not None and end.is_persisted and data.offset < end.offset else data
