"""Ranks the nodes of a shard by replication position to choose a new primary.

In eventual mode, a replica is eligible for promotion if it has everything that the primary had one second
before it failed. In acknowledged mode it needs every acknowledged write, and under `appendfsync always` it
needs the primary's complete stream.
"""

from collections.abc import Iterable, Mapping

import attrs

from pycluster.cluster.care.run_table import RunTable
from pycluster.cluster.charter.charter import MemberRecord, Run, ShardRecord
from pycluster.cluster.messages.runs import RunData, RunReport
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

    shown: Mapping[Run, RunData]
    unasked: tuple[RunReport, ...]
    whole: frozenset[Run]
    barred: frozenset[Run] = frozenset()

    def best(self, shard: ShardRecord) -> Run:
        """Return the incarnation to promote: the most advanced one in the first non-empty group.

        The groups are eligible candidates that accept writes, all eligible candidates, and all candidates. At
        least one candidate must not be barred.
        """
        whole = self.whole - self.barred
        able = [run for run in whole if not self.shown[run].refuses]
        # On a tie, prefer the previous primary's node.
        those = able or whole or self.shown.keys() - self.barred
        candidates = sorted(those, key=lambda run: (run.node_id != shard.primary_id, run))
        best = candidates[0]
        for run in candidates[1:]:
            if has_more(self.shown[run], self.shown[best]):
                best = run
        return best

    def beside(self, best: Run, rules: Rules) -> tuple[Run, ...]:
        """Return the initial in-sync set for the case that `best` is promoted."""
        most = self.shown[best]
        # In acknowledged mode, a replica that lacks acknowledged writes must catch up before it joins the
        # set.
        return tuple(
            run
            for run, data in self.shown.items()
            if run != best
            and data.history == most.history
            and (data.offset == most.offset or (not rules.ack_replicas and run in self.whole))
        )


def look_at(shard: ShardRecord, members: Iterable[MemberRecord], runs: RunTable, rules: Rules) -> Candidates:
    """Classify the current incarnations of `members` by the replication state that they have reported."""
    shown: dict[Run, RunData] = {}
    unasked = []
    for member in members:
        report = runs.get(member.node_id)
        if report is None or not report.is_connected:
            continue
        data, was_copy = report.data, report.run in shard.sync_set
        # An incarnation that started after the primary failed never replicated from it and needs no fencing.
        may_take = was_copy or (data is not None and data.follows == shard.primary_run_id is not None)
        if may_take and (data is None or data.seal != shard.entry_version):
            unasked.append(report)
        elif data is not None:
            shown[report.run] = data
    if rules.accepts_loss:
        whole = frozenset(shown)
    elif rules.ack_replicas:
        whole = _confirmed(shard, shown, runs, rules)
    else:
        whole = frozenset(run for run, data in shown.items() if _counted(run, data, shard, runs, rules))
    barred = frozenset(
        run for run, data in shown.items() if data.no_failover and run.node_id != shard.primary_id
    )
    return Candidates(
        shown=shown,
        unasked=tuple(unasked),
        whole=whole,
        barred=frozenset() if rules.accepts_loss else barred,
    )


def with_acknowledged_writes(
    shard: ShardRecord, replicas: Mapping[Run, RunData], runs: RunTable, rules: Rules
) -> frozenset[Run]:
    """Return the `replicas` that would have every acknowledged write if fenced at their reported offsets."""
    return _confirmed(shard, replicas, runs, rules)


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
    return len(shard.sync_set) - rules.ack_replicas + 1


def _counted(run: Run, data: RunData, shard: ShardRecord, runs: RunTable, rules: Rules) -> bool:
    """Whether a replica was up to date when the last primary failed."""
    if shard.leader is None:
        return False
    end = runs.end_of(shard.leader)
    if end is None or not end.history:
        # The primary's final offset was lost with its host or bus, so use its last report.
        return run in shard.sync_set and not rules.files_first and runs.counted_last(run, shard.leader)
    needed = end.offset if rules.files_first or end.is_kept else end.counted_offset
    return data.history == end.history and data.offset >= needed


def _confirmed(
    shard: ShardRecord, shown: Mapping[Run, RunData], runs: RunTable, rules: Rules
) -> frozenset[Run]:
    """Return the incarnations that are guaranteed to have every acknowledged write."""
    end = None if shard.leader is None else runs.end_of(shard.leader)
    back: dict[Run, RunData] = {}
    if end is not None and end.history:
        back = {run: data for run, data in shown.items() if data.history == end.history}
    whole = {run for run, data in back.items() if end is not None and data.offset >= end.offset}
    copies = {run: shown[run] for run in shard.sync_set if run in shown}
    if rules.files_first:
        # Every write is fsynced before its reply, so a restarted node has lost nothing, and the old primary's
        # files hold every write.
        nodes = {run.node_id for run in shard.sync_set}
        copies |= {run: data for run, data in back.items() if run.node_id in nodes}
        whole |= {run for run in back if run.node_id == shard.primary_id}
    if copies and len(copies) >= copies_needed(shard, rules):
        # Quorum intersection: each acknowledged write is on at least this many of the replicas that reported.
        holders = min(rules.ack_replicas - len(shard.sync_set) + len(copies), len(copies))
        offsets = sorted((data.offset for data in copies.values()), reverse=True)
        whole |= {run for run, data in copies.items() if data.offset >= offsets[holders - 1]}
    # A node that is further along the same replication stream has all these writes too, and possibly
    # unacknowledged ones.
    least: dict[str, int] = {}
    for data in (shown[run] for run in whole):
        least[data.history] = min(data.offset, least.get(data.history, data.offset))
    return frozenset(whole) | {
        run
        for run, data in shown.items()
        if data.history and data.offset >= least.get(data.history, data.offset + 1)
    }
