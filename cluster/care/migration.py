"""Live, atomic migration of slots and their keys from one shard to another.

The source primary sends all keys and then streams every change. When the backlog is small, it pauses writes
to these slots only. Once the target has caught up, a single cluster map version transfers the slots. Until
then they belong to the source: after any earlier failure the source still has all the data, and the target
discards what it received when the import is removed from the map.
"""

import attrs

from pycluster.cluster.care.run_table import IncarnationTable
from pycluster.cluster.charter.changes import Change, amend
from pycluster.cluster.charter.charter import ClusterMap
from pycluster.cluster.charter.slot_changes import BeginImport, DropImport, EndPause, MoveSlots
from pycluster.cluster.messages.runs import ExportDirective, ExportReport
from pycluster.cluster.slots import SlotRange, are_within, normal
from pycluster.cluster.view import ShardId, SlotImport

CLOSE_BYTES = 64 * 1024
"""Writes are paused for the cutover once the backlog is at most this size, under a millisecond of
transfer.
"""

CLOSE_BYTES_MAX = 1024 * 1024
CLOSE_MS = 500
"""If heavy writes keep the backlog above `CLOSE_BYTES` for this long, the threshold rises to
`CLOSE_BYTES_MAX`. The pause then lasts a few milliseconds.
"""

PAUSE_MS = 1_000
"""The longest time for which writes may be paused. They resume if the target has not caught up by then."""

PAUSES_MAX = 6
"""The migration fails after this many unsuccessful pauses. The delay between pauses doubles each time."""

RETRY_MS = 1_000
"""The delay after a failure before the slots are sent again."""

FAILURES_MAX = 5
NO_ROOM = "OOM"
"""The error prefix with which a target that is out of memory rejects a write. Retrying would not help."""

PATIENCE_MS = 60_000
"""The migration fails after this long without progress."""

REPEAT_MS = 250
"""A change or directive that has had no effect for this long is sent again."""

CANCELLED = "the migration was cancelled"
TOO_BUSY = "the target cannot keep up with the writes to these slots"
NO_TARGET_REPLICA = "the target has no in-sync replica"


@attrs.frozen(kw_only=True)
class Progress:
    """The change to propose and the directive to send now, and the latest time for the next check."""

    change: Change | None = None
    directive: ExportDirective | None = None
    wake_ms: int | None = None


@attrs.define(kw_only=True, eq=False)
class Migration:
    """One requested slot migration. It has finished when `have_moved` or `problem` is set.

    Attributes:
        source, target: The two shards. Either may fail over during the migration.
        slots: Normalized ranges, all owned by the source.
        advanced_ms: The time of the last progress; initially the time of the request.
        report: The source primary's latest export report, or None until the export has started.
    """

    source: ShardId
    target: ShardId
    slots: tuple[SlotRange, ...] = attrs.field(converter=normal)
    advanced_ms: int
    have_moved: bool = False
    problem: str = ""
    report: ExportReport | None = None
    _is_cancelled: bool = False
    _not_before_ms: int = 0
    _sent_ms: int | None = None
    """When the source finished sending the keys and began streaming only changes."""
    _paused_ms: int | None = None
    _pauses: int = 0
    _failed: set[int] = attrs.field(factory=set)
    _last_problem: str = ""

    @property
    def is_over(self) -> bool:
        """Whether the migration has succeeded or failed."""
        return self.have_moved or bool(self.problem)

    def cancel(self) -> None:
        """Cancel the migration. This has no effect if the slots have already moved."""
        self._is_cancelled = True

    def decide(
        self,
        cluster_map: ClusterMap,
        incarnations: IncarnationTable,
        *,
        is_calm: bool,
        has_replica: bool,
        now_ms: int,
    ) -> Progress:
        """Advance the migration by one step.

        Args:
            cluster_map: The latest committed cluster map.
            incarnations: The reported state of all incarnations.
            is_calm: Neither shard has a failover or switchover in progress.
            has_replica: The target has an in-sync replica, or cannot get one. Otherwise the cutover waits: the
                source deletes its keys afterwards, which would leave the data in a single process.
            now_ms: The monotonic time.
        """
        source, target = cluster_map.shards_by_id.get(self.source), cluster_map.shards_by_id.get(self.target)
        if source is None or target is None:
            return self._end("the source or target shard no longer exists")
        if not self.slots:
            return self._end("there are no slots to migrate")
        if source is not target and are_within(self.slots, target.slots):
            self.have_moved = True
            return Progress()
        begun = next((each for each in target.imports if each.source == self.source), None)
        is_late = (
            now_ms - self.advanced_ms >= PATIENCE_MS
            or self._pauses >= PAUSES_MAX
            or len(self._failed) >= FAILURES_MAX
            or NO_ROOM in self._last_problem
        )
        # An import of different slots is left over from an abandoned request, and is aborted too.
        if begun is not None and (self._is_cancelled or is_late or begun.slots != self.slots):
            return self._drop(begun, now_ms)
        if self._is_cancelled or is_late:
            return self._end(
                CANCELLED if self._is_cancelled else self._last_problem or "the migration made no progress"
            )
        if not are_within(self.slots, source.slots):
            return self._end("the source shard does not own all of the slots")
        if not is_calm:
            self._last_problem = "the source or target shard has no primary"
        if begun is not None:
            is_ready = is_calm and has_replica
            if is_calm and not has_replica:
                self._last_problem = NO_TARGET_REPLICA
            return self._go_on(begun, cluster_map, incarnations, is_ready=is_ready, now_ms=now_ms)
        self.report = self._sent_ms = self._paused_ms = None
        if now_ms < self._not_before_ms:
            return Progress(wake_ms=now_ms + REPEAT_MS)
        return (
            self._begin(cluster_map, incarnations, now_ms)
            if is_calm
            else Progress(wake_ms=now_ms + REPEAT_MS)
        )

    def _begin(self, cluster_map: ClusterMap, incarnations: IncarnationTable, now_ms: int) -> Progress:
        source, target = cluster_map.shards_by_id[self.source], cluster_map.shards_by_id[self.target]
        for shard, what in ((source, "source"), (target, "target")):
            report = None if shard.leader is None else incarnations.live(shard.leader)
            if report is None or report.data is None:
                self._last_problem = f"the primary of the {what} shard is down"
                return Progress(wake_ms=now_ms + REPEAT_MS)
            if not report.data.moves_slots:
                return self._end(
                    f"the primary of the {what} shard runs an older version that cannot migrate slots; "
                    "upgrade it first"
                )
        begin = BeginImport(shard_id=self.target, source=self.source, slots=self.slots)
        _, refused = amend(cluster_map, [begin])
        if refused:
            return self._end(refused[0][1])
        return Progress(change=begin, wake_ms=now_ms + REPEAT_MS)

    def _go_on(
        self,
        begun: SlotImport,
        cluster_map: ClusterMap,
        incarnations: IncarnationTable,
        *,
        is_ready: bool,
        now_ms: int,
    ) -> Progress:
        """Advance an import that is in the cluster map, which implies that neither primary has changed."""
        source, target = cluster_map.shards_by_id[self.source], cluster_map.shards_by_id[self.target]
        assert source.leader is not None, "an import is removed when its source loses its primary"
        wanted = ExportDirective(
            incarnation=source.leader, number=begun.number, slots=begun.slots, target=target.primary_id
        )
        run = incarnations.live(source.leader)
        report = None if run is None or run.data is None else run.data.export
        if report is None or report.number != begun.number:
            return Progress(directive=wanted, wake_ms=now_ms + REPEAT_MS)
        if self.report is None or _progress_of(report) != _progress_of(self.report):
            self.advanced_ms = now_ms
        self.report = report
        if report.problem:
            self._last_problem = report.problem
            self._failed.add(begun.number)
            return self._drop(begun, now_ms)
        is_paused = report.pause == begun.since
        if is_paused and report.is_level and is_ready:
            move = MoveSlots(shard_id=self.target, number=begun.number, since=begun.since)
            return Progress(change=move, wake_ms=now_ms + REPEAT_MS)
        if self._paused_ms is None:
            if not self._is_close(report, now_ms) or not is_ready or now_ms < self._not_before_ms:
                return Progress(wake_ms=now_ms + REPEAT_MS)
            self._paused_ms = now_ms
        if now_ms >= self._paused_ms + PAUSE_MS:
            self._paused_ms, self._not_before_ms = None, now_ms + (PAUSE_MS << self._pauses)
            self._pauses += 1
            self._last_problem = TOO_BUSY
            end = EndPause(shard_id=self.target, number=begun.number)
            return Progress(change=end, wake_ms=now_ms + REPEAT_MS)
        directive = None if is_paused else attrs.evolve(wanted, pause=begun.since)
        return Progress(directive=directive, wake_ms=min(self._paused_ms + PAUSE_MS, now_ms + REPEAT_MS))

    def _is_close(self, report: ExportReport, now_ms: int) -> bool:
        """Whether the backlog is small enough to pause writes for the cutover."""
        if report.keys_sent < report.keys_total:
            self._sent_ms = None
            return False
        if self._sent_ms is None:
            self._sent_ms = now_ms
        has_waited = now_ms >= self._sent_ms + CLOSE_MS
        return report.bytes_behind <= (CLOSE_BYTES_MAX if has_waited else CLOSE_BYTES)

    def _drop(self, begun: SlotImport, now_ms: int) -> Progress:
        self._not_before_ms = now_ms + RETRY_MS
        drop = DropImport(shard_id=self.target, number=begun.number)
        return Progress(change=drop, wake_ms=now_ms + REPEAT_MS)

    def _end(self, problem: str) -> Progress:
        self.problem = problem
        return Progress()


def _progress_of(report: ExportReport) -> tuple[int, int, int]:
    return report.number, report.keys_sent, report.bytes_behind
