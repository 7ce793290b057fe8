"""Slot migration in the coordinator: the directives of each step, and the handling of failures."""

import attrs
import pytest
from unit.cluster.one_host import HostHarness
from unit.cluster.plans import node_id, planned_cluster_map, run_id

from pycluster.cluster.controller import migration
from pycluster.cluster.controller.migration import (
    CANCELLED_ERROR,
    PAUSE_TIMEOUT_MS,
    STALL_TIMEOUT_MS,
    TARGET_TOO_SLOW_ERROR,
    Migration,
)
from pycluster.cluster.controller.replica_balancer import ORPHAN_TIMEOUT_MS
from pycluster.cluster.map.member_changes import AddMember, RemoveShard
from pycluster.cluster.map.rebalancing import Transfer
from pycluster.cluster.messages.incarnations import ExportDirective, ExportReport
from pycluster.cluster.slots import SlotRange
from pycluster.cluster.view import SlotImport

MOVED = (SlotRange(0, 99),)


class MigrationHarness(HostHarness):
    """Three shards with a primary each, and a requested migration from the first to the second."""

    def __init__(self) -> None:
        super().__init__(cluster_map=planned_cluster_map(3, 0))
        for index in range(3):
            self.start(index)
        self.migrations = [self.request_migration(0, 1)]

    def request_migration(self, source: int, target: int, slots: tuple[SlotRange, ...] = MOVED) -> Migration:
        """Request a migration between the shards of two nodes."""
        transfer = Transfer(
            source=self.shard(source).shard_id, target=self.shard(target).shard_id, slots=slots
        )
        started = self.host.begin_migration(transfer, now_ms=self.now_ms)
        assert started is not None
        self.settle()
        return started

    @property
    def last_directive(self) -> ExportDirective:
        """The latest export directive."""
        return self.exports[-1]

    def imports(self, index: int = 1) -> tuple[SlotImport, ...]:
        """Return the imports of a node's shard."""
        return self.shard(index).imports

    def report_export(self, index: int = 0, run: int = 1, **report: object) -> None:
        """Report the source's progress on the latest export directive."""
        export = ExportReport(import_id=self.last_directive.import_id, **report)  # type: ignore[arg-type]
        self.report_state(index, run, export=export)


def test_migration_completes_when_the_target_has_caught_up():
    world = MigrationHarness()
    (started,) = world.imports()
    assert (
        world.last_directive.import_id,
        world.last_directive.target,
        world.last_directive.pause_version,
    ) == (
        started.import_id,
        node_id(1),
        0,
    )
    world.report_export(keys_total=10, keys_sent=9)
    assert world.last_directive.pause_version == 0
    world.report_export(keys_total=10, keys_sent=10, bytes_behind=migration.CUTOVER_BACKLOG_BYTES + 1)
    assert world.last_directive.pause_version == 0
    world.report_export(keys_total=10, keys_sent=10, bytes_behind=100)
    assert world.last_directive.pause_version == started.pause_version
    world.report_export(keys_total=10, keys_sent=10, pause_version=started.pause_version)
    assert not world.migrations[0].is_done
    world.report_export(keys_total=10, keys_sent=10, pause_version=started.pause_version, is_caught_up=True)
    assert world.migrations[0].has_succeeded
    assert world.shard(0).slots == (SlotRange(100, 5460),)
    assert world.shard(1).slots == (SlotRange(0, 99), SlotRange(5461, 10922))
    assert world.imports() == ()


def test_slow_snapshot_on_the_target_counts_neither_as_a_pause_nor_as_a_stall():
    world = MigrationHarness()
    (started,) = world.imports()
    world.report_export(keys_total=10, keys_sent=10)
    world.report_export(keys_total=10, keys_sent=10, is_persisting=True)
    world.exports[:-1] = []
    world.advance(2 * STALL_TIMEOUT_MS)
    assert (world.imports(), len(world.exports)) == ((started,), 1)
    world.report_export(keys_total=10, keys_sent=10)
    assert [each.pause_version for each in world.exports] == [started.pause_version] * 2


def test_target_below_min_replicas_to_write_fails_the_migration_with_the_remedy():
    world = MigrationHarness()
    for _ in range(migration.FAILURES_MAX):
        world.report_export(problem="the target replied with an error: NOREPLICAS Not enough good replicas")
        world.advance(2 * migration.RETRY_DELAY_MS)
    assert "lower that setting" in world.migrations[0].problem


class ReplicatedMigrationHarness(HostHarness):
    """Two shards with a replica each, and a migration whose keys have all been sent to the second shard."""

    def __init__(self) -> None:
        super().__init__(cluster_map=planned_cluster_map(4, 1))
        for index in range(4):
            self.start(index)
        transfer = Transfer(source=self.shard(0).shard_id, target=self.shard(1).shard_id, slots=MOVED)
        started = self.host.begin_migration(transfer, now_ms=self.now_ms)
        assert started is not None
        self.migration = started
        self.settle()
        self.report_export()

    @property
    def pause(self) -> int:
        """The pause version of the latest export directive; 0 if writes are not to be paused."""
        return self.exports[-1].pause_version

    def report_export(self, **report: object) -> None:
        """Report that the source has sent all keys."""
        export = ExportReport(import_id=self.exports[-1].import_id, keys_total=9, keys_sent=9, **report)  # type: ignore[arg-type]
        self.report_state(0, export=export)


def test_cutover_waits_until_the_target_has_an_in_sync_replica():
    world = ReplicatedMigrationHarness()
    world.advance(5_000)
    assert world.pause == 0
    world.report_state(3, upstream_run_id=run_id(1))
    world.advance(1_000)
    assert world.pause > 0
    assert not world.migration.is_done


def test_cutover_waits_for_an_exited_replica_until_the_orphan_timeout():
    world = ReplicatedMigrationHarness()
    world.exit_node(3)
    world.advance(ORPHAN_TIMEOUT_MS - 500)
    assert world.pause == 0
    world.start(3, run=2)
    world.advance(ORPHAN_TIMEOUT_MS + 500)
    assert world.pause == 0
    world.exit_node(3, run=2)
    world.advance(ORPHAN_TIMEOUT_MS + 500)
    assert world.pause > 0


def test_cutover_is_held_if_the_last_in_sync_replica_exits_during_the_pause():
    world = ReplicatedMigrationHarness()
    world.report_state(3, upstream_run_id=run_id(1))
    world.advance(500)
    assert world.pause > 0
    world.exit_node(3)
    world.start(3, run=2)
    while world.shard(1).in_sync_set:
        world.advance(100)
    (started,) = world.shard(1).imports
    world.report_export(pause_version=started.pause_version, is_caught_up=True)
    assert not world.migration.is_done
    world.report_state(3, run=2, upstream_run_id=run_id(1))
    assert world.migration.has_succeeded


def test_cutover_threshold_is_raised_under_heavy_load():
    world = MigrationHarness()
    (started,) = world.imports()
    world.report_export(keys_total=10, keys_sent=10, bytes_behind=migration.CUTOVER_BACKLOG_BYTES_MAX)
    world.advance(migration.CUTOVER_WAIT_MS - 50)
    assert world.last_directive.pause_version == 0
    world.report_export(keys_total=10, keys_sent=10, bytes_behind=migration.CUTOVER_BACKLOG_BYTES_MAX + 1)
    world.advance(100)
    assert world.last_directive.pause_version == 0
    world.report_export(keys_total=10, keys_sent=10, bytes_behind=migration.CUTOVER_BACKLOG_BYTES_MAX)
    assert world.last_directive.pause_version == started.pause_version


def test_writes_resume_if_the_target_does_not_catch_up_in_time():
    world = MigrationHarness()
    (started,) = world.imports()
    world.report_export(bytes_behind=5)
    world.report_export(bytes_behind=5, pause_version=started.pause_version)
    world.advance(PAUSE_TIMEOUT_MS + 10)
    (renewed,) = world.imports()
    assert (renewed.import_id, renewed.pause_version > started.pause_version) == (started.import_id, True)
    # A report about the previous pause is ignored.
    world.report_export(pause_version=started.pause_version, is_caught_up=True)
    assert not world.migrations[0].is_done
    world.advance(PAUSE_TIMEOUT_MS)
    assert world.last_directive.pause_version == renewed.pause_version
    world.report_export(pause_version=renewed.pause_version, is_caught_up=True)
    assert world.migrations[0].has_succeeded


def test_migration_fails_after_repeated_pause_timeouts():
    world = MigrationHarness()
    for _ in range(400):
        (started,) = world.imports() or (None,)
        if started is None:
            break
        world.report_export(pause_version=started.pause_version)
        world.advance(250)
    world.advance(1_000)
    assert world.migrations[0].problem == TARGET_TOO_SLOW_ERROR
    assert world.shard(0).slots == (SlotRange(0, 5460),)


def test_migration_restarts_after_a_lost_connection():
    world = MigrationHarness()
    (started,) = world.imports()
    world.report_export(keys_total=10, keys_sent=5, problem="connection closed")
    assert world.imports() == ()
    world.advance(1_500)
    (retried,) = world.imports()
    assert retried.import_id != started.import_id
    assert world.last_directive.import_id == retried.import_id


@pytest.mark.parametrize(("problem", "tries"), [("connection closed", 5), ("OOM command not allowed", 1)])
def test_migration_fails_after_a_limited_number_of_attempts(problem, tries):
    world = MigrationHarness()
    import_ids = set()
    while not world.migrations[0].is_done:
        import_ids |= {each.import_id for each in world.imports()}
        world.report_export(problem=problem)
        world.advance(500)
    assert (world.migrations[0].problem, len(import_ids)) == (problem, tries)
    assert world.imports() == ()


@pytest.mark.parametrize("index", [0, 1])
def test_migration_restarts_after_a_failover_on_either_side(index):
    world = MigrationHarness()
    (started,) = world.imports()
    world.report_export(keys_total=10, keys_sent=10)
    world.exit_node(index)
    assert not world.migrations[0].is_done
    world.start(index, run=2)
    world.advance(5_000)
    (retried,) = world.imports()
    assert retried.import_id != started.import_id
    assert world.last_directive.incarnation == world.shard(0).primary


def test_migration_fails_if_a_primary_is_down_beyond_the_stall_timeout():
    world = MigrationHarness()
    world.exit_node(1)
    world.advance(STALL_TIMEOUT_MS - 1_000)
    assert not world.migrations[0].is_done
    world.advance(2_000)
    assert world.migrations[0].problem == "the source or target shard has no primary"


def test_migration_fails_if_the_target_shard_is_removed():
    world = MigrationHarness()
    world.migrations[0].cancel()
    world.advance(500)
    joined = attrs.evolve(world.host.cluster_map.members[0], node_id=node_id(9), shard_id="9" * 40)
    world.host.propose(AddMember(member=joined), now_ms=world.now_ms)
    requested = world.host.begin_migration(
        Transfer(source=world.shard(0).shard_id, target="9" * 40, slots=MOVED), now_ms=world.now_ms
    )
    assert requested is not None
    world.host.propose(RemoveShard(shard_id="9" * 40), now_ms=world.now_ms)
    world.advance(500)
    assert requested.problem == "the source or target shard no longer exists"


def test_cancelled_migration_leaves_no_import_state():
    world = MigrationHarness()
    world.migrations[0].cancel()
    world.advance(500)
    assert world.migrations[0].problem == CANCELLED_ERROR
    assert world.imports() == ()


def test_new_coordinator_aborts_the_imports_of_its_predecessor():
    world = MigrationHarness()
    assert world.imports()
    successor = HostHarness(cluster_map=world.host.cluster_map)
    successor.advance(1_000)
    assert successor.shard(1).imports == ()


def test_migrations_are_serialized_per_source_shard():
    world = MigrationHarness()
    queued = world.request_migration(0, 2, (SlotRange(200, 299),))
    concurrent = world.request_migration(2, 1, (SlotRange(16_000, 16_000),))
    assert {each.source for each in world.imports(1)} == {world.shard(0).shard_id, world.shard(2).shard_id}
    assert world.imports(2) == ()
    world.migrations[0].cancel()
    world.advance(1_000)
    (started,) = world.imports(2)
    assert started.slots == queued.slots
    assert not concurrent.is_done


@pytest.mark.parametrize(
    ("source", "target", "slots", "problem"),
    [
        (2, 1, (SlotRange(5, 5),), "the source shard does not own all of the slots"),
        (2, 2, (SlotRange(5, 5),), "the source shard does not own all of the slots"),
        (2, 1, (), "there are no slots to migrate"),
    ],
)
def test_invalid_migration_is_rejected_immediately(source, target, slots, problem):
    assert MigrationHarness().request_migration(source, target, slots).problem == problem


def test_migration_waits_for_a_switchover_of_the_source():
    world = HostHarness()
    world.start_all()
    for index in range(6):
        upstream = None if index < 3 else world.shard(index).primary_run_id
        world.report_state(index, replication_id="first", offset=10, upstream_run_id=upstream)
    first, second = world.shard(0).shard_id, world.shard(1).shard_id
    switchover = world.host.begin_switchover(first, None, now_ms=world.now_ms)
    requested = world.host.begin_migration(
        Transfer(source=first, target=second, slots=MOVED), now_ms=world.now_ms
    )
    assert requested is not None
    world.advance(1_000)
    assert switchover is not None
    assert switchover.outcome is None
    assert world.shard(1).imports == ()
    world.advance(6_000)
    assert switchover.outcome is not None
    assert world.shard(1).imports


@pytest.mark.parametrize(("ack_replicas", "problem"), [(1, ""), (0, migration.UNCOUNTED_REPLICA_ERROR)])
def test_migration_with_fewer_acks_fails_if_a_shard_has_more_replicas(ack_replicas: int, problem: str):
    world = ReplicatedMigrationHarness()
    world.migration.ack_replicas = ack_replicas
    world.report_export(bytes_behind=1)
    assert (world.migration.problem, bool(world.shard(1).imports)) == (problem, not problem)
