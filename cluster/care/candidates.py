"""Ranks the nodes of a shard by replication position to choose a new primary.

In eventual mode, a replica is eligible for promotion if it has everything that the primary had one second
before it failed. In acknowledged mode it needs every acknowledged write, and under `appendfsync always` it
needs the primary's complete stream.
"""

from collections.abc import Iterable, Mapping

import attrs

from pycluster.cluster.care.run_table import IncarnationTable
from pycluster.cluster.charter.charter import Incarnation, MemberRecord, ShardRecord
from pycluster.cluster.messages.runs import IncarnationReport, RunData
from pycluster.cluster.rules import Rules

FILE_SLACK_MS = 2_000
"""Files whose write times differ by no more than this are treated as equally recent, because processes that
stop together write their files at about the same time.
"""


@attrs.frozen(kw_only=True)
class Candidates:
    """The positions that the nodes of a shard without a primary have reported so far.

    Attributes:
        shown: Incarnations that no longer receive data from the old primary, with their replication state.
        unasked: Incarnations that have not yet confirmed the fence and reported their final offset.
        whole: The subset of `shown` that can be promoted at once without losing more than the mode allows.
        barred: Replicas that `cluster-replica-no-failover` excludes from automatic promotion.
    """

    shown: Mapping[Incarnation, RunData]
    unasked: tuple[IncarnationReport, ...]
    whole: frozenset[Incarnation]
    barred: frozenset[Incarnation] = frozenset()

    def best(self, shard: ShardRecord) -> Incarnation:
        """Return the incarnation to promote: the most advanced one in the first non-empty group.

        The groups are eligible candidates that accept writes, all eligible candidates, and all candidates. At
        least one candidate must not be barred.
        """
        whole = self.whole - self.barred
        able = [incarnation for incarnation in whole if not self.shown[incarnation].refuses]
        # On a tie, prefer the previous primary's node.
        those = able or whole or self.shown.keys() - self.barred
        candidates = sorted(
            those, key=lambda incarnation: (incarnation.node_id != shard.primary_id, incarnation)
        )
        best = candidates[0]
        for incarnation in candidates[1:]:
            if has_more(self.shown[incarnation], self.shown[best]):
                best = incarnation
        return best

    def beside(self, best: Incarnation, rules: Rules) -> tuple[Incarnation, ...]:
        """Return the initial in-sync set for the case that `best` is promoted."""
        most = self.shown[best]
        # In acknowledged mode, a replica that lacks acknowledged writes must catch up before it joins the
        # set.
        return tuple(
            incarnation
            for incarnation, data in self.shown.items()
            if incarnation != best
            and data.history == most.history
            and (data.offset == most.offset or (not rules.ack_replicas and incarnation in self.whole))
        )


def look_at(
    shard: ShardRecord, members: Iterable[MemberRecord], incarnations: IncarnationTable, rules: Rules
) -> Candidates:
    """Classify the current incarnations of `members` by the replication state that they have reported."""
    shown: dict[Incarnation, RunData] = {}
    unasked = []
    for member in members:
        report = incarnations.get(member.node_id)
        if report is None or not report.is_connected:
            continue
        data, was_copy = report.data, report.incarnation in shard.in_sync_set
        # An incarnation that started after the primary failed never replicated from it and needs no fencing.
        may_take = was_copy or (data is not None and data.follows == shard.primary_run_id is not None)
        if may_take and (data is None or data.seal != shard.entry_version):
            unasked.append(report)
        elif data is not None:
            shown[report.incarnation] = data
    if rules.accepts_loss:
        whole = frozenset(shown)
    elif rules.ack_replicas:
        whole = _confirmed(shard, shown, incarnations, rules)
    else:
        whole = frozenset(
            incarnation
            for incarnation, data in shown.items()
            if _counted(incarnation, data, shard, incarnations, rules)
        )
    barred = frozenset(
        incarnation
        for incarnation, data in shown.items()
        if data.no_failover and incarnation.node_id != shard.primary_id
    )
    return Candidates(
        shown=shown,
        unasked=tuple(unasked),
        whole=whole,
        barred=frozenset() if rules.accepts_loss else barred,
    )


def with_acknowledged_writes(
    shard: ShardRecord, replicas: Mapping[Incarnation, RunData], incarnations: IncarnationTable, rules: Rules
) -> frozenset[Incarnation]:
    """Return the `replicas` that would have every acknowledged write if fenced at their reported offsets."""
    return _confirmed(shard, replicas, incarnations, rules)


def has_more(data: RunData, than: RunData) -> bool:
    """Whether promoting the node with `data` loses fewer writes than promoting the node with `than`."""
    if data.history == than.history or (data.data_version and than.data_version):
        return data.position.has_more_than(than.position)
    # Fallback when a position is unknown: one node has no files, or an earlier release wrote its files
    # without a position.
    if not data.keys_count or not than.keys_count:
        return (data.keys_count, data.data_version) > (than.keys_count, than.data_version)
    return (data.written_unix_ms or 0) > (than.written_unix_ms or 0) + FILE_SLACK_MS


def copies_needed(shard: ShardRecord, rules: Rules) -> int:
    """Return how many in-sync replicas must report so that at least one has every acknowledged write."""
    return len(shard.in_sync_set) - rules.ack_replicas + 1


def _counted(
    incarnation: Incarnation, data: RunData, shard: ShardRecord, incarnations: IncarnationTable, rules: Rules
) -> bool:
    """Whether a replica was up to date when the last primary failed."""
    if shard.leader is None:
        return False
    end = incarnations.end_of(shard.leader)
    if end is None or not end.history:
        # The primary's final offset was lost with its host or bus, so use its last report.
        return (
            incarnation in shard.in_sync_set
            and not rules.files_first
            and incarnations.counted_last(incarnation, shard.leader)
        )
    needed = end.offset if rules.files_first or end.is_kept else end.counted_offset
    return data.history == end.history and data.offset >= needed


def _confirmed(
    shard: ShardRecord, shown: Mapping[Incarnation, RunData], incarnations: IncarnationTable, rules: Rules
) -> frozenset[Incarnation]:
    """Return the incarnations that are guaranteed to have every acknowledged write."""
    end = None if shard.leader is None else incarnations.end_of(shard.leader)
    back: dict[Incarnation, RunData] = {}
    if end is not None and end.history:
        back = {incarnation: data for incarnation, data in shown.items() if data.history == end.history}
    whole = {
        incarnation for incarnation, data in back.items() if end is not None and data.offset >= end.offset
    }
    copies = {incarnation: shown[incarnation] for incarnation in shard.in_sync_set if incarnation in shown}
    if rules.files_first:
        # Every write is fsynced before its reply, so a restarted node has lost nothing, and the old primary's
        # files hold every write.
        nodes = {incarnation.node_id for incarnation in shard.in_sync_set}
        copies |= {incarnation: data for incarnation, data in back.items() if incarnation.node_id in nodes}
        whole |= {incarnation for incarnation in back if incarnation.node_id == shard.primary_id}
    if copies and len(copies) >= copies_needed(shard, rules):
        # Quorum intersection: each acknowledged write is on at least this many of the replicas that reported.
        holders = min(rules.ack_replicas - len(shard.in_sync_set) + len(copies), len(copies))
        offsets = sorted((data.offset for data in copies.values()), reverse=True)
        whole |= {incarnation for incarnation, data in copies.items() if data.offset >= offsets[holders - 1]}
    # A node that is further along the same replication stream has all these writes too, and possibly
    # unacknowledged ones.
    least: dict[str, int] = {}
    for data in (shown[incarnation] for incarnation in whole):
        least[data.history] = min(data.offset, least.get(data.history, data.offset))
    return frozenset(whole) | {
        incarnation
        for incarnation, data in shown.items()
        if data.history and data.offset >= least.get(data.history, data.offset + 1)
    }
