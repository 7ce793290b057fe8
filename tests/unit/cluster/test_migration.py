"""Slot migration in the coordinator: the directives of each step, and the handling of failures."""

import attrs
import pytest
from unit.cluster.one_host import OneHost
from unit.cluster.plans import node_id, planned_cluster_map, run_id

from pycluster.cluster.controller import migration
from pycluster.cluster.controller.migration import (
    CANCELLED,
    PAUSE_TIMEOUT_MS,
    STALL_TIMEOUT_MS,
    TOO_BUSY,
    Migration,
)
from pycluster.cluster.controller.replica_balancer import ORPHAN_TIMEOUT_MS
from pycluster.cluster.map.member_changes import AddMember, RemoveShard
from pycluster.cluster.map.rebalancing import Transfer
from pycluster.cluster.messages.incarnations import ExportDirective, ExportReport
from pycluster.cluster.slots import SlotRange
from pycluster.cluster.view import SlotImport

MOVED = (SlotRange(0, 99),)


class Moving(OneHost):
    """Three shards with a primary each, and a requested migration from the first to the second."""

    def __init__(self) -> None:
        super().__init__(cluster_map=planned_cluster_map(3, 0))
        for index in range(3):
            self.start(index, supports_migration=True)
        self.wishes = [self.wish(0, 1)]

    def wish(self, source: int, target: int, slots: tuple[SlotRange, ...] = MOVED) -> Migration:
        """Request a migration between the shards of two nodes."""
        transfer = Transfer(
            source=self.shard(source).shard_id, target=self.shard(target).shard_id, slots=slots
        )
        begun = self.host.begin_migration(transfer, now_ms=self.now_ms)
        assert begun is not None
        self.settle()
        return begun

    @property
    def wanted(self) -> ExportDirective:
        """The latest export directive."""
        return self.exports[-1]

    def imports(self, index: int = 1) -> tuple[SlotImport, ...]:
        """Return the imports of a node's shard."""
        return self.shard(index).imports

    def tell(self, index: int = 0, run: int = 1, **report: object) -> None:
        """Report the source's progress on the latest export directive."""
        said = ExportReport(import_id=self.wanted.import_id, **report)  # type: ignore[arg-type]
        self.say(index, run, supports_migration=True, export=said)


def test_migration_completes_when_the_target_has_caught_up():
    world = Moving()
    (begun,) = world.imports()
    assert (world.wanted.import_id, world.wanted.target, world.wanted.pause_version) == (
        begun.import_id,
        node_id(1),
        0,
    )
    world.tell(keys_total=10, keys_sent=9)
    assert world.wanted.pause_version == 0
    world.tell(keys_total=10, keys_sent=10, bytes_behind=migration.CUTOVER_BYTES + 1)
    assert world.wanted.pause_version == 0
    world.tell(keys_total=10, keys_sent=10, bytes_behind=100)
    assert world.wanted.pause_version == begun.pause_version
    world.tell(keys_total=10, keys_sent=10, pause_version=begun.pause_version)
    assert not world.wishes[0].is_done
    world.tell(keys_total=10, keys_sent=10, pause_version=begun.pause_version, is_caught_up=True)
    assert world.wishes[0].has_succeeded
    assert world.shard(0).slots == (SlotRange(100, 5460),)
    assert world.shard(1).slots == (SlotRange(0, 99), SlotRange(5461, 10922))
    assert world.imports() == ()


class MovingToReplica(OneHost):
    """Two shards with a replica each, and a migration whose keys have all been sent to the second shard."""

    def __init__(self) -> None:
        super().__init__(cluster_map=planned_cluster_map(4, 1))
        for index in range(4):
            self.start(index, supports_migration=True)
        transfer = Transfer(source=self.shard(0).shard_id, target=self.shard(1).shard_id, slots=MOVED)
        begun = self.host.begin_migration(transfer, now_ms=self.now_ms)
        assert begun is not None
        self.wish = begun
        self.settle()
        self.tell()

    @property
    def pause(self) -> int:
        """The pause version of the latest export directive; 0 if writes are not to be paused."""
        return self.exports[-1].pause_version

    def tell(self, **report: object) -> None:
        """Report that the source has sent all keys."""
        said = ExportReport(import_id=self.exports[-1].import_id, keys_total=9, keys_sent=9, **report)  # type: ignore[arg-type]
        self.say(0, supports_migration=True, export=said)


def test_cutover_waits_until_the_target_has_an_in_sync_replica():
    world = MovingToReplica()
    world.pass_time(5_000)
    assert world.pause == 0
    world.say(3, upstream_run_id=run_id(1))
    world.pass_time(1_000)
    assert world.pause > 0
    assert not world.wish.is_done


def test_cutover_waits_for_an_exited_replica_until_the_orphan_timeout():
    world = MovingToReplica()
    world.end(3)
    world.pass_time(ORPHAN_TIMEOUT_MS - 500)
    assert world.pause == 0
    world.start(3, run=2)
    world.pass_time(ORPHAN_TIMEOUT_MS + 500)
    assert world.pause == 0
    world.end(3, run=2)
    world.pass_time(ORPHAN_TIMEOUT_MS + 500)
    assert world.pause > 0


def test_cutover_is_held_if_the_last_in_sync_replica_exits_during_the_pause():
    world = MovingToReplica()
    world.say(3, upstream_run_id=run_id(1))
    world.pass_time(500)
    assert world.pause > 0
    world.end(3)
    world.start(3, run=2)
    while world.shard(1).in_sync_set:
        world.pass_time(100)
    (begun,) = world.shard(1).imports
    world.tell(pause_version=begun.pause_version, is_caught_up=True)
    assert not world.wish.is_done
    world.say(3, run=2, upstream_run_id=run_id(1))
    assert world.wish.has_succeeded


def test_cutover_threshold_is_raised_under_heavy_load():
    world = Moving()
    (begun,) = world.imports()
    world.tell(keys_total=10, keys_sent=10, bytes_behind=migration.CUTOVER_BYTES_MAX)
    world.pass_time(migration.CUTOVER_WAIT_MS - 50)
    assert world.wanted.pause_version == 0
    world.tell(keys_total=10, keys_sent=10, bytes_behind=migration.CUTOVER_BYTES_MAX + 1)
    world.pass_time(100)
    assert world.wanted.pause_version == 0
    world.tell(keys_total=10, keys_sent=10, bytes_behind=migration.CUTOVER_BYTES_MAX)
    assert world.wanted.pause_version == begun.pause_version


def test_writes_resume_if_the_target_does_not_catch_up_in_time():
    world = Moving()
    (begun,) = world.imports()
    world.tell(bytes_behind=5)
    world.tell(bytes_behind=5, pause_version=begun.pause_version)
    world.pass_time(PAUSE_TIMEOUT_MS + 10)
    (renewed,) = world.imports()
    assert (renewed.import_id, renewed.pause_version > begun.pause_version) == (begun.import_id, True)
    # A report about the previous pause is ignored.
    world.tell(pause_version=begun.pause_version, is_caught_up=True)
    assert not world.wishes[0].is_done
    world.pass_time(PAUSE_TIMEOUT_MS)
    assert world.wanted.pause_version == renewed.pause_version
    world.tell(pause_version=renewed.pause_version, is_caught_up=True)
    assert world.wishes[0].has_succeeded


def test_migration_fails_after_repeated_pause_timeouts():
    world = Moving()
    for _ in range(400):
        (begun,) = world.imports() or (None,)
        if begun is None:
            break
        world.tell(pause_version=begun.pause_version)
        world.pass_time(250)
    world.pass_time(1_000)
    assert world.wishes[0].problem == TOO_BUSY
    assert world.shard(0).slots == (SlotRange(0, 5460),)


def test_migration_restarts_after_a_lost_connection():
    world = Moving()
    (begun,) = world.imports()
    world.tell(keys_total=10, keys_sent=5, problem="connection closed")
    assert world.imports() == ()
    world.pass_time(1_500)
    (again,) = world.imports()
    assert again.import_id != begun.import_id
    assert world.wanted.import_id == again.import_id


@pytest.mark.parametrize(("problem", "tries"), [("connection closed", 5), ("OOM command not allowed", 1)])
def test_migration_fails_after_a_limited_number_of_attempts(problem, tries):
    world = Moving()
    numbers = set()
    while not world.wishes[0].is_done:
        numbers |= {each.import_id for each in world.imports()}
        world.tell(problem=problem)
        world.pass_time(500)
    assert (world.wishes[0].problem, len(numbers)) == (problem, tries)
    assert world.imports() == ()


@pytest.mark.parametrize("index", [0, 1])
def test_migration_restarts_after_a_failover_on_either_side(index):
    world = Moving()
    (begun,) = world.imports()
    world.tell(keys_total=10, keys_sent=10)
    world.end(index)
    assert not world.wishes[0].is_done
    world.start(index, run=2, supports_migration=True)
    world.pass_time(5_000)
    (again,) = world.imports()
    assert again.import_id != begun.import_id
    assert world.wanted.incarnation == world.shard(0).primary


def test_migration_fails_if_a_primary_is_down_beyond_the_stall_timeout():
    world = Moving()
    world.end(1)
    world.pass_time(STALL_TIMEOUT_MS - 1_000)
    assert not world.wishes[0].is_done
    world.pass_time(2_000)
    assert world.wishes[0].problem == "the source or target shard has no primary"


def test_migration_fails_if_the_target_shard_is_removed():
    world = Moving()
    world.wishes[0].cancel()
    world.pass_time(500)
    joined = attrs.evolve(world.host.cluster_map.members[0], node_id=node_id(9), shard_id="9" * 40)
    world.host.propose(AddMember(member=joined), now_ms=world.now_ms)
    wish = world.host.begin_migration(
        Transfer(source=world.shard(0).shard_id, target="9" * 40, slots=MOVED), now_ms=world.now_ms
    )
    assert wish is not None
    world.host.propose(RemoveShard(shard_id="9" * 40), now_ms=world.now_ms)
    world.pass_time(500)
    assert wish.problem == "the source or target shard no longer exists"


def test_cancelled_migration_leaves_no_import():
    world = Moving()
    world.wishes[0].cancel()
    world.pass_time(500)
    assert world.wishes[0].problem == CANCELLED
    assert world.imports() == ()


def test_new_coordinator_aborts_the_imports_of_its_predecessor():
    world = Moving()
    assert world.imports()
    successor = OneHost(cluster_map=world.host.cluster_map)
    successor.pass_time(1_000)
    assert successor.shard(1).imports == ()


def test_migrations_from_one_source_are_serialized_and_others_run_concurrently():
    world = Moving()
    next_in_line = world.wish(0, 2, (SlotRange(200, 299),))
    beside = world.wish(2, 1, (SlotRange(16_000, 16_000),))
    assert {each.source for each in world.imports(1)} == {world.shard(0).shard_id, world.shard(2).shard_id}
    assert world.imports(2) == ()
    world.wishes[0].cancel()
    world.pass_time(1_000)
    (begun,) = world.imports(2)
    assert begun.slots == next_in_line.slots
    assert not beside.is_done


@pytest.mark.parametrize(
    ("source", "target", "slots", "problem"),
    [
        (2, 1, (SlotRange(5, 5),), "the source shard does not own all of the slots"),
        (2, 2, (SlotRange(5, 5),), "the source shard does not own all of the slots"),
        (2, 1, (), "there are no slots to migrate"),
    ],
)
def test_invalid_migration_is_rejected_immediately(source, target, slots, problem):
    assert Moving().wish(source, target, slots).problem == problem


def test_migration_involving_a_node_of_an_older_release_is_rejected():
    world = Moving()
    world.say(2, supports_migration=False)
    assert "older version" in world.wish(2, 1, (SlotRange(16_000, 16_000),)).problem


def test_migration_waits_for_a_switchover_of_the_source():
    world = OneHost()
    world.serve()
    for index in range(6):
        follows = None if index < 3 else world.shard(index).primary_run_id
        world.say(index, supports_migration=True, replication_id="first", offset=10, upstream_run_id=follows)
    first, second = world.shard(0).shard_id, world.shard(1).shard_id
    switchover = world.host.begin_handover(first, None, now_ms=world.now_ms)
    wish = world.host.begin_migration(Transfer(source=first, target=second, slots=MOVED), now_ms=world.now_ms)
    assert wish is not None
    world.pass_time(1_000)
    assert switchover is not None
    assert switchover.outcome is None
    assert world.shard(1).imports == ()
    world.pass_time(6_000)
    assert switchover.outcome is not None
    assert world.shard(1).imports
