"""Ranks the nodes of a shard by replication position to choose a new primary.

In eventual mode, a replica is eligible for promotion if it has everything that the primary had one second
before it failed, and every answered deletion. In the other modes it needs every answered write, and under
`appendfsync always` it needs the primary's complete stream. The primary of a Redis port counts every answered
write in its `up_to_date_offset`, because it answers only what its AOF has.

Key counts and write times are compared only if a position is unknown, because a node has no files or an
earlier release wrote them. Even then, a running in-sync replica or the restarted primary outranks any data at
a lower offset. A node that rejects writes is promoted only if no other replica is up to date.
"""

from collections.abc import Mapping, Sequence

import attrs

from pycluster.cluster.controller.incarnation_table import IncarnationTable
from pycluster.cluster.map.cluster_map import Incarnation, MemberRecord, ShardRecord, remote_replicas
from pycluster.cluster.messages.incarnations import IncarnationReport, ReplicationState
from pycluster.cluster.rules import FailoverRules
from pycluster.cluster.view import NodeId

FILE_TIME_TOLERANCE_MS = 2_000
"""Files whose write times differ by no more than this are treated as equally recent, because processes that
stop together write their files at about the same time.
"""


@attrs.frozen(kw_only=True)
class Candidates:
    """The positions that the nodes of a shard without a primary have reported so far.

    Attributes:
        reported: Incarnations that no longer receive data from the old primary, with their replication state.
        pending: Incarnations that have not yet confirmed the fence and reported their final offset.
        eligible: The subset of `reported` that can be promoted at once without losing more than the mode
            allows.
        barred: Replicas that `cluster-replica-no-failover` excludes from automatic promotion.
        damaged: Nodes that cannot load their files, and will therefore not report a position.
    """

    reported: Mapping[Incarnation, ReplicationState]
    pending: tuple[IncarnationReport, ...]
    eligible: frozenset[Incarnation]
    barred: frozenset[Incarnation] = frozenset()
    damaged: frozenset[NodeId] = frozenset()

    def best(self, shard: ShardRecord) -> Incarnation:
        """Return the incarnation to promote: the most advanced one in the first non-empty group.

        The groups are eligible candidates that accept writes, all eligible candidates, and all candidates. At
        least one candidate must not be barred.
        """
        eligible = self.eligible - self.barred
        writable = [incarnation for incarnation in eligible if not self.reported[incarnation].write_error]
        pool = writable or eligible or self.reported.keys() - self.barred
        survivors = [
            self.reported[each]
            for each in pool
            if each in shard.in_sync_set or each.node_id == shard.primary_id
        ]
        pool = [
            each for each in pool if not any(_precedes(self.reported[each], other) for other in survivors)
        ]
        # On a tie, prefer the previous primary's node, then a node whose data is exact, one that has loaded
        # its data, one with a complete AOF, complete search indexes, newer settings, and then a fast disk.
        candidates = sorted(
            pool,
            key=lambda each: (
                each.node_id != shard.primary_id,
                self.reported[each].needs_full_sync,
                self.reported[each].is_syncing,
                self.reported[each].is_aof_incomplete,
                self.reported[each].backfill is not None,
                -(self.reported[each].settings_version or 0),
                self.reported[each].delays.is_disk_slow,
                each,
            ),
        )
        best = candidates[0]
        for incarnation in candidates[1:]:
            if is_ahead(self.reported[incarnation], self.reported[best]):
                best = incarnation
        return best

    def initial_in_sync_set(self, best: Incarnation, rules: FailoverRules) -> tuple[Incarnation, ...]:
        """Return the initial in-sync set for the case that `best` is promoted."""
        best_state = self.reported[best]
        # Except in eventual mode, a replica that lacks answered writes must catch up before it joins the set.
        return tuple(
            incarnation
            for incarnation, data in self.reported.items()
            if incarnation != best
            and data.replication_id == best_state.replication_id
            and (
                data.offset == best_state.offset
                or (not rules.confirming_count and incarnation in self.eligible)
            )
        )


def collect_candidates(
    shard: ShardRecord, members: Sequence[MemberRecord], incarnations: IncarnationTable, rules: FailoverRules
) -> Candidates:
    """Classify the current incarnations of `members` by the replication state that they have reported."""
    reported: dict[Incarnation, ReplicationState] = {}
    pending, damaged = [], set()
    for member in members:
        report = incarnations.get(member.node_id)
        if report is None or not report.is_connected:
            continue
        data, was_in_sync = report.data, report.incarnation in shard.in_sync_set
        # An incarnation that started after the primary failed never replicated from it and needs no fencing.
        needs_fencing = was_in_sync or (
            data is not None and data.upstream_run_id == shard.primary_run_id is not None
        )
        if report.has_damaged_files:
            damaged.add(member.node_id)
        elif needs_fencing and (data is None or data.fence_version != shard.entry_version):
            pending.append(report)
        elif data is not None:
            reported[report.incarnation] = data
    if rules.accepts_loss:
        eligible = frozenset(reported)
    elif rules.is_replicated:
        # The members on the primary's host confirm no write, so they are not part of the quorum.
        confirming = attrs.evolve(shard, in_sync_set=remote_replicas(shard, shard.in_sync_set, members))
        eligible = incarnations_with_acked_writes(confirming, reported, incarnations, rules)
    elif rules.ack_replicas:
        eligible = incarnations_with_acked_writes(shard, reported, incarnations, rules)
    else:
        is_host_down = any(
            member.node_id == shard.primary_id and incarnations.is_host_down(member.host_id)
            for member in members
        )
        eligible = frozenset(
            incarnation
            for incarnation, data in reported.items()
            if _was_up_to_date(incarnation, data, shard, incarnations, rules, is_host_down)
        )
        # Deletions wait for one of these members. Once several hosts are lost, waiting recovers nothing.
        hosts = {member.node_id: member.host_id for member in members}
        if remote := tuple(
            each
            for each in remote_replicas(shard, shard.in_sync_set, members)
            if not (is_host_down and incarnations.is_host_down(hosts[each.node_id]))
        ):
            eligible &= incarnations_with_acked_writes(
                attrs.evolve(shard, in_sync_set=remote),
                reported,
                incarnations,
                attrs.evolve(rules, ack_replicas=1),
            )
    end = None if shard.primary is None else incarnations.final_position_of(shard.primary)
    if end is not None and not rules.accepts_loss:
        # The primary's files have the data that such a replica may lack, or would lose in a crash.
        eligible -= {
            each
            for each, data in reported.items()
            if (data.needs_full_sync or data.is_aof_incomplete)
            and (end.is_persisted or data.logs_before_reply)
            and each.node_id != shard.primary_id
        }
    barred = frozenset(
        incarnation
        for incarnation, data in reported.items()
        if data.no_failover and incarnation.node_id != shard.primary_id
    )
    return Candidates(
        reported=reported,
        pending=tuple(pending),
        eligible=eligible,
        barred=frozenset() if rules.accepts_loss else barred,
        damaged=frozenset(damaged),
    )


def incarnations_with_acked_writes(
    shard: ShardRecord,
    reported: Mapping[Incarnation, ReplicationState],
    incarnations: IncarnationTable,
    rules: FailoverRules,
) -> frozenset[Incarnation]:
    """Return the incarnations that have every acknowledged write if fenced at their reported offsets."""
    end = None if shard.primary is None else incarnations.final_position_of(shard.primary)
    same_stream: dict[Incarnation, ReplicationState] = {}
    if end is not None and end.replication_id:
        same_stream = {
            incarnation: data
            for incarnation, data in reported.items()
            if data.replication_id == end.replication_id
        }
    eligible = {
        incarnation
        for incarnation, data in same_stream.items()
        if end is not None and data.offset >= end.offset
    }
    in_sync = {
        incarnation: reported[incarnation] for incarnation in shard.in_sync_set if incarnation in reported
    }
    if rules.fsync_always:
        # A primary replies only after its fsync, but a replica acknowledges a write before its own. The files
        # of a restarted replica may therefore lack acknowledged writes. So may those of the old primary,
        # unless they have reached the version that promoted it.
        eligible |= {
            incarnation
            for incarnation, data in same_stream.items()
            if incarnation.node_id == shard.primary_id and data.data_version >= shard.config_epoch
        }
    if in_sync and len(in_sync) >= required_report_count(shard, rules):
        # Quorum intersection: each acknowledged write is on at least this many of the replicas that reported.
        holders = min(rules.ack_replicas - len(shard.in_sync_set) + len(in_sync), len(in_sync))
        offsets = sorted((data.offset for data in in_sync.values()), reverse=True)
        eligible |= {
            incarnation for incarnation, data in in_sync.items() if data.offset >= offsets[holders - 1]
        }
    # A node that is further along the same replication stream has all these writes too, and possibly
    # unacknowledged ones.
    min_offsets: dict[str, int] = {}
    for data in (reported[incarnation] for incarnation in eligible):
        min_offsets[data.replication_id] = min(data.offset, min_offsets.get(data.replication_id, data.offset))
    return frozenset(eligible) | {
        incarnation
        for incarnation, data in reported.items()
        if data.replication_id and data.offset >= min_offsets.get(data.replication_id, data.offset + 1)
    }


def is_ahead(data: ReplicationState, other: ReplicationState) -> bool:
    """Whether promoting the node with `data` loses fewer writes than promoting the node with `other`."""
    if data.replication_id == other.replication_id or (data.data_version and other.data_version):
        return data.position.is_ahead_of(other.position)
    # Fallback when a position is unknown: one node has no files, or an earlier release wrote its files
    # without a position.
    if not data.keys_count or not other.keys_count:
        return (data.keys_count, data.data_version) > (other.keys_count, other.data_version)
    newer_by_ms = (data.written_unix_ms or 0) - (other.written_unix_ms or 0)
    if abs(newer_by_ms) <= FILE_TIME_TOLERANCE_MS:
        # Offsets continue across promotions.
        return data.offset > other.offset > 0
    return newer_by_ms > 0


def _precedes(data: ReplicationState, survivor: ReplicationState) -> bool:
    """Whether `data` is older than that of a running in-sync replica or of the restarted primary, although a
    data version is unknown.

    The survivor has the shard's current history, and offsets continue across promotions. Data at a lower
    offset therefore cannot continue that history, however recently its files were written. An offset of 0
    proves nothing, because it also stands for files without a position.
    """
    return not (data.data_version and survivor.data_version) and 0 < data.offset < survivor.offset


def required_report_count(shard: ShardRecord, rules: FailoverRules) -> int:
    """Return how many in-sync replicas must report so that at least one of them has every acknowledged
    write.
    """
    return len(shard.in_sync_set) - rules.ack_replicas + 1


def _was_up_to_date(
    incarnation: Incarnation,
    data: ReplicationState,
    shard: ShardRecord,
    incarnations: IncarnationTable,
    rules: FailoverRules,
    is_primary_host_down: bool,
) -> bool:
    """Whether a replica is known to have been up to date when the last primary failed."""
    if shard.primary is None:
        return False
    end = incarnations.final_position_of(shard.primary)
    if end is None or not end.replication_id:
        # The primary's final offset was lost with its host or bus, and its last report may be old. While its
        # host is up, its files settle the question.
        return (
            is_primary_host_down
            and incarnation in shard.in_sync_set
            and not rules.fsync_always
            and incarnations.was_up_to_date_at_last_report(incarnation, shard.primary)
        )
    # The restarted primary needs all writes, because a replica that has not reported yet may have them.
    needs_all = rules.fsync_always or end.is_persisted or incarnation.node_id == shard.primary_id
    needed = end.offset if needs_all else end.up_to_date_offset
    return data.replication_id == end.replication_id and data.offset >= needed
