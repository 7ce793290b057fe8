"""Decides who owns a shard after its owner's end: a copy that counted then, or the node with the most data.

From the moment a copy shows its offset, it takes nothing more from the old owner. If one of the copies
counted when the owner ended, it leads at once. If none did, the owner's next run and its files are waited
for, and compared with the others.
"""

from collections.abc import Container, Iterable, Iterator, Mapping, Sequence

import attrs

from pycluster.cluster.care.candidates import Candidates, has_more, look_at
from pycluster.cluster.care.last_copies import COPY_TIMEOUTS
from pycluster.cluster.care.run_table import RunTable
from pycluster.cluster.charter.changes import EnterOwner
from pycluster.cluster.charter.charter import MemberRecord, Run, ShardRecord, names_of
from pycluster.cluster.messages.runs import Errand
from pycluster.cluster.rules import Rules
from pycluster.cluster.view import NodeId

GATHER_MS = 50
"""How long to wait for copies that have not shown their offset yet, when another one can lead."""

SERVED_SHORTLY_MS = 3_000
DELAY_FIRST_MS = 1_000
DELAY_MAX_MS = 30_000
"""The longest delay before a successor leads. An owner that dies within three seconds is replaced after a
second, the next after two, and so on: a command that kills its server must not reach every copy in a
moment."""


@attrs.frozen(kw_only=True)
class Decision:
    """What has to be done now, and when to check again at the latest.

    ``waits_for`` says why nothing more is done; ``offsets`` are the copies' offsets that the choice of the
    next owner is based on.
    """

    change: EnterOwner | None = None
    errands: tuple[Errand, ...] = ()
    wake_ms: int | None = None
    waits_for: str = ""
    offsets: Mapping[NodeId, int] = attrs.field(factory=dict)


@attrs.frozen
class _Awaited:
    """A node that may have more data than any that has answered; it is given up at ``until_ms``."""

    node_id: NodeId
    until_ms: int | None = None


class Succession:
    """Finds the next owner of one shard whenever the current one ends."""

    def __init__(self) -> None:
        self._leader: Run | None = None
        self._leads_since_ms = 0
        self._is_vacant = False
        self._vacant_since_ms = 0
        self._asked_ms: int | None = None
        self._looked_ms: int | None = None
        """When the copies were first asked what they have. After owners that died soon, that is after a
        delay."""
        self._begun_ms: dict[Run, int] = {}
        """When each run that may have data was first known."""
        self._hung: frozenset[Run] = frozenset()
        """Living runs of the sync set that were silent since the owner's end, and have not answered yet."""
        self._short_lives = 0

    def handle_owner_alive(self, shard: ShardRecord, *, now_ms: int) -> None:
        """The shard has an owner that may write."""
        if shard.leader != self._leader:
            # An owner from before this coordinator's term, or after a hand-over, did not follow a death.
            began_ms = now_ms if self._is_vacant else now_ms - SERVED_SHORTLY_MS
            self._leader, self._leads_since_ms = shard.leader, began_ms
        elif now_ms - self._leads_since_ms >= SERVED_SHORTLY_MS:
            self._short_lives = 0
        self._is_vacant, self._asked_ms, self._looked_ms = False, None, None
        self._begun_ms.clear()
        self._hung = frozenset()

    def decide(
        self,
        shard: ShardRecord,
        members: Sequence[MemberRecord],
        runs: RunTable,
        rules: Rules,
        *,
        now_ms: int,
    ) -> Decision:
        """Take the next step towards a new owner; the current one can accept nothing more."""
        if not self._is_vacant:
            self._is_vacant, self._vacant_since_ms = True, now_ms
            if self._leader is not None and now_ms - self._leads_since_ms < SERVED_SHORTLY_MS:
                self._short_lives += 1
        not_before_ms = self._vacant_since_ms + _delay_ms(self._short_lives)
        if now_ms < not_before_ms and _are_others_there(shard, members, runs):
            return Decision(
                wake_ms=not_before_ms,
                waits_for="a moment, as its last owner died soon after it began to serve",
            )
        if self._looked_ms is None:
            self._looked_ms = now_ms
        if shard.is_new:
            # The shard has had no data yet, so no node can have more.
            members = [member for member in members if member.node_id == shard.owner]
        candidates = look_at(shard, members, runs, rules)
        errands = tuple(Errand(run=report.run, seal=shard.entry_version) for report in candidates.unasked)
        if errands and self._asked_ms is None:
            self._asked_ms = now_ms
        if candidates.whole - candidates.barred:
            gather_ms = now_ms if self._asked_ms is None else self._asked_ms + GATHER_MS
            if now_ms < gather_ms and any(report.run in shard.sync_set for report in candidates.unasked):
                return Decision(errands=errands, wake_ms=gather_ms)
            return _enter(shard, candidates, rules)
        hung_before, self._hung = self._hung, _hung_copies(shard, candidates, runs, self._hung)
        if hung_before - self._hung - candidates.shown.keys():
            # One has been given up. Its next run gets the time to begin that the owner's had.
            self._looked_ms = now_ms
        awaited = [
            each
            for each in self._awaited(shard, members, candidates, runs, rules, now_ms, self._looked_ms)
            if each.until_ms is None or now_ms < each.until_ms
        ]
        # A node whose copy did not count leads only if it has more than one that did, or than the owner's
        # files.
        if not awaited and _is_somebody_named(shard, candidates):
            if not (barred := _barred_with_more(shard, candidates, rules)):
                return _enter(shard, candidates, rules)
            return Decision(errands=errands, waits_for=_what_else_for(shard, members, barred))
        return Decision(
            errands=errands,
            wake_ms=min((each.until_ms for each in awaited if each.until_ms is not None), default=None),
            waits_for=_what_for(shard, members, candidates, {each.node_id for each in awaited}),
        )

    def _awaited(
        self,
        shard: ShardRecord,
        members: Sequence[MemberRecord],
        candidates: Candidates,
        runs: RunTable,
        rules: Rules,
        now_ms: int,
        looked_ms: int,
    ) -> Iterator[_Awaited]:
        """The nodes that may have more data than those that have answered."""
        end_ms = looked_ms + rules.node_timeout_ms
        named = _named(shard)
        end = None if shard.leader is None else runs.end_of(shard.leader)
        # What was confirmed is on the disks of the runs that had it, or the owner has saved all it had in a
        # file.
        is_synced = end is not None and rules.copies > 0 and rules.files_first
        for member in members:
            node_id, report = member.node_id, runs.get(member.node_id)
            if report is not None and report.run in candidates.shown:
                continue
            if rules.copies and _may_live_with_more(member, named, candidates, runs):
                yield _Awaited(node_id)
            elif report is not None:
                began_ms = self._begun_ms.setdefault(report.run, now_ms)
                is_loading = report.is_connected and report not in candidates.unasked
                if report.run in self._hung:
                    # Its host ends it before that, unless all it lacks is a connection with its bus.
                    yield _Awaited(node_id, began_ms + (COPY_TIMEOUTS + 2) * rules.node_timeout_ms)
                elif began_ms <= end_ms:
                    yield _Awaited(node_id, None if is_loading else began_ms + rules.node_timeout_ms)
            elif node_id in named and (
                is_synced or (end is not None and end.is_kept and node_id == end.run.node_id)
            ):
                yield _Awaited(node_id)
            elif node_id in named or not runs.is_gone(member.host_id):
                yield _Awaited(node_id, end_ms)


def _are_others_there(shard: ShardRecord, members: Sequence[MemberRecord], runs: RunTable) -> bool:
    """Whether another node has a copy, good or not, that a deadly command could reach."""
    reports = (runs.get(member.node_id) for member in members if member.node_id != shard.owner)
    return any(report is not None and report.is_connected for report in reports)


def _hung_copies(
    shard: ShardRecord, candidates: Candidates, runs: RunTable, known: Container[Run]
) -> frozenset[Run]:
    """The runs of the sync set that are silent. One that is ``known`` to have been stays so until it has
    answered: its sign of life may come first."""
    reports = (runs.get(run.node_id) for run in shard.sync_set if run not in candidates.shown)
    return frozenset(
        each.run
        for each in reports
        if each is not None and each.run in shard.sync_set and (each.is_silent or each.run in known)
    )


def _named(shard: ShardRecord) -> dict[NodeId, Run]:
    """The owner and the runs of the sync set, by node."""
    return {run.node_id: run for run in (shard.leader, *shard.sync_set) if run is not None}


def _is_somebody_named(shard: ShardRecord, candidates: Candidates) -> bool:
    """Whether one of the nodes that answered belonged to the shard; if none is known to have, all may
    count."""
    named = _named(shard)
    return any(shard.leader is None or run.node_id in named for run in candidates.shown)


def _barred_with_more(shard: ShardRecord, candidates: Candidates, rules: Rules) -> frozenset[Run]:
    """Replicas that may not lead and have more than the others, which therefore wait. In eventual mode, only
    the owner's files can replace them."""
    if not candidates.shown.keys() - candidates.barred:
        return candidates.barred
    best = candidates.shown[candidates.best(shard)]
    return frozenset(
        run for run in candidates.barred if rules.copies and has_more(candidates.shown[run], best)
    )


def _may_live_with_more(
    member: MemberRecord, named: Mapping[NodeId, Run], candidates: Candidates, runs: RunTable
) -> bool:
    """Whether a process may be alive that has confirmed writes which no other node has."""
    if (run := named.get(member.node_id)) is not None:
        return runs.may_live(run, member.host_id)
    # If all copies are gone, one that had to leave the set may have on disk what they had in memory.
    is_copy_there = any(named.get(run.node_id) == run for run in candidates.shown)
    return not is_copy_there and not runs.is_heard(member.host_id)


def _what_for(
    shard: ShardRecord, members: Sequence[MemberRecord], candidates: Candidates, awaited: Container[NodeId]
) -> str:
    """What a shard waits for, as text for people."""
    names = names_of(members)
    unasked = [report.run.node_id for report in candidates.unasked if report.run.node_id in awaited]
    if unasked:
        return f"the offsets of {', '.join(names[node_id] for node_id in unasked)}"
    missing = [name for node_id, name in names.items() if node_id in awaited]
    return f"what the files of {', '.join(missing) or names.get(shard.owner, 'its owner')} hold"


def _what_else_for(shard: ShardRecord, members: Sequence[MemberRecord], barred: Iterable[Run]) -> str:
    """What a shard waits for whose replicas have more data, but may not lead by themselves."""
    names = names_of(members)
    those = ", ".join(sorted(names[run.node_id] for run in barred))
    return f"{names.get(shard.owner, 'its owner')}, as {those} may not lead: cluster-replica-no-failover"


def _enter(shard: ShardRecord, candidates: Candidates, rules: Rules) -> Decision:
    best = candidates.best(shard)
    change = EnterOwner(
        shard_id=shard.shard_id,
        entry_version=shard.entry_version,
        run=best,
        sync_set=candidates.beside(best, rules),
    )
    return Decision(
        change=change, offsets={run.node_id: data.offset for run, data in candidates.shown.items()}
    )


def _delay_ms(short_lives: int) -> int:
    return min(DELAY_FIRST_MS << (short_lives - 1), DELAY_MAX_MS) if short_lives else 0
