"""Planned steps wait until the node that takes over is ready."""

from typing import Any

import pytest
from unit.cluster.one_host import HostHarness
from unit.cluster.plans import incarnation_of, node_id, planned_cluster_map, run_id
from unit.cluster.test_migration import MigrationHarness

from pycluster.cluster.controller.migration import STALL_TIMEOUT_MS
from pycluster.cluster.controller.readiness import node_backfills, unready_replicas
from pycluster.cluster.controller.switchover import CANDIDATE_WAIT_MS, Switchover, SwitchoverOutcome
from pycluster.cluster.messages.backfills import Backfill
from pycluster.cluster.placement.observation import observe_layout

BUILDING = Backfill(index_ids=(1,), percent=40)
STALLED = Backfill(index_ids=(1,), percent=40, is_stalled=True)


class Shard(HostHarness):
    """A primary, node 0, with an in-sync replica for each of `backfills`."""

    def __init__(self, *backfills: Backfill | None) -> None:
        super().__init__(cluster_map=planned_cluster_map(1 + len(backfills), len(backfills)))
        for index in range(1 + len(backfills)):
            self.start(index)
        for index, backfill in enumerate(backfills, 1):
            self.report_replica(index, backfill)
        self.advance(10_000)
        self.directives.clear()

    def report_replica(self, index: int, backfill: Backfill | None, **data: Any) -> None:
        self.report_state(index, upstream_run_id=run_id(0), offset=10, backfill=backfill, **data)

    def switch_over(self, *, is_forced: bool = False) -> Switchover:
        started = self.host.begin_switchover(
            self.shard().shard_id, None, is_forced=is_forced, now_ms=self.now_ms
        )
        assert started is not None
        self.settle()
        return started

    @property
    def is_pausing(self) -> bool:
        return any(each.pause_version for each in self.directives)

    def awaited(self) -> list[str]:
        backfills = node_backfills(self.host.cluster_map, self.host.node_states)
        return [each.node_id for each in backfills if each.awaited_by == node_id(0)]


@pytest.mark.parametrize(
    ("backfill", "outcome"),
    [(BUILDING, SwitchoverOutcome.INDEXING), (STALLED, SwitchoverOutcome.INDEXING_STALLED)],
)
def test_switchover_fails_without_pausing_writes_if_the_replica_lacks_an_index(backfill, outcome):
    world = Shard(backfill)
    switchover = world.switch_over()
    world.advance(CANDIDATE_WAIT_MS)
    assert (switchover.outcome, world.is_pausing, world.awaited()) == (outcome, False, [node_id(1)])


@pytest.mark.parametrize(
    ("primary", "replica", "outcome"),
    [
        ({"settings_version": 5}, {"settings_version": 4}, SwitchoverOutcome.OUTDATED_SETTINGS),
        ({}, {"write_error": "disk full"}, SwitchoverOutcome.REFUSES_WRITES),
        ({}, {"is_aof_incomplete": True}, SwitchoverOutcome.INCOMPLETE_AOF),
        ({"write_error": "disk full"}, {"is_aof_incomplete": True}, None),
        ({"settings_version": 5}, {"settings_version": 5}, None),
        ({"settings_version": 5}, {"settings_version": None}, None),
        ({"settings_version": None}, {"settings_version": 0}, None),
        ({"write_error": "disk full"}, {"write_error": "disk full"}, None),
    ],
)
def test_switchover_placement_and_status_agree_on_readiness(primary, replica, outcome):
    world = Shard(None)
    world.report_state(0, **primary)
    world.report_replica(1, None, **replica)
    controller = world.host._duties.controller
    assert controller is not None
    cluster_map, incarnations = world.host.cluster_map, controller.incarnations
    [shard] = observe_layout(cluster_map, incarnations, ack_replicas=0).shards
    unready = [each.obstacle for each in unready_replicas(cluster_map, world.host.node_states)]
    switchover = world.switch_over()
    world.advance(CANDIDATE_WAIT_MS)
    assert (switchover.outcome, world.is_pausing) == (outcome, outcome is None)
    assert unready == ([outcome.value] if outcome else [])
    assert shard.nodes[1].is_synced == (outcome in (None, SwitchoverOutcome.REFUSES_WRITES))


def test_forced_switchover_does_not_wait_for_settings():
    world = Shard(None)
    world.report_state(0, settings_version=5)
    world.report_replica(1, None, settings_version=4)
    world.switch_over(is_forced=True)
    assert world.is_pausing


@pytest.mark.parametrize("is_forced", [False, True])
def test_only_a_forced_switchover_tolerates_an_incomplete_aof(is_forced):
    world = Shard(None)
    world.report_replica(1, BUILDING, is_aof_incomplete=True)
    world.switch_over(is_forced=is_forced).needs_indexes = False
    world.advance(CANDIDATE_WAIT_MS)
    assert world.is_pausing == is_forced


def test_switchover_waits_for_a_short_backfill():
    world = Shard(BUILDING)
    world.switch_over()
    world.report_replica(1, None)
    assert world.is_pausing


@pytest.mark.parametrize(("index_ids", "may_switch"), [((1, 2), True), ((2,), False)])
def test_only_indexes_that_the_primary_can_answer_from_are_awaited(index_ids, may_switch):
    world = Shard(BUILDING)
    world.report_state(0, backfill=Backfill(index_ids=index_ids))
    world.switch_over()
    assert (world.is_pausing, not world.awaited()) == (may_switch, may_switch)


def test_forced_switchover_does_not_wait():
    world = Shard(BUILDING)
    world.switch_over(is_forced=True)
    assert world.is_pausing


def test_backfill_that_is_reported_with_the_fence_reinstates_the_primary():
    world = Shard(None)
    version, switchover = world.shard().entry_version, world.switch_over()
    world.report_state(0, pause_version=version, offset=10)
    world.report_replica(1, BUILDING, fence_version=version)
    assert (switchover.outcome, world.shard().primary) == (SwitchoverOutcome.INDEXING, incarnation_of(0))
    assert world.shard().entry_version > version


@pytest.mark.parametrize("is_crash", [False, True])
@pytest.mark.parametrize("backfills", [(BUILDING, None), (None, BUILDING)])
def test_replica_with_complete_indexes_is_preferred(backfills, is_crash):
    world = Shard(*backfills)
    version = world.shard().entry_version
    assert world.awaited() == []
    if is_crash:
        world.exit_node(0, offset=11, counted=10)
    else:
        world.switch_over()
        world.report_state(0, pause_version=version, offset=10)
    for index, backfill in enumerate(backfills, 1):
        world.report_replica(index, backfill, fence_version=version)
    assert world.shard().primary == incarnation_of(1 + backfills.index(None))


def test_crash_failover_does_not_wait():
    world = Shard(BUILDING)
    version = world.shard().entry_version
    world.exit_node(0, offset=10, counted=10)
    world.report_replica(1, BUILDING, fence_version=version)
    assert world.shard().primary == incarnation_of(1)


def test_placement_does_not_count_a_replica_that_lacks_an_index():
    world = Shard(BUILDING, None)
    assert world.host._duties.controller is not None
    layout = observe_layout(
        world.host.cluster_map, world.host._duties.controller.incarnations, ack_replicas=0
    )
    assert {node.node_id for node in layout.shards[0].synced_nodes} == {node_id(0), node_id(2)}


def test_cutover_waits_for_as_long_as_the_backfill_of_the_target_advances():
    world = MigrationHarness()
    world.report_state(1, backfill=BUILDING)
    world.report_export(keys_total=9, keys_sent=9)
    world.advance(2 * STALL_TIMEOUT_MS)
    assert (world.last_directive.pause_version, world.migrations[0].is_done) == (0, False)
    world.report_state(1)
    world.advance(250)
    assert world.last_directive.pause_version > 0


def test_migration_fails_if_the_backfill_of_the_target_stalls():
    world = MigrationHarness()
    world.report_state(1, backfill=STALLED)
    world.advance(1_000)
    assert world.migrations[0].problem.startswith(
        "the target has stopped building its search indexes at 40 %"
    )
    assert world.imports() == ()
