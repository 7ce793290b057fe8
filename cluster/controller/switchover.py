"""Switchover (planned failover): the primary pauses writes, a replica reaches its offset and is promoted.

No writes are lost in either mode. A paused primary resumes only when a later cluster map names it, never on a
timeout. If no replica catches up in time, the old primary is committed again.

The primary sends no replication pings during the pause, so its offset stays constant. Nodes of other shards
receive the new view slightly later, so that they do not compete with the redirected clients for CPU time.
"""

import enum
from collections.abc import Sequence

import attrs

from pycluster.cluster.controller.failover import Decision
from pycluster.cluster.controller.failover_waits import COMMIT_WAIT, PAUSE_WAIT
from pycluster.cluster.controller.incarnation_table import IncarnationTable
from pycluster.cluster.controller.quorum_probe import SLOW_QUORUM_ERROR, QuorumProbe
from pycluster.cluster.controller.readiness import is_disk_too_slow, promotion_obstacle
from pycluster.cluster.map.changes import PromotePrimary
from pycluster.cluster.map.cluster_map import Incarnation, MemberRecord, ShardRecord
from pycluster.cluster.messages.constants import COORDINATOR_CHANGED_ERROR
from pycluster.cluster.messages.incarnations import IncarnationReport, NodeDirective
from pycluster.cluster.messages.readiness import Obstacle
from pycluster.cluster.view import NodeId

SWITCHOVER_TIMEOUT_MS = 5_000
"""The longest time for which writes may be paused. A replica that needs longer to catch up is not
promoted.
"""

PROBE_TIMEOUT_MS = 30_000
"""How long a switchover waits for its `QuorumProbe`. The primary keeps serving meanwhile."""

CANDIDATE_WAIT_MS = 1_000
"""How long to wait for a member of the in-sync set to be up to date again, for example after a failover."""


class SwitchoverOutcome(enum.Enum):
    """The result of a switchover. Values other than `DONE` are sent to the requester as the error text, and
    nodes compare some of them, so they must stay stable across releases.
    """

    DONE = "done"
    NO_REPLICA = "no replica of this shard has all data and is connected"
    NO_FAILOVER_CONFIGURED = (
        "cluster-replica-no-failover prevents the automatic promotion of this shard's replicas"
    )
    LOADING = "the replica is still loading its files"
    INDEXING = Obstacle.INDEXING.value
    INDEXING_STALLED = Obstacle.INDEXING_STALLED.value
    INCOMPLETE_AOF = Obstacle.INCOMPLETE_AOF.value
    OUTDATED_SETTINGS = Obstacle.OUTDATED_SETTINGS.value
    REFUSES_WRITES = Obstacle.REFUSES_WRITES.value
    SLOW_DISK = "the replica's disk is slow"
    SLOW_QUORUM = SLOW_QUORUM_ERROR
    REPLICA_DIFFERS = "the replica's data differs from the primary's; try again after its full sync"
    TIMED_OUT = "no replica caught up in time"
    PRIMARY_DOWN = "the primary is down"
    COORDINATOR_REPLACED = COORDINATOR_CHANGED_ERROR


@attrs.define(kw_only=True)
class Switchover:
    """One switchover of a shard.

    Attributes:
        old_primary: The incarnation that is primary when the switchover starts.
        target: The node to promote, or None for the first replica that catches up, preferably on
            another host.
        is_forced: If the primary is down, promote the best available replica even if that loses data.
            Otherwise, promote a replica even if its AOF is incomplete.
        needs_indexes: Unless forced, fail instead of promoting a replica that lacks a search index or the
            settings of the primary. Otherwise such a replica is only the last choice.
        avoids_slow_disks: Fail instead of promoting a replica whose disk is too slow (`is_disk_too_slow`).
            Otherwise such a replica is only the last choice.
    """

    old_primary: Incarnation | None
    target: NodeId | None
    deadline_ms: int
    is_forced: bool = False
    needs_indexes: bool = True
    avoids_slow_disks: bool = False
    outcome: SwitchoverOutcome | None = None

    _candidates: frozenset[Incarnation] | None = attrs.field(default=None, init=False)
    """The replicas that were up to date at the start. They are remembered because a fenced replica stops
    replicating and would no longer qualify.
    """
    _probe_started_ms: int | None = attrs.field(default=None, init=False)

    def decide(
        self,
        shard: ShardRecord,
        members: Sequence[MemberRecord],
        incarnations: IncarnationTable,
        quorum: QuorumProbe,
        *,
        now_ms: int,
    ) -> Decision:
        """Advance the switchover by one step. Sets :attr:`outcome` once it has finished."""
        primary = shard.primary
        if primary is None or primary != self.old_primary:
            is_done = shard.primary_id == self.target if self.target else shard.primary is not None
            self.outcome = SwitchoverOutcome.DONE if is_done else SwitchoverOutcome.PRIMARY_DOWN
            return Decision()
        primary_report = incarnations.live_report(primary)
        if primary_report is None:
            return Decision(waits_for="its primary to exit")
        is_paused = (
            primary_report.data is not None and primary_report.data.pause_version == shard.entry_version
        )
        if self._candidates is None:
            up_to_date = [
                report
                for report in incarnations.up_to_date_replicas(shard, members)
                if report.data is not None and self._is_promotable(report)
            ]
            if not is_paused and self._best_prepared(up_to_date, primary_report):
                if not quorum.confirm():
                    return self._wait_for_probe(now_ms)
                if self._probe_started_ms is not None:
                    self.deadline_ms = now_ms + SWITCHOVER_TIMEOUT_MS
            candidate_deadline_ms = self.deadline_ms - SWITCHOVER_TIMEOUT_MS + CANDIDATE_WAIT_MS
            if (
                not self._best_prepared(up_to_date, primary_report)
                and now_ms < candidate_deadline_ms
                and (up_to_date or self._expects_candidate(shard, members, incarnations))
            ):
                # The primary keeps accepting writes until there is a candidate.
                return Decision(wake_ms=candidate_deadline_ms, waits_for="a replica to be up to date")
            self._candidates = frozenset(report.incarnation for report in up_to_date)
        candidates = [
            report
            for incarnation in sorted(self._candidates)
            if (report := incarnations.live_report(incarnation)) is not None
        ]
        # When a replica reports its offset, it also reports again whether it is ready and has the same keys.
        equal = [each for each in candidates if not _differs(each, shard.entry_version)]
        replicas = self._best_prepared(equal, primary_report)
        # A promotion that only awaits its commit does not time out: naming the old primary takes as long.
        if not replicas or (now_ms >= self.deadline_ms and not _caught_up(replicas, shard, primary_report)):
            if replicas:
                self.outcome = SwitchoverOutcome.TIMED_OUT
            elif equal:
                self.outcome = _unprepared_outcome(equal, primary_report)
            elif candidates:
                self.outcome = SwitchoverOutcome.REPLICA_DIFFERS
            else:
                self.outcome = self._no_candidate_outcome(shard, members, incarnations)
            # The new entry version also releases the fenced replicas.
            return (
                Decision(change=PromotePrimary.of(shard, primary, shard.in_sync_set))
                if is_paused
                else Decision()
            )
        if not is_paused or primary_report.data is None:
            directive = NodeDirective(incarnation=primary, pause_version=shard.entry_version)
            return Decision(directives=(directive,), wake_ms=self.deadline_ms, waits_for=PAUSE_WAIT)
        offset = primary_report.data.offset
        caught_up = _caught_up(replicas, shard, primary_report)
        preferred = _remote_or_all(_with_fast_disks(replicas) or replicas, shard, members)
        if now_ms >= self.deadline_ms:
            preferred = set(caught_up)
        if (best := next((each for each in caught_up if each in preferred), None)) is not None:
            in_sync = (primary, *(each for each in caught_up if each != best))
            offsets = {report.incarnation.node_id: report.data.offset for report in replicas if report.data}
            return Decision(change=PromotePrimary.of(shard, best, in_sync), offsets=offsets)
        directives = tuple(
            NodeDirective(
                incarnation=report.incarnation,
                fence_version=shard.entry_version,
                until_offset=offset,
                keys_count=primary_report.data.paused_keys_count,
            )
            for report in replicas
            if report.data is not None and report.data.fence_version != shard.entry_version
        )
        return Decision(directives=directives, wake_ms=self.deadline_ms, waits_for="a replica to catch up")

    def _wait_for_probe(self, now_ms: int) -> Decision:
        if self._probe_started_ms is None:
            self._probe_started_ms = now_ms
        deadline_ms = self._probe_started_ms + PROBE_TIMEOUT_MS
        if now_ms < deadline_ms:
            return Decision(wake_ms=deadline_ms, waits_for=COMMIT_WAIT)
        self.outcome = SwitchoverOutcome.SLOW_QUORUM
        return Decision()

    def _best_prepared(
        self, replicas: list[IncarnationReport], primary: IncarnationReport
    ) -> list[IncarnationReport]:
        """Return the replicas that are ready or, if that is allowed, those with a tolerable obstacle."""
        if self.avoids_slow_disks:
            replicas = [each for each in replicas if not is_disk_too_slow(each.data, primary.data)]
        # A replica that refuses writes is ready only if the primary refuses them too.
        replicas = [each for each in replicas if not (each.data and each.data.write_error)] or replicas
        obstacles = [(each, promotion_obstacle(each.data, primary.data)) for each in replicas]
        ready = [each for each, obstacle in obstacles if obstacle is None]
        if ready or (self.needs_indexes and not self.is_forced):
            return ready
        excluded = (Obstacle.REFUSES_WRITES, None if self.is_forced else Obstacle.INCOMPLETE_AOF)
        return [each for each, obstacle in obstacles if obstacle not in excluded]

    def _expects_candidate(
        self, shard: ShardRecord, members: Sequence[MemberRecord], incarnations: IncarnationTable
    ) -> bool:
        """Whether the in-sync set has a live, promotable replica, even if it has not yet reconnected to the
        primary, or a replica whose host has not yet reported to this coordinator.
        """
        in_sync = {incarnation.node_id for incarnation in shard.in_sync_set}
        hosts = {member.host_id for member in members if member.node_id in in_sync}
        if any(map(incarnations.awaits_first_report, hosts)):
            return True
        replicas = (incarnations.live_report(incarnation) for incarnation in shard.in_sync_set)
        return any(replica is not None and self._is_promotable(replica) for replica in replicas)

    def _no_candidate_outcome(
        self, shard: ShardRecord, members: Sequence[MemberRecord], incarnations: IncarnationTable
    ) -> SwitchoverOutcome:
        if self.target is None and any(incarnations.up_to_date_replicas(shard, members)):
            return SwitchoverOutcome.NO_FAILOVER_CONFIGURED
        reports = [incarnations.get(each.node_id) for each in members if self.target in (None, each.node_id)]
        # A node without a data report is a loading replica: the primary has finished loading by now.
        is_loading = any(each is not None and each.is_connected and each.data is None for each in reports)
        return SwitchoverOutcome.LOADING if is_loading else SwitchoverOutcome.NO_REPLICA

    def _is_promotable(self, replica: IncarnationReport) -> bool:
        """Whether a replica is the requested target or, without a target, allows automatic promotion."""
        if self.target is not None:
            return self.target == replica.incarnation.node_id
        return replica.data is None or not replica.data.no_failover


def _with_fast_disks(replicas: Sequence[IncarnationReport]) -> list[IncarnationReport]:
    return [each for each in replicas if not (each.data and each.data.delays.is_disk_slow)]


def _remote_or_all(
    replicas: Sequence[IncarnationReport], shard: ShardRecord, members: Sequence[MemberRecord]
) -> set[Incarnation]:
    """Return the replicas that are not on the primary's host, or all replicas if there are none. A local
    replica would usually catch up first, but its entire host may be stopping.
    """
    hosts = {member.node_id: member.host_id for member in members}
    every = {report.incarnation for report in replicas}
    return {each for each in every if hosts[each.node_id] != hosts[shard.primary_id]} or every


def _unprepared_outcome(
    replicas: Sequence[IncarnationReport], primary: IncarnationReport
) -> SwitchoverOutcome:
    """Return the obstacle that is most likely to end soon."""
    obstacles = {promotion_obstacle(each.data, primary.data) for each in replicas}
    outcomes = (SwitchoverOutcome(each.value) for each in Obstacle if each in obstacles)
    return next(outcomes, SwitchoverOutcome.SLOW_DISK)


def _differs(report: IncarnationReport, fence_version: int) -> bool:
    """Whether a fenced replica needs a full sync. The fence has closed its link, so that sync follows."""
    return (
        report.data is not None and report.data.fence_version == fence_version and report.data.needs_full_sync
    )


def _caught_up(
    replicas: Sequence[IncarnationReport], shard: ShardRecord, primary: IncarnationReport
) -> list[Incarnation]:
    """Return the replicas that have reached the primary's offset. Empty until the primary has paused."""
    if primary.data is None or primary.data.pause_version != shard.entry_version:
        return []
    offset = primary.data.offset
    return [each.incarnation for each in replicas if _has_reached_offset(each, shard.entry_version, offset)]


def _has_reached_offset(report: IncarnationReport, fence_version: int, offset: int) -> bool:
    return (
        report.data is not None
        and report.data.fence_version == fence_version
        and report.data.offset >= offset
    )
