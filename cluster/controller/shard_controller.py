"""The controller for one shard: ensures that the shard has a primary and maintains its in-sync set."""

import attrs

from pycluster.cluster.controller.failover import Decision, Failover
from pycluster.cluster.controller.failover_waits import COMMIT_WAIT, WaitLog
from pycluster.cluster.controller.hung_nodes import deferred_kill_wait_reason
from pycluster.cluster.controller.in_sync_set import InSyncSetTracker, with_zone_limit
from pycluster.cluster.controller.incarnation_table import IncarnationTable
from pycluster.cluster.controller.leftover_data import persistence_history
from pycluster.cluster.controller.mode_recorder import mode_change
from pycluster.cluster.controller.partition_failover import PartitionFailover
from pycluster.cluster.controller.promotion_loss import promotion_loss
from pycluster.cluster.controller.quorum_probe import QuorumProbe
from pycluster.cluster.controller.replica_move import MOVE_TIMEOUT_MS, ReplicaMove
from pycluster.cluster.controller.switchover import SWITCHOVER_TIMEOUT_MS, Switchover, SwitchoverOutcome
from pycluster.cluster.controller.write_errors import WriteErrorMonitor
from pycluster.cluster.map.changes import Change, PromotePrimary
from pycluster.cluster.map.cluster_map import ClusterMap, Incarnation, ShardRecord
from pycluster.cluster.map.primary_change import PrimaryChange
from pycluster.cluster.map.replacement import nodes_with_lost_data
from pycluster.cluster.messages.constants import COORDINATOR_CHANGED_ERROR
from pycluster.cluster.messages.incarnations import NodeDirective
from pycluster.cluster.replication_position import MAX_REPLICA_LAG_MS
from pycluster.cluster.rules import FailoverRules
from pycluster.cluster.view import NodeId, ShardId

RESEND_INTERVAL_MS = 250
"""A directive that has had no effect for this long is sent again."""
LAG_DETECTION_MS = MAX_REPLICA_LAG_MS + 200
"""How long after a write a primary reports that a silent replica is no longer up to date."""


@attrs.define
class ShardController:
    """The coordinator's in-memory state for one shard, including the operations in progress.

    Attributes:
        wake_ms: When to reconcile the shard again even if no event occurs; None for never.
        waits_for: The condition that blocks writes to the shard; empty if it is writable.
        vacant_since_ms: When the shard lost its primary; None while it has one.
        last_live_primary: The last primary that was observed alive.
        served_version: The latest map version at which the primary may have been running.
    """

    failover: Failover = attrs.field(factory=Failover)
    in_sync_set: InSyncSetTracker = attrs.field(factory=InSyncSetTracker)
    write_errors: WriteErrorMonitor = attrs.field(factory=WriteErrorMonitor)
    partition: PartitionFailover = attrs.field(factory=PartitionFailover)
    waits: WaitLog = attrs.field(factory=WaitLog)
    switchover: Switchover | None = None
    move: ReplicaMove | None = None
    wake_ms: int | None = None
    waits_for: str = ""
    vacant_since_ms: int | None = None
    last_live_primary: Incarnation | None = None
    served_version: int = 0

    @property
    def is_stable(self) -> bool:
        """Whether the shard has a primary and no failover or switchover in progress."""
        return self.switchover is None and not self.waits_for

    def begin_switchover(
        self, shard: ShardRecord | None, target: NodeId | None, *, is_forced: bool, now_ms: int
    ) -> Switchover:
        """Start a switchover, or return the one that is already in progress."""
        if self.switchover is None:
            self.switchover = Switchover(
                old_primary=None if shard is None else shard.primary,
                target=target,
                deadline_ms=now_ms + SWITCHOVER_TIMEOUT_MS,
                is_forced=is_forced,
            )
        self.switchover.is_forced |= is_forced
        return self.switchover

    def begin_replica_move(self, node_id: NodeId, shard_id: ShardId | None, *, now_ms: int) -> ReplicaMove:
        """Start moving a replica out of this shard. The move fails if another one is in progress."""
        move = ReplicaMove(node_id=node_id, shard_id=shard_id, deadline_ms=now_ms + MOVE_TIMEOUT_MS)
        if self.move is None:
            self.move = move
        else:
            move.problem = "another replica is already being moved out of this shard"
        return move

    def abort_requests(self) -> None:
        """Fail the pending switchover and replica move because this host is no longer the coordinator."""
        if self.switchover is not None:
            self.switchover.outcome = SwitchoverOutcome.COORDINATOR_REPLACED
        if self.move is not None:
            self.move.problem = COORDINATOR_CHANGED_ERROR

    def handle_cluster_map(self, cluster_map: ClusterMap) -> None:
        """Finish a committed replica move. By the next reconciliation, its node may have moved again."""
        if self.move is not None and self.move.is_committed_in(cluster_map):
            self.move.has_moved, self.move = True, None

    def handle_new_primary(self) -> None:
        """Handle a committed change of primary."""
        self.vacant_since_ms = None
        self.waits.clear()

    def reconcile(
        self,
        shard: ShardRecord,
        cluster_map: ClusterMap,
        incarnations: IncarnationTable,
        rules: FailoverRules,
        quorum: QuorumProbe,
        *,
        now_ms: int,
    ) -> tuple[list[Change], tuple[NodeDirective, ...]]:
        """Reconcile the shard. Return the map changes to propose and the directives to send."""
        changes: list[Change] = []
        probes: tuple[NodeDirective, ...] = ()
        primary = shard.primary
        primary_host = cluster_map.members_by_id[shard.primary_id].host_id
        host_rules = incarnations.failover_rules_for_host(primary_host, rules)
        rules = host_rules.for_shard(shard)
        if not self.served_version or (primary is not None and incarnations.live_report(primary)):
            self.served_version = cluster_map.version
        if primary is None or not incarnations.may_accept_writes(primary, primary_host):
            decision = self._advance_failover(shard, cluster_map, incarnations, rules, now_ms)
        else:
            # A fenced host can return before its primary has been replaced.
            self.vacant_since_ms = None
            self.failover.handle_primary_alive(shard, now_ms=now_ms)
            self.last_live_primary = primary if incarnations.live_report(primary) else self.last_live_primary
            members, primary_report = (
                cluster_map.members_by_shard[shard.shard_id],
                incarnations.get(primary.node_id),
            )
            is_spared = primary_report is not None and primary_report.is_spared
            self.waits_for = deferred_kill_wait_reason(shard, members, incarnations) if is_spared else ""
            if self.switchover is None and self.partition.started_at_ms(shard) is None:
                probes = self.partition.evaluate_probes(shard, members, incarnations, rules, now_ms=now_ms)
            decision = self._reconcile_with_primary(
                shard, primary, cluster_map, incarnations, host_rules, quorum, changes, now_ms
            )
        self._record_wait(shard, cluster_map, incarnations, rules, decision, now_ms)
        if (promotion := decision.change) is not None:
            if promotion.incarnation != primary:
                change = self._build_primary_change(shard, promotion, decision, incarnations, now_ms)
                if not change.is_planned:
                    loss = promotion_loss(shard, promotion.incarnation, cluster_map, incarnations, rules)
                    change = attrs.evolve(change, loss=loss)
                # Only a new primary's set may shrink without that primary's confirmation.
                promotion = with_zone_limit(promotion, cluster_map, incarnations, rules.ack_replicas)
                promotion = attrs.evolve(promotion, change=change)
            changes.append(promotion)
        self.wake_ms = decision.wake_ms
        if decision.directives:
            self.wake_ms = min(now_ms + RESEND_INTERVAL_MS, decision.wake_ms or now_ms + RESEND_INTERVAL_MS)
        if self.switchover is not None and self.switchover.outcome is not None:
            # The in-sync set and the probes were not maintained during the switchover.
            self.switchover, self.wake_ms = None, now_ms + RESEND_INTERVAL_MS
        # Only the latest directive for an incarnation is delivered, and a probe has the lowest priority.
        busy = {directive.incarnation for directive in decision.directives}
        return changes, (*decision.directives, *(probe for probe in probes if probe.incarnation not in busy))

    def _record_wait(
        self,
        shard: ShardRecord,
        cluster_map: ClusterMap,
        incarnations: IncarnationTable,
        rules: FailoverRules,
        decision: Decision,
        now_ms: int,
    ) -> None:
        if decision.change is not None:
            self.waits.record(COMMIT_WAIT, now_ms=now_ms)
        elif decision.waits_for:
            self.waits.record(decision.waits_for, now_ms=now_ms)
        elif not self.waits.record_silent_primary(
            shard, cluster_map, incarnations, node_timeout_ms=rules.node_timeout_ms, now_ms=now_ms
        ):
            self.waits.clear()

    def _build_primary_change(
        self,
        shard: ShardRecord,
        change: PromotePrimary,
        decision: Decision,
        incarnations: IncarnationTable,
        now_ms: int,
    ) -> PrimaryChange:
        began_ms = now_ms if self.switchover is None else self.switchover.deadline_ms - SWITCHOVER_TIMEOUT_MS
        partition_ms = self.partition.started_at_ms(shard) if self.vacant_since_ms is None else None
        began_ms = began_ms if partition_ms is None else partition_ms
        is_planned = self.vacant_since_ms is None and partition_ms is None
        end = None if shard.primary is None else incarnations.final_position_of(shard.primary)
        offset = decision.offsets.get(change.incarnation.node_id)
        lost_bytes = None if end is None or offset is None else max(end.offset - offset, 0)
        return PrimaryChange(
            shard_id=shard.shard_id,
            old_primary=shard.primary,
            new_primary=change.incarnation,
            is_planned=is_planned,
            offsets=decision.offsets,
            began_ms=began_ms if self.vacant_since_ms is None else self.vacant_since_ms,
            decided_ms=now_ms,
            is_cold_start=self.last_live_primary != shard.primary
            and not any(map(incarnations.live_report, shard.in_sync_set)),
            is_partitioned=partition_ms is not None,
            lost_bytes=0 if is_planned else lost_bytes,
            out_of_sync_keys=None if is_planned else _out_of_sync_keys(shard, change, incarnations),
            waits_ms=self.waits.totals_ms(),
        )

    def _advance_failover(
        self,
        shard: ShardRecord,
        cluster_map: ClusterMap,
        incarnations: IncarnationTable,
        rules: FailoverRules,
        now_ms: int,
    ) -> Decision:
        """Advance the failover of a shard whose primary can no longer accept writes."""
        rules = self._failover_rules(rules)
        # A lost host stays in the map until its replicas are rebuilt, but its files will never be read.
        needed = {shard.primary_id, *(each.node_id for each in shard.in_sync_set)}
        members = [
            member
            for member in cluster_map.members_by_shard[shard.shard_id]
            if member.node_id in needed or member.host_id not in cluster_map.lost_hosts
        ]
        decision = self.failover.decide(
            shard,
            members,
            incarnations,
            rules,
            now_ms=now_ms,
            lost_nodes=nodes_with_lost_data(cluster_map, shard),
            persistence=persistence_history(cluster_map, shard, self.served_version),
        )
        self.waits_for = (
            deferred_kill_wait_reason(shard, members, incarnations) or decision.waits_for or "a new primary"
        )
        if self.move is not None:
            self.move.problem, self.move = SwitchoverOutcome.PRIMARY_DOWN.value, None
        self.vacant_since_ms = now_ms if self.vacant_since_ms is None else self.vacant_since_ms
        return decision

    def _failover_rules(self, rules: FailoverRules) -> FailoverRules:
        """Return the rules for a failover. A pending forced switchover relaxes them; any other switchover
        fails.
        """
        rules = attrs.evolve(rules, ack_replicas=rules.confirming_count)
        if self.switchover is None:
            return rules
        if self.switchover.is_forced:
            return attrs.evolve(
                rules, ack_replicas=0, fsync_always=False, node_timeout_ms=0, accepts_loss=True
            )
        self.switchover.outcome = SwitchoverOutcome.PRIMARY_DOWN
        return rules

    def _reconcile_with_primary(
        self,
        shard: ShardRecord,
        primary: Incarnation,
        cluster_map: ClusterMap,
        incarnations: IncarnationTable,
        host_rules: FailoverRules,
        quorum: QuorumProbe,
        changes: list[Change],
        now_ms: int,
    ) -> Decision:
        """Advance pending operations and maintain the in-sync set of a shard that has a working primary."""
        members, rules = cluster_map.members_by_shard[shard.shard_id], host_rules.for_shard(shard)
        if self.partition.started_at_ms(shard) is not None:
            self.waits_for = "a failover, as the replicas cannot reach the primary"
            return self.partition.decide(shard, members, incarnations, rules, now_ms=now_ms)
        if self.switchover is None and self.write_errors.is_switchover_due(
            shard, members, incarnations, now_ms=now_ms
        ):
            switchover = self.begin_switchover(shard, None, is_forced=False, now_ms=now_ms)
            # Writes are failing, which is worse than searches that fail until a backfill has ended.
            switchover.needs_indexes, switchover.avoids_slow_disks = False, True
        if self.switchover is not None:
            return self.switchover.decide(shard, members, incarnations, quorum, now_ms=now_ms)
        if _has_fenced_nodes(shard, cluster_map, incarnations):
            # A switchover or failover was abandoned. Commit the same primary again to release the fenced
            # nodes.
            return Decision(change=PromotePrimary.of(shard, primary, shard.in_sync_set))
        if (new_mode := mode_change(shard, cluster_map, incarnations, host_rules)) is not None:
            changes.append(new_mode)
            return Decision(wake_ms=now_ms + RESEND_INTERVAL_MS)
        leaving = None
        save = self.move.advance_save(shard, cluster_map, incarnations, now_ms=now_ms) if self.move else None
        if self.move is not None and save is None:
            if (change := self.move.decide(shard, cluster_map, incarnations, now_ms=now_ms)) is not None:
                changes.append(change)
                return Decision(wake_ms=now_ms + RESEND_INTERVAL_MS)
            leaving = self.move.node_id if self.move.can_leave(shard, cluster_map, incarnations) else None
            if self.move.is_done:
                self.move = leaving = None
        lag_timeout_ms = _lag_timeout_ms(rules)
        action = self.in_sync_set.decide(
            shard,
            incarnations,
            cluster_map,
            ack_replicas=rules.confirming_count,
            lag_timeout_ms=lag_timeout_ms,
            now_ms=now_ms,
            leaving=leaving,
        )
        deadlines = (
            self.in_sync_set.next_deadline_ms(lag_timeout_ms),
            self.write_errors.next_deadline_ms(),
            self.partition.next_deadline_ms(),
        )
        wake_ms = min((each for each in deadlines if each is not None), default=None)
        if self.move is not None:
            wake_ms = now_ms + RESEND_INTERVAL_MS
        if wake_ms is not None and wake_ms <= now_ms:
            wake_ms = now_ms + RESEND_INTERVAL_MS
        if isinstance(action, NodeDirective):
            return Decision(directives=(action,), wake_ms=wake_ms)
        if action is not None:
            changes.append(action)
        return Decision(directives=() if save is None else (save,), wake_ms=wake_ms)


def _lag_timeout_ms(rules: FailoverRules) -> int:
    """Return how long a member of the in-sync set may be reported as lagging before it is removed."""
    if rules.is_replicated:
        # Writes wait meanwhile, for at most the node timeout in all.
        return max(rules.node_timeout_ms - LAG_DETECTION_MS, RESEND_INTERVAL_MS)
    # Longer than it takes to detect that the primary's host is unreachable, which also breaks replication
    # links.
    return rules.node_timeout_ms * 3 // 2


def _out_of_sync_keys(
    shard: ShardRecord, change: PromotePrimary, incarnations: IncarnationTable
) -> int | None:
    """Return the new primary's key count, or None if it is in sync or the shard has no data to lose."""
    if shard.is_new or not shard.holds_data or change.incarnation in shard.in_sync_set:
        return None
    report = incarnations.live_report(change.incarnation)
    return None if report is None or report.data is None else report.data.keys_count


def _has_fenced_nodes(shard: ShardRecord, cluster_map: ClusterMap, incarnations: IncarnationTable) -> bool:
    """Whether any node is paused or fenced at the current version of this shard's entry."""
    reports = (incarnations.get(member.node_id) for member in cluster_map.members_by_shard[shard.shard_id])
    return any(
        report is not None
        and report.is_connected
        and report.data is not None
        and shard.entry_version in (report.data.fence_version, report.data.pause_version)
        for report in reports
    )
