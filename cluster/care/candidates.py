"""Compares what the nodes of a shard have when its owner has ended, by places.

A copy counted if it had what the owner had a second before its end. In acknowledged mode, and where files
hold more than copies can, a successor needs all of the data.
"""

from collections.abc import Iterable, Mapping

import attrs

from pycluster.cluster.care.run_table import RunTable
from pycluster.cluster.charter.charter import MemberRecord, Run, ShardRecord
from pycluster.cluster.messages.runs import RunData, RunReport
from pycluster.cluster.rules import Rules

FILE_SLACK_MS = 2_000
"""Files of processes that ended together are written within this time of each other."""


@attrs.frozen(kw_only=True)
class Candidates:
    """What the nodes of a shard without an owner have shown so far.

    Attributes:
        shown: Runs that take nothing more from anybody, and what they have.
        unasked: Runs that have yet to show it.
        whole: Those of the first that have enough to lead at once: nobody has more than the shard may lose.
        barred: Replicas that don't lead by themselves, as `cluster-replica-no-failover` says.
    """

    shown: Mapping[Run, RunData]
    unasked: tuple[RunReport, ...]
    whole: frozenset[Run]
    barred: frozenset[Run] = frozenset()

    def best(self, shard: ShardRecord) -> Run:
        """The run to lead next: a whole copy that accepts writes if there is one, otherwise the copy with the
        most.

        There must be at least one that isn't barred.
        """
        whole = self.whole - self.barred
        able = [run for run in whole if not self.shown[run].refuses]
        # The previous owner is treated like any other node with as much data.
        those = able or whole or self.shown.keys() - self.barred
        candidates = sorted(those, key=lambda run: (run.node_id != shard.owner, run))
        best = candidates[0]
        for run in candidates[1:]:
            if has_more(self.shown[run], self.shown[best]):
                best = run
        return best

    def beside(self, best: Run, rules: Rules) -> tuple[Run, ...]:
        """The runs whose copies count from the beginning if ``best`` leads."""
        most = self.shown[best]
        # In acknowledged mode, a copy that lacks confirmed writes must not count until it has them.
        return tuple(
            run
            for run, data in self.shown.items()
            if run != best
            and data.history == most.history
            and (data.offset == most.offset or (not rules.copies and run in self.whole))
        )


def look_at(shard: ShardRecord, members: Iterable[MemberRecord], runs: RunTable, rules: Rules) -> Candidates:
    """Sort the runs of these nodes by what they have shown."""
    shown: dict[Run, RunData] = {}
    unasked = []
    for member in members:
        report = runs.get(member.node_id)
        if report is None or not report.is_connected:
            continue
        data, was_copy = report.data, report.run in shard.sync_set
        # A run that started after the owner's end has received nothing from it, so there is nothing to stop.
        may_take = was_copy or (data is not None and data.follows == shard.owner_run is not None)
        if may_take and (data is None or data.seal != shard.entry_version):
            unasked.append(report)
        elif data is not None:
            shown[report.run] = data
    if rules.accepts_loss:
        whole = frozenset(shown)
    elif rules.copies:
        whole = _confirmed(shard, shown, runs, rules)
    else:
        whole = frozenset(run for run, data in shown.items() if _counted(run, data, shard, runs, rules))
    barred = frozenset(run for run, data in shown.items() if data.no_failover and run.node_id != shard.owner)
    return Candidates(
        shown=shown,
        unasked=tuple(unasked),
        whole=whole,
        barred=frozenset() if rules.accepts_loss else barred,
    )


def with_acknowledged_writes(
    shard: ShardRecord, replicas: Mapping[Run, RunData], runs: RunTable, rules: Rules
) -> frozenset[Run]:
    """The `replicas` that would have every acknowledged write if they were sealed at their reported
    offsets."""
    return _confirmed(shard, replicas, runs, rules)


def has_more(data: RunData, than: RunData) -> bool:
    """Whether a shard loses less if it continues from this copy than from the other."""
    if data.history == than.history or (data.data_version and than.data_version):
        return data.place.has_more_than(than.place)
    # Last resort: one of them has no files, or those of an earlier release, which don't say how far they are.
    if not data.keys_count or not than.keys_count:
        return (data.keys_count, data.data_version) > (than.keys_count, than.data_version)
    return (data.written_unix_ms or 0) > (than.written_unix_ms or 0) + FILE_SLACK_MS


def copies_needed(shard: ShardRecord, rules: Rules) -> int:
    """How many copies have to be heard in acknowledged mode so that one of them has every confirmed write."""
    return len(shard.sync_set) - rules.copies + 1


def _counted(run: Run, data: RunData, shard: ShardRecord, runs: RunTable, rules: Rules) -> bool:
    """Whether a copy counted when the last owner ended."""
    if shard.leader is None:
        return False
    end = runs.end_of(shard.leader)
    if end is None or not end.history:
        # The owner has gone with its host or bus, so its last report decides.
        return run in shard.sync_set and not rules.files_first and runs.counted_last(run, shard.leader)
    needed = end.offset if rules.files_first or end.is_kept else end.counted_offset
    return data.history == end.history and data.offset >= needed


def _confirmed(
    shard: ShardRecord, shown: Mapping[Run, RunData], runs: RunTable, rules: Rules
) -> frozenset[Run]:
    """The runs that certainly have every confirmed write."""
    end = None if shard.leader is None else runs.end_of(shard.leader)
    back: dict[Run, RunData] = {}
    if end is not None and end.history:
        back = {run: data for run, data in shown.items() if data.history == end.history}
    whole = {run for run, data in back.items() if end is not None and data.offset >= end.offset}
    copies = {run: shown[run] for run in shard.sync_set if run in shown}
    if rules.files_first:
        # Each write is synced before its reply, so files have as much as memory had, and the owner's have
        # all.
        nodes = {run.node_id for run in shard.sync_set}
        copies |= {run: data for run, data in back.items() if run.node_id in nodes}
        whole |= {run for run in back if run.node_id == shard.owner}
    if copies and len(copies) >= copies_needed(shard, rules):
        # At least so many of the runs that answered have each confirmed write.
        holders = min(rules.copies - len(shard.sync_set) + len(copies), len(copies))
        offsets = sorted((data.offset for data in copies.values()), reverse=True)
        whole |= {run for run, data in copies.items() if data.offset >= offsets[holders - 1]}
    # Who is further in the same history has all that these have, and maybe writes that nobody has confirmed.
    least: dict[str, int] = {}
    for data in (shown[run] for run in whole):
        least[data.history] = min(data.offset, least.get(data.history, data.offset))
    return frozenset(whole) | {
        run
        for run, data in shown.items()
        if data.history and data.offset >= least.get(data.history, data.offset + 1)
    }
