"""Failover: chooses a shard's new primary after the old one has failed.

Each replica is first fenced: once it has reported its offset, it accepts nothing more from the old primary.
If a replica was up to date when the primary failed, it is promoted at once. Otherwise the failover waits for
the old primary to restart and load its files, and then promotes the node with the most data.
"""

from collections.abc import Container, Iterable, Iterator, Mapping, Sequence

import attrs

from pycluster.cluster.care.candidates import Candidates, has_more, look_at
from pycluster.cluster.care.last_copies import REPLICA_SPARE_TIMEOUTS
from pycluster.cluster.care.run_table import IncarnationTable
from pycluster.cluster.charter.changes import PromotePrimary
from pycluster.cluster.charter.charter import Incarnation, MemberRecord, ShardRecord, names_of
from pycluster.cluster.messages.runs import NodeDirective
from pycluster.cluster.rules import Rules
from pycluster.cluster.view import NodeId

GATHER_MS = 50
"""How long to wait for the offsets of the remaining in-sync replicas once one replica is eligible."""

SERVED_SHORTLY_MS = 3_000
DELAY_FIRST_MS = 1_000
DELAY_MAX_MS = 30_000
"""The cap on the promotion backoff. A primary that dies within three seconds of its promotion is replaced
after one second, the next after two, and so on, so that a command that crashes the server cannot take down
every replica at once.
"""


@attrs.frozen(kw_only=True)
class Decision:
    """The change to propose and the directives to send now, and the latest time for the next check.

    `waits_for` describes what blocks further progress. `offsets` are the candidates' offsets on which the
    choice of the new primary was based.
    """

    change: PromotePrimary | None = None
    directives: tuple[NodeDirective, ...] = ()
    wake_ms: int | None = None
    waits_for: str = ""
    offsets: Mapping[NodeId, int] = attrs.field(factory=dict)


@attrs.frozen
class _Awaited:
    """A node that may have more data than any that has reported. It is awaited until `until_ms` (None:
    forever).
    """

    node_id: NodeId
    until_ms: int | None = None


class Failover:
    """The failover state machine of one shard."""

    def __init__(self) -> None:
        self._leader: Incarnation | None = None
        self._leads_since_ms = 0
        self._is_vacant = False
        self._vacant_since_ms = 0
        self._asked_ms: int | None = None
        self._looked_ms: int | None = None
        """When the wait for candidates began, which is after any promotion backoff."""
        self._begun_ms: dict[Incarnation, int] = {}
        """When each incarnation that may hold data was first seen."""
        self._hung: frozenset[Incarnation] = frozenset()
        """Live in-sync replicas that have been unresponsive since the primary failed, and have not reported
        yet.
        """
        self._short_lives = 0

    def handle_primary_alive(self, shard: ShardRecord, *, now_ms: int) -> None:
        """Reset the failover state, because the shard has a primary that may accept writes."""
        if shard.leader != self._leader:
            # The backoff only applies to a primary promoted by a failover, not to one that was promoted by a
            # switchover or before this coordinator's term.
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
        incarnations: IncarnationTable,
        rules: Rules,
        *,
        now_ms: int,
    ) -> Decision:
        """Advance the failover by one step. The old primary must already be unable to accept writes."""
        if not self._is_vacant:
            self._is_vacant, self._vacant_since_ms = True, now_ms
            if self._leader is not None and now_ms - self._leads_since_ms < SERVED_SHORTLY_MS:
                self._short_lives += 1
        not_before_ms = self._vacant_since_ms + _delay_ms(self._short_lives)
        if now_ms < not_before_ms and _are_others_there(shard, members, incarnations):
            return Decision(
                wake_ms=not_before_ms,
                waits_for="a failover backoff, because the last primary died soon after its promotion",
            )
        if self._looked_ms is None:
            self._looked_ms = now_ms
        if shard.is_new:
            # A new shard has no data, so only its designated primary needs to be considered.
            members = [member for member in members if member.node_id == shard.primary_id]
        candidates = look_at(shard, members, incarnations, rules)
        directives = tuple(
            NodeDirective(incarnation=report.incarnation, seal=shard.entry_version)
            for report in candidates.unasked
        )
        if directives and self._asked_ms is None:
            self._asked_ms = now_ms
        if candidates.whole - candidates.barred:
            gather_ms = now_ms if self._asked_ms is None else self._asked_ms + GATHER_MS
            if now_ms < gather_ms and any(
                report.incarnation in shard.in_sync_set for report in candidates.unasked
            ):
                return Decision(directives=directives, wake_ms=gather_ms)
            return _enter(shard, candidates, rules)
        hung_before, self._hung = self._hung, _hung_replicas(shard, candidates, incarnations, self._hung)
        if hung_before - self._hung - candidates.shown.keys():
            # A hung replica was killed. Give its next incarnation as much time to start as the primary had.
            self._looked_ms = now_ms
        awaited = [
            each
            for each in self._awaited(
                shard, members, candidates, incarnations, rules, now_ms, self._looked_ms
            )
            if each.until_ms is None or now_ms < each.until_ms
        ]
        # A node outside the in-sync set is promoted only if it has more data than a member of the set or the
        # old primary's files.
        if not awaited and _is_somebody_named(shard, candidates):
            if not (barred := _barred_with_more(shard, candidates, rules)):
                return _enter(shard, candidates, rules)
            return Decision(directives=directives, waits_for=_what_else_for(shard, members, barred))
        return Decision(
            directives=directives,
            wake_ms=min((each.until_ms for each in awaited if each.until_ms is not None), default=None),
            waits_for=_what_for(shard, members, candidates, {each.node_id for each in awaited}),
        )

    def _awaited(
        self,
        shard: ShardRecord,
        members: Sequence[MemberRecord],
        candidates: Candidates,
        incarnations: IncarnationTable,
        rules: Rules,
        now_ms: int,
        looked_ms: int,
    ) -> Iterator[_Awaited]:
        """Yield the nodes that may have more data than those that have reported."""
        end_ms = looked_ms + rules.node_timeout_ms
        named = _named(shard)
        end = None if shard.leader is None else incarnations.end_of(shard.leader)
        # The acknowledged writes are on the disks of the nodes that had them. (The other reason to wait for
        # files is that the primary saved all its data on shutdown.)
        is_synced = end is not None and rules.ack_replicas > 0 and rules.files_first
        for member in members:
            node_id, report = member.node_id, incarnations.get(member.node_id)
            if report is not None and report.incarnation in candidates.shown:
                continue
            if rules.ack_replicas and _may_live_with_more(member, named, candidates, incarnations):
                yield _Awaited(node_id)
            elif report is not None:
                began_ms = self._begun_ms.setdefault(report.incarnation, now_ms)
                is_loading = report.is_connected and report not in candidates.unasked
                if report.incarnation in self._hung:
                    # Its host kills it before this deadline, unless it is running and has only lost its bus
                    # connection.
                    yield _Awaited(node_id, began_ms + (REPLICA_SPARE_TIMEOUTS + 2) * rules.node_timeout_ms)
                elif began_ms <= end_ms:
                    yield _Awaited(node_id, None if is_loading else began_ms + rules.node_timeout_ms)
            elif node_id in named and (
                is_synced or (end is not None and end.is_kept and node_id == end.incarnation.node_id)
            ):
                yield _Awaited(node_id)
            elif node_id in named or not incarnations.is_gone(member.host_id):
                yield _Awaited(node_id, end_ms)


def _are_others_there(
    shard: ShardRecord, members: Sequence[MemberRecord], incarnations: IncarnationTable
) -> bool:
    """Whether the shard has a running replica, up to date or not, that a crashing command could reach
    next.
    """
    reports = (incarnations.get(member.node_id) for member in members if member.node_id != shard.primary_id)
    return any(report is not None and report.is_connected for report in reports)


def _hung_replicas(
    shard: ShardRecord, candidates: Candidates, incarnations: IncarnationTable, known: Container[Incarnation]
) -> frozenset[Incarnation]:
    """Return the unresponsive members of the in-sync set.

    A member in `known` stays in the result until it has reported its offset, because its heartbeat may resume
    before the report arrives.
    """
    reports = (
        incarnations.get(incarnation.node_id)
        for incarnation in shard.in_sync_set
        if incarnation not in candidates.shown
    )
    return frozenset(
        each.incarnation
        for each in reports
        if each is not None
        and each.incarnation in shard.in_sync_set
        and (each.is_silent or each.incarnation in known)
    )


def _named(shard: ShardRecord) -> dict[NodeId, Incarnation]:
    """Return the primary and the members of the in-sync set, by node id."""
    return {
        incarnation.node_id: incarnation
        for incarnation in (shard.leader, *shard.in_sync_set)
        if incarnation is not None
    }


def _is_somebody_named(shard: ShardRecord, candidates: Candidates) -> bool:
    """Whether the old primary's node or an in-sync node has reported. Any node qualifies if the cluster map
    names no primary incarnation.
    """
    named = _named(shard)
    return any(shard.leader is None or incarnation.node_id in named for incarnation in candidates.shown)


def _barred_with_more(shard: ShardRecord, candidates: Candidates, rules: Rules) -> frozenset[Incarnation]:
    """Return the barred replicas that block the failover because they have more data than every other
    candidate.

    In eventual mode they block it only while there is no other candidate, such as the restarted primary.
    """
    if not candidates.shown.keys() - candidates.barred:
        return candidates.barred
    best = candidates.shown[candidates.best(shard)]
    return frozenset(
        incarnation
        for incarnation in candidates.barred
        if rules.ack_replicas and has_more(candidates.shown[incarnation], best)
    )


def _may_live_with_more(
    member: MemberRecord,
    named: Mapping[NodeId, Incarnation],
    candidates: Candidates,
    incarnations: IncarnationTable,
) -> bool:
    """Whether this node may be alive and hold acknowledged writes that no other node has."""
    if (incarnation := named.get(member.node_id)) is not None:
        return incarnations.may_live(incarnation, member.host_id)
    # If the whole in-sync set is gone, a former member may have on disk the writes that the set had in
    # memory.
    is_copy_there = any(named.get(incarnation.node_id) == incarnation for incarnation in candidates.shown)
    return not is_copy_there and not incarnations.is_heard(member.host_id)


def _what_for(
    shard: ShardRecord, members: Sequence[MemberRecord], candidates: Candidates, awaited: Container[NodeId]
) -> str:
    """Describe what the failover is waiting for, for display."""
    names = names_of(members)
    unasked = [
        report.incarnation.node_id for report in candidates.unasked if report.incarnation.node_id in awaited
    ]
    if unasked:
        return f"the replication offsets of {', '.join(names[node_id] for node_id in unasked)}"
    missing = [name for node_id, name in names.items() if node_id in awaited]
    return (
        f"the data files of {', '.join(missing) or names.get(shard.primary_id, 'its primary')} to be loaded"
    )


def _what_else_for(shard: ShardRecord, members: Sequence[MemberRecord], barred: Iterable[Incarnation]) -> str:
    """Describe the wait of a shard whose most advanced replicas are barred from automatic promotion."""
    names = names_of(members)
    those = ", ".join(sorted(names[incarnation.node_id] for incarnation in barred))
    return (
        f"{names.get(shard.primary_id, 'its primary')}, because cluster-replica-no-failover prevents promoting "
        f"{those}"
    )


def _enter(shard: ShardRecord, candidates: Candidates, rules: Rules) -> Decision:
    best = candidates.best(shard)
    change = PromotePrimary(
        shard_id=shard.shard_id,
        entry_version=shard.entry_version,
        incarnation=best,
        in_sync_set=candidates.beside(best, rules),
    )
    return Decision(
        change=change,
        offsets={incarnation.node_id: data.offset for incarnation, data in candidates.shown.items()},
    )


def _delay_ms(short_lives: int) -> int:
    return min(DELAY_FIRST_MS << (short_lives - 1), DELAY_MAX_MS) if short_lives else 0
