"""Schedules slot migrations: a shard is the source of one migration at a time, but may be the target of
several.

A migration that fails starts again if its requester is still waiting. A new coordinator cancels the
migrations that are in progress.
"""

from collections.abc import Callable, Sequence

from pycluster.cluster.controller.incarnation_table import IncarnationTable
from pycluster.cluster.controller.migration import RESEND_INTERVAL_MS, Migration
from pycluster.cluster.controller.quorum_probe import QuorumProbe
from pycluster.cluster.controller.replica_balancer import ORPHAN_TIMEOUT_MS, has_replicas
from pycluster.cluster.map.changes import Change
from pycluster.cluster.map.cluster_map import ClusterMap
from pycluster.cluster.map.slot_changes import AbortImport
from pycluster.cluster.messages.incarnations import ExportDirective
from pycluster.cluster.slots import SlotRange
from pycluster.cluster.view import ShardId


class MigrationScheduler:
    """The unfinished migrations, in request order."""

    def __init__(self) -> None:
        self._migrations: list[Migration] = []
        self._last_sent_ms: dict[Change | ExportDirective, int] = {}
        self._unreplicated_since_ms: dict[ShardId, int] = {}
        """The time since which each target shard has had no running replica."""
        self._wake_ms: int | None = None

    @property
    def migrations(self) -> Sequence[Migration]:
        """The migrations that are queued or in progress."""
        return self._migrations

    def begin(
        self, source: ShardId, target: ShardId, slots: Sequence[SlotRange], *, now_ms: int
    ) -> Migration:
        """Queue a migration of slots from one shard to another."""
        migration = Migration(source=source, target=target, slots=slots, last_progress_ms=now_ms)
        self._migrations.append(migration)
        self._wake_ms = now_ms
        return migration

    def reconcile(
        self,
        cluster_map: ClusterMap,
        incarnations: IncarnationTable,
        is_stable: Callable[[ShardId], bool],
        quorum: QuorumProbe,
        *,
        now_ms: int,
    ) -> tuple[list[Change], list[ExportDirective]]:
        """Advance all migrations. Return the map changes to propose and the directives to send.

        Args:
            cluster_map: The latest committed cluster map.
            incarnations: The reported state of all incarnations.
            is_stable: Returns whether a shard has a primary and no failover or switchover in progress.
            quorum: Confirms that the voters can commit, before a cutover pauses writes.
            now_ms: The monotonic time.
        """
        actions: list[Change | ExportDirective] = []
        deadlines: list[int] = []
        sources: set[ShardId] = set()
        self._track_targets_without_replica(cluster_map, incarnations, now_ms)
        for migration in self._migrations:
            if migration.source in sources:
                # Time spent queued behind an earlier migration does not count towards the stall timeout.
                migration.last_progress_ms = now_ms
                continue
            is_ready = is_stable(migration.source) and is_stable(migration.target)
            has_replica = self._has_replica(cluster_map, migration.target, now_ms)
            progress = migration.decide(
                cluster_map, incarnations, quorum, is_stable=is_ready, has_replica=has_replica, now_ms=now_ms
            )
            if migration.is_done:
                deadlines.append(now_ms)
            else:
                sources.add(migration.source)
            actions += [each for each in (progress.change, progress.directive) if each is not None]
            deadlines += [] if progress.wake_ms is None else [progress.wake_ms]
        self._migrations = [migration for migration in self._migrations if not migration.is_done]
        known = {(migration.source, migration.target) for migration in self._migrations}
        # Abort orphaned imports, whose requesters have disconnected or already received a reply.
        actions += [
            AbortImport(shard_id=shard.shard_id, import_id=each.import_id)
            for shard in cluster_map.shards
            for each in shard.imports
            if (each.source, shard.shard_id) not in known
        ]
        previously_sent, self._last_sent_ms = self._last_sent_ms, {}
        due: list[Change | ExportDirective] = []
        for each in actions:
            sent_ms = previously_sent.get(each)
            if sent_ms is None or now_ms >= sent_ms + RESEND_INTERVAL_MS:
                due.append(each)
                sent_ms = now_ms
            self._last_sent_ms[each] = sent_ms
            deadlines.append(sent_ms + RESEND_INTERVAL_MS)
        self._wake_ms = min(deadlines, default=None)
        directives = [each for each in due if isinstance(each, ExportDirective)]
        return [each for each in due if not isinstance(each, ExportDirective)], directives

    def _track_targets_without_replica(
        self, cluster_map: ClusterMap, incarnations: IncarnationTable, now_ms: int
    ) -> None:
        targets = {migration.target for migration in self._migrations} & cluster_map.shards_by_id.keys()
        unreplicated = [
            each
            for each in targets
            if not has_replicas(cluster_map, cluster_map.shards_by_id[each], incarnations)
        ]
        self._unreplicated_since_ms = {
            each: self._unreplicated_since_ms.get(each, now_ms) for each in unreplicated
        }

    def _has_replica(self, cluster_map: ClusterMap, shard_id: ShardId, now_ms: int) -> bool:
        """Whether a shard has an in-sync replica or is not expected to get an in-sync replica. A replica that
        has just exited is expected to return within `ORPHAN_TIMEOUT_MS`.
        """
        shard = cluster_map.shards_by_id.get(shard_id)
        if shard is None or shard.in_sync_set or len(cluster_map.members_by_shard[shard_id]) == 1:
            return True
        return now_ms - self._unreplicated_since_ms.get(shard_id, now_ms) >= ORPHAN_TIMEOUT_MS

    def abort_all(self, problem: str) -> None:
        """Fail all migrations with `problem`, because the new coordinator does not know about them."""
        for migration in self._migrations:
            migration.problem = problem
        self._migrations = []

    def next_deadline_ms(self) -> int | None:
        """Return when :meth:`reconcile` must next be called even if no event occurs."""
        return self._wake_ms
