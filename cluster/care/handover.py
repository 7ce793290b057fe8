"""Switchover (planned failover): the primary pauses writes, a replica reaches its offset and is promoted.

No writes are lost in either mode. A paused primary resumes only when a later cluster map names it, never on a
timeout. If no replica catches up in time, the old primary is committed again.
"""

import enum
from collections.abc import Sequence

import attrs

from pycluster.cluster.care.run_table import IncarnationTable
from pycluster.cluster.care.succession import Decision
from pycluster.cluster.charter.changes import PromotePrimary
from pycluster.cluster.charter.charter import Incarnation, MemberRecord, ShardRecord
from pycluster.cluster.messages.runs import IncarnationReport, NodeDirective
from pycluster.cluster.view import NodeId
from pycluster.cluster.votes.ballots import NOT_DECIDED

SWITCHOVER_TIMEOUT_MS = 5_000
"""The longest time for which writes may be paused. A replica that needs longer to catch up is not
promoted.
"""


CHOOSE_MS = 1_000
"""How long to wait for a member of the in-sync set to be up to date again, for example after a failover."""


class Outcome(enum.Enum):
    """The result of a switchover. Values other than `DONE` are sent to the requester as the error text, and
    nodes compare some of them, so they must stay stable across releases.
    """

    DONE = "done"
    NO_REPLICA = "no replica of this shard has all data and is connected"
    BARRED = "cluster-replica-no-failover prevents the automatic promotion of this shard's replicas"
    LOADING = "the replica is still loading its files"
    REFUSES = "the replica would refuse writes"
    TOO_LATE = "no replica caught up in time"
    PRIMARY_DOWN = "the primary is down"
    REPLACED = NOT_DECIDED


@attrs.define(kw_only=True)
class Switchover:
    """One switchover of a shard.

    Attributes:
        before: The incarnation that is primary when the switchover starts.
        target: The node to promote, or None for the first replica that catches up.
        is_forced: If the primary is down, promote the best available replica even if that loses data.
    """

    before: Incarnation | None
    target: NodeId | None
    deadline_ms: int
    is_forced: bool = False
    outcome: Outcome | None = None

    _candidates: frozenset[Incarnation] | None = attrs.field(default=None, init=False)
    """The replicas that were up to date at the start. They are remembered because a fenced replica stops
    replicating and would no longer qualify.
    """

    def decide(
        self,
        shard: ShardRecord,
        members: Sequence[MemberRecord],
        incarnations: IncarnationTable,
        *,
        now_ms: int,
    ) -> Decision:
        """Advance the switchover by one step. Sets :attr:`outcome` once it has finished."""
        leader = shard.leader
        if leader is None or leader != self.before:
            is_done = shard.primary_id == self.target if self.target else shard.leader is not None
            self.outcome = Outcome.DONE if is_done else Outcome.PRIMARY_DOWN
            return Decision()
        primary_report = incarnations.live(leader)
        if primary_report is None:
            return Decision(waits_for="its primary to exit")
        is_paused = primary_report.data is not None and primary_report.data.pause == shard.entry_version
        if self._candidates is None:
            counting = [
                report.incarnation
                for report in incarnations.up_to_date_replicas(shard, members)
                if report.data is not None and self._may_lead(report)
            ]
            choose_ms = self.deadline_ms - SWITCHOVER_TIMEOUT_MS + CHOOSE_MS
            if not counting and now_ms < choose_ms and self._is_one_coming(shard, incarnations):
                # The primary keeps accepting writes until there is a candidate.
                return Decision(wake_ms=choose_ms)
            self._candidates = frozenset(counting)
        candidates = [
            report
            for incarnation in sorted(self._candidates)
            if (report := incarnations.live(incarnation)) is not None
        ]
        # A replica reports again, with its offset, whether it could accept writes.
        replicas = [report for report in candidates if not _refuses(report)]
        if not replicas and _refuses(primary_report):
            # The current primary refuses writes too, so such a replica is no worse.
            replicas = candidates
        if not replicas or now_ms >= self.deadline_ms:
            missing = Outcome.REFUSES if candidates else self._why_no_copy(shard, members, incarnations)
            self.outcome = Outcome.TOO_LATE if replicas else missing
            # The new entry version also releases the fenced replicas.
            return Decision(change=_enter(shard, leader, shard.in_sync_set)) if is_paused else Decision()
        if not is_paused or primary_report.data is None:
            directive = NodeDirective(incarnation=leader, pause=shard.entry_version)
            return Decision(directives=(directive,), wake_ms=self.deadline_ms)
        offset = primary_report.data.offset
        equal = [report for report in replicas if _has_reached(report, shard.entry_version, offset)]
        if equal:
            best = equal[0].incarnation
            kept = (leader, *(report.incarnation for report in equal[1:]))
            offsets = {report.incarnation.node_id: report.data.offset for report in replicas if report.data}
            return Decision(change=_enter(shard, best, kept), offsets=offsets)
        directives = tuple(
            NodeDirective(incarnation=report.incarnation, seal=shard.entry_version, reach=offset)
            for report in replicas
            if report.data is not None and report.data.seal != shard.entry_version
        )
        return Decision(directives=directives, wake_ms=self.deadline_ms, waits_for="a replica to catch up")

    def _is_one_coming(self, shard: ShardRecord, incarnations: IncarnationTable) -> bool:
        """Whether the in-sync set has a live, promotable replica, even if it has not yet reconnected to the
        primary.
        """
        replicas = (incarnations.live(incarnation) for incarnation in shard.in_sync_set)
        return any(replica is not None and self._may_lead(replica) for replica in replicas)

    def _why_no_copy(
        self, shard: ShardRecord, members: Sequence[MemberRecord], incarnations: IncarnationTable
    ) -> Outcome:
        if self.target is None and any(incarnations.up_to_date_replicas(shard, members)):
            return Outcome.BARRED
        reports = [incarnations.get(each.node_id) for each in members if self.target in (None, each.node_id)]
        # A node without a data report is a loading replica: the primary has finished loading by now.
        is_loading = any(each is not None and each.is_connected and each.data is None for each in reports)
        return Outcome.LOADING if is_loading else Outcome.NO_REPLICA

    def _may_lead(self, replica: IncarnationReport) -> bool:
        """Whether a replica is the requested target or, without a target, allows automatic promotion."""
        if self.target is not None:
            return self.target == replica.incarnation.node_id
        return replica.data is None or not replica.data.no_failover


def _refuses(report: IncarnationReport) -> bool:
    """Whether an incarnation refuses writes, or would refuse them as primary."""
    return report.data is not None and bool(report.data.refuses)


def _has_reached(report: IncarnationReport, seal: int, offset: int) -> bool:
    return report.data is not None and report.data.seal == seal and report.data.offset >= offset


def _enter(
    shard: ShardRecord, incarnation: Incarnation, in_sync_set: tuple[Incarnation, ...]
) -> PromotePrimary:
    return PromotePrimary(
        shard_id=shard.shard_id,
        entry_version=shard.entry_version,
        incarnation=incarnation,
        in_sync_set=tuple(in_sync_set),
    )
