"""Live, atomic migration of slots and their keys from one shard to another.

The source primary sends all keys and then streams every change. When the backlog is small, it pauses writes
to these slots only. Once the target has caught up, a single cluster map version transfers the slots. Until
then the slots belong to the source, so the source still has all the data after any earlier failure. When the
failed import is removed from the map, the target discards the data that it has received.
"""

import attrs

from pycluster.cluster.controller.incarnation_table import IncarnationTable
from pycluster.cluster.controller.quorum_probe import SLOW_QUORUM_ERROR, QuorumProbe
from pycluster.cluster.controller.readiness import awaited_backfill
from pycluster.cluster.map.changes import Change, apply_changes
from pycluster.cluster.map.cluster_map import ClusterMap, ShardRecord
from pycluster.cluster.map.slot_changes import (
    AbortImport,
    BeginImport,
    CompleteImport,
    ResumeImportSource,
)
from pycluster.cluster.messages.backfills import Backfill
from pycluster.cluster.messages.failures import is_target_out_of_memory, is_target_short_of_replicas
from pycluster.cluster.messages.incarnations import ExportDirective, ExportReport
from pycluster.cluster.slots import SlotRange, is_subset, normalize_ranges
from pycluster.cluster.view import ShardId, SlotImport

CUTOVER_BACKLOG_BYTES = 64 * 1024
"""Writes are paused for the cutover once the backlog is at most this size, under a millisecond of
transfer.
"""

CUTOVER_BACKLOG_BYTES_MAX = 1024 * 1024
CUTOVER_WAIT_MS = 500
"""If heavy writes keep the backlog above `CUTOVER_BACKLOG_BYTES` for this long, the threshold rises to
`CUTOVER_BACKLOG_BYTES_MAX`. The pause then lasts a few milliseconds.
"""

PAUSE_TIMEOUT_MS = 1_000
"""The longest time for which writes may be paused. They resume if the target has not caught up by then."""

WRITE_PAUSES_MAX = 6
"""The migration fails after this many unsuccessful pauses. The delay between pauses doubles each time."""

RETRY_DELAY_MS = 1_000
"""The delay after a failure before the slots are sent again."""

FAILURES_MAX = 5

STALL_TIMEOUT_MS = 60_000
"""The migration fails after this long without progress."""

RESEND_INTERVAL_MS = 250
"""A change or directive that has had no effect for this long is sent again."""

CANCELLED_ERROR = "the migration was cancelled"
TARGET_TOO_SLOW_ERROR = "the target cannot keep up with the writes to these slots"
NO_TARGET_REPLICA_ERROR = "the target has no in-sync replica"
MIN_REPLICAS_ERROR = (
    "the target has fewer replicas than min-replicas-to-write and rejects the keys (NOREPLICAS); "
    "add a replica, or lower that setting until the slots have moved"
)
UNCOUNTED_REPLICA_ERROR = "the source or target shard has a replica that is new or down"


@attrs.frozen(kw_only=True)
class MigrationStep:
    """The change to propose and the directive to send now, and the latest time for the next check."""

    change: Change | None = None
    directive: ExportDirective | None = None
    wake_ms: int | None = None


@attrs.define(kw_only=True, eq=False)
class Migration:
    """One requested slot migration. It has finished when `has_succeeded` or `problem` is set.

    Attributes:
        source, target: The two shards. Either may fail over during the migration.
        slots: Normalized ranges, all owned by the source.
        last_progress_ms: The time of the last progress; initially the time of the request.
        bytes_max: The maximum size of the keys, if the target must not evict for them; otherwise 0.
        ack_replicas: The number of replicas that confirm the keys, if both shards have lost too many to
            acknowledge writes; otherwise None. The migration fails if either shard has more replicas.
        report: The source primary's latest export report, or None until the export has started.
        backfill: The target's backfill that delays the cutover, because searches would fail until its end.
    """

    source: ShardId
    target: ShardId
    slots: tuple[SlotRange, ...] = attrs.field(converter=normalize_ranges)
    last_progress_ms: int
    bytes_max: int = 0
    ack_replicas: int | None = None
    has_succeeded: bool = False
    problem: str = ""
    report: ExportReport | None = None
    backfill: Backfill | None = None
    _is_cancelled: bool = False
    _not_before_ms: int = 0
    _keys_sent_ms: int | None = None
    """When the source finished sending the keys and began streaming only changes."""
    _paused_ms: int | None = None
    _pauses: int = 0
    _failed_imports: set[int] = attrs.field(factory=set)
    _last_problem: str = ""

    @property
    def is_done(self) -> bool:
        """Whether the migration has succeeded or failed."""
        return self.has_succeeded or bool(self.problem)

    def cancel(self) -> None:
        """Cancel the migration. This has no effect if the slots have already moved."""
        self._is_cancelled = True

    def decide(
        self,
        cluster_map: ClusterMap,
        incarnations: IncarnationTable,
        quorum: QuorumProbe,
        *,
        is_stable: bool,
        has_replica: bool,
        now_ms: int,
    ) -> MigrationStep:
        """Advance the migration by one step.

        Args:
            cluster_map: The latest committed cluster map.
            incarnations: The reported state of all incarnations.
            quorum: Confirms that the voters can commit, before the cutover pauses writes.
            is_stable: Neither shard has a failover or switchover in progress.
            has_replica: The target has an in-sync replica, or cannot get one. Otherwise the cutover waits:
                the source deletes its keys afterwards, which would leave the data in a single process.
            now_ms: The monotonic time.
        """
        source, target = cluster_map.shards_by_id.get(self.source), cluster_map.shards_by_id.get(self.target)
        if source is None or target is None:
            return self._fail("the source or target shard no longer exists")
        if not self.slots:
            return self._fail("there are no slots to migrate")
        if source is not target and is_subset(self.slots, target.slots):
            self.has_succeeded = True
            return MigrationStep()
        slot_import = next((each for each in target.imports if each.source == self.source), None)
        self.backfill = awaited_backfill(
            incarnations.get(target.primary_id), incarnations.get(source.primary_id)
        )
        if self.backfill is not None:
            self.last_progress_ms = now_ms
            if self.backfill.is_stalled:
                self._last_problem = f"the target {self.backfill}"
        has_uncounted_replica = self.ack_replicas is not None and any(
            _replicas_count(cluster_map, shard) > self.ack_replicas for shard in (source, target)
        )
        if has_uncounted_replica:
            self._last_problem = UNCOUNTED_REPLICA_ERROR
        should_abort = (
            has_uncounted_replica
            or now_ms - self.last_progress_ms >= STALL_TIMEOUT_MS
            or (self.backfill is not None and self.backfill.is_stalled)
            or self._pauses >= WRITE_PAUSES_MAX
            or len(self._failed_imports) >= FAILURES_MAX
            or is_target_out_of_memory(self._last_problem)
        )
        # An import of different slots is left over from an abandoned request, and is aborted too.
        if slot_import is not None and (
            self._is_cancelled or should_abort or slot_import.slots != self.slots
        ):
            return self._abort_import(slot_import, now_ms)
        if self._is_cancelled or should_abort:
            return self._fail(
                CANCELLED_ERROR
                if self._is_cancelled
                else self._last_problem or "the migration made no progress"
            )
        if not is_subset(self.slots, source.slots):
            return self._fail("the source shard does not own all of the slots")
        if not is_stable:
            self._last_problem = "the source or target shard has no primary"
        if slot_import is not None:
            is_ready = is_stable and has_replica and self.backfill is None
            if is_stable and not has_replica:
                self._last_problem = NO_TARGET_REPLICA_ERROR
            return self._advance_import(
                slot_import, cluster_map, incarnations, quorum, is_ready=is_ready, now_ms=now_ms
            )
        self.report = self._keys_sent_ms = self._paused_ms = None
        if now_ms < self._not_before_ms:
            return MigrationStep(wake_ms=now_ms + RESEND_INTERVAL_MS)
        return (
            self._begin(cluster_map, incarnations, now_ms)
            if is_stable
            else MigrationStep(wake_ms=now_ms + RESEND_INTERVAL_MS)
        )

    def _begin(self, cluster_map: ClusterMap, incarnations: IncarnationTable, now_ms: int) -> MigrationStep:
        source, target = cluster_map.shards_by_id[self.source], cluster_map.shards_by_id[self.target]
        for shard, role in ((source, "source"), (target, "target")):
            report = None if shard.primary is None else incarnations.live_report(shard.primary)
            if report is None or report.data is None:
                self._last_problem = f"the primary of the {role} shard is down"
                return MigrationStep(wake_ms=now_ms + RESEND_INTERVAL_MS)
        begin = BeginImport(shard_id=self.target, source=self.source, slots=self.slots)
        _, rejected = apply_changes(cluster_map, [begin])
        if rejected:
            return self._fail(rejected[0][1])
        return MigrationStep(change=begin, wake_ms=now_ms + RESEND_INTERVAL_MS)

    def _advance_import(
        self,
        slot_import: SlotImport,
        cluster_map: ClusterMap,
        incarnations: IncarnationTable,
        quorum: QuorumProbe,
        *,
        is_ready: bool,
        now_ms: int,
    ) -> MigrationStep:
        """Advance an import that is in the cluster map, which implies that neither primary has changed."""
        source, target = cluster_map.shards_by_id[self.source], cluster_map.shards_by_id[self.target]
        assert source.primary is not None, "an import is removed when its source loses its primary"
        export = ExportDirective(
            incarnation=source.primary,
            import_id=slot_import.import_id,
            slots=slot_import.slots,
            target=target.primary_id,
            bytes_max=self.bytes_max,
            ack_replicas=self.ack_replicas,
        )
        source_report = incarnations.live_report(source.primary)
        report = None if source_report is None or source_report.data is None else source_report.data.export
        if report is None or report.import_id != slot_import.import_id:
            return MigrationStep(directive=export, wake_ms=now_ms + RESEND_INTERVAL_MS)
        if self.report is None or _progress_of(report) != _progress_of(self.report):
            self.last_progress_ms = now_ms
        self.report = report
        if report.problem:
            lacks_replicas = is_target_short_of_replicas(report.problem)
            self._last_problem = MIN_REPLICAS_ERROR if lacks_replicas else report.problem
            self._failed_imports.add(slot_import.import_id)
            return self._abort_import(slot_import, now_ms)
        if report.is_persisting:
            # The source has ended the pause, and has its own timeout for the target's disk.
            self._paused_ms, self.last_progress_ms = None, now_ms
            return MigrationStep(wake_ms=now_ms + RESEND_INTERVAL_MS)
        is_paused = report.pause_version == slot_import.pause_version
        if is_paused and report.is_caught_up and is_ready:
            move = CompleteImport(
                shard_id=self.target, import_id=slot_import.import_id, pause_version=slot_import.pause_version
            )
            return MigrationStep(change=move, wake_ms=now_ms + RESEND_INTERVAL_MS)
        if self._paused_ms is None:
            # A delayed directive can start a pause, which needs a timeout too.
            is_due = is_paused or (self._is_ready_for_cutover(report, now_ms) and is_ready)
            if not is_due or now_ms < self._not_before_ms:
                return MigrationStep(wake_ms=now_ms + RESEND_INTERVAL_MS)
            if not (is_paused or quorum.confirm()):
                self._last_problem = SLOW_QUORUM_ERROR
                return MigrationStep(wake_ms=now_ms + RESEND_INTERVAL_MS)
            if self._last_problem == SLOW_QUORUM_ERROR:
                self._last_problem = ""
            self._paused_ms = now_ms
        if now_ms >= self._paused_ms + PAUSE_TIMEOUT_MS:
            self._paused_ms, self._not_before_ms = None, now_ms + (PAUSE_TIMEOUT_MS << self._pauses)
            self._pauses += 1
            self._last_problem = TARGET_TOO_SLOW_ERROR
            end = ResumeImportSource(shard_id=self.target, import_id=slot_import.import_id)
            return MigrationStep(change=end, wake_ms=now_ms + RESEND_INTERVAL_MS)
        directive = None if is_paused else attrs.evolve(export, pause_version=slot_import.pause_version)
        return MigrationStep(
            directive=directive, wake_ms=min(self._paused_ms + PAUSE_TIMEOUT_MS, now_ms + RESEND_INTERVAL_MS)
        )

    def _is_ready_for_cutover(self, report: ExportReport, now_ms: int) -> bool:
        """Whether the backlog is small enough to pause writes for the cutover."""
        if report.keys_sent < report.keys_total:
            self._keys_sent_ms = None
            return False
        if self._keys_sent_ms is None:
            self._keys_sent_ms = now_ms
        has_waited = now_ms >= self._keys_sent_ms + CUTOVER_WAIT_MS
        return report.bytes_behind <= (CUTOVER_BACKLOG_BYTES_MAX if has_waited else CUTOVER_BACKLOG_BYTES)

    def _abort_import(self, slot_import: SlotImport, now_ms: int) -> MigrationStep:
        self._not_before_ms = now_ms + RETRY_DELAY_MS
        drop = AbortImport(shard_id=self.target, import_id=slot_import.import_id)
        return MigrationStep(change=drop, wake_ms=now_ms + RESEND_INTERVAL_MS)

    def _fail(self, problem: str) -> MigrationStep:
        self.problem = problem
        return MigrationStep()


def _replicas_count(cluster_map: ClusterMap, shard: ShardRecord) -> int:
    """Return the number of a shard's replicas, except those on hosts that were declared lost."""
    members = cluster_map.members_by_shard[shard.shard_id]
    return sum(member.host_id not in cluster_map.lost_hosts for member in members) - 1


def _progress_of(report: ExportReport) -> tuple[int, int, int]:
    return report.import_id, report.keys_sent, report.bytes_behind
