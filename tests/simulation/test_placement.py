"""Automatic placement in the simulator: random runs, and the situations in which a plan must not act."""

import pytest
from simulation.placement_actions import PlacementActions
from simulation.placement_invariants import convergence_problem
from simulation.runs import CONVERGE_MS, Plan, run_plan
from simulation.scenario_helpers import coordinator_of, start_cluster, wait
from simulation.world import World

from pycluster.cluster.map.placement_changes import (
    SetDraining,
    SetPlacement,
    current_goals,
    is_placement_pending,
)
from pycluster.cluster.placement.assessment import describe_weaknesses
from pycluster.cluster.placement.messages import PlacementState

pytestmark = pytest.mark.extended


def start_placed_cluster(replicas: int = 1) -> tuple[World, PlacementActions]:
    world = start_cluster(1, shards=4, replicas=replicas, pace=4.0)
    actions = PlacementActions(world, replicas, [""], lambda: None)
    converge(world)
    return world, actions


def converge(world: World) -> None:
    world.advance(500)
    wait(world, lambda: not convergence_problem(world), CONVERGE_MS, "the change", step_ms=500)


def state_of(world: World) -> PlacementState:
    core = coordinator_of(world).core
    assert core is not None
    assert core.placement is not None
    return core.placement.state(core.cluster_map, 0)


def assignments(world: World) -> object:
    cluster_map = world.invariants.newest
    return cluster_map.members, [(shard.shard_id, shard.slots) for shard in cluster_map.shards]


@pytest.mark.parametrize("ack_replicas", [0, 1])
@pytest.mark.parametrize("seed", range(1, 9))
def test_hosts_and_zones_come_and_go_under_random_faults(seed, ack_replicas):
    run = run_plan(Plan(seed=seed, ack_replicas=ack_replicas, steps=10, is_auto_placement=True))
    assert run.world.invariants.newest.placement.is_auto


def test_host_that_fails_while_voters_are_replaced_keeps_its_in_sync_replicas():
    assert run_plan(Plan(seed=221, steps=10, is_auto_placement=True)).world.invariants.primary_changes


def test_failover_does_not_wait_for_a_host_that_was_declared_lost():
    plan = Plan(seed=422, ack_replicas=1, steps=10, is_auto_placement=True)
    assert run_plan(plan).world.invariants.primary_changes


def test_outage_and_rolling_restart_move_nothing():
    world, _actions = start_placed_cluster(replicas=2)
    before = assignments(world)
    for process in world.live_processes():
        world.restart_gracefully(process)
        world.advance(1_000)
    shard = world.invariants.newest.shards[0]
    replicas = [each for each in world.processes_of(shard.shard_id) if not each.is_primary]
    for process in replicas:
        world.kill(process.incarnation, restart=False)
    world.advance(15_000)
    assert assignments(world) == before
    assert not is_placement_pending(world.invariants.newest)


def test_plan_waits_while_a_node_is_down():
    world, actions = start_placed_cluster()
    process = next(each for each in world.live_processes() if not each.is_primary)
    world.kill(process.incarnation, restart=False)
    actions.join("")
    world.advance(1_000)
    before = assignments(world)
    world.advance(8_000)
    assert assignments(world) == before
    assert "to be up" in state_of(world).waits_for
    world.restart(process.incarnation.node_id)
    converge(world)
    assert sum(bool(shard.slots) for shard in world.invariants.newest.shards) == 4


def test_failing_step_is_reported_and_retried_with_backoff():
    world, actions = start_placed_cluster()
    primary = next(each for each in world.live_processes() if each.is_primary)
    for process in world.live_processes():
        process.rejects_writes = not process.is_primary
        world.hosts[process.host_id].deliver_state(process)
    actions.propose(SetDraining(host_ids=(primary.host_id,)))
    wait(world, lambda: bool(state_of(world).problems), CONVERGE_MS, "the drain began", step_ms=500)
    assert "failed and will be retried: the replica would refuse writes" in state_of(world).problems[0]
    world.advance(20_000)
    version = world.invariants.newest.version
    world.advance(10_000)
    assert world.invariants.newest.version - version <= 4
    for process in world.live_processes():
        process.rejects_writes = False
        world.hosts[process.host_id].deliver_state(process)
    converge(world)
    assert primary.host_id not in world.invariants.newest.hosts_by_id


@pytest.mark.parametrize("is_reported", [True, False], ids=["refusal", "silence"])
def test_port_replica_that_one_host_does_not_start_goes_to_another(is_reported, monkeypatch):
    if not is_reported:
        monkeypatch.setattr("pycluster.cluster.placement.port_replicas.START_TIMEOUT_MS", 5_000)
    world = start_cluster(1, shards=4, replicas=0, pace=4.0)
    actions = PlacementActions(world, 1, [""], lambda: None)
    actions.unresponsive_supervisors = {*world.hosts}
    wait(world, lambda: bool(current_goals(world.invariants.newest)), CONVERGE_MS, "the start", step_ms=500)
    goals = current_goals(world.invariants.newest)
    assert goals is not None
    (replica,) = goals.port_replicas
    actions.unresponsive_supervisors = {replica.host_id}
    if is_reported:
        core = coordinator_of(world).core
        assert core is not None
        assert core.placement is not None
        core.placement.handle_refusal(core.cluster_map, replica, "it is full")
        world.advance(1_000)
        assert current_goals(core.cluster_map) != goals
    converge(world)


def test_no_data_moves_until_a_requested_port_replica_has_started():
    world = start_cluster(1, shards=4, replicas=0, pace=4.0)
    actions = PlacementActions(world, 1, [""], lambda: None)
    actions.unresponsive_supervisors = {*world.hosts}
    before = assignments(world)
    wait(world, lambda: bool(current_goals(world.invariants.newest)), CONVERGE_MS, "the start", step_ms=500)
    world.advance(5_000)
    assert assignments(world) == before
    assert "a replica of port" in state_of(world).waits_for


def grow_from_one_host() -> tuple[World, PlacementActions]:
    """Join two hosts to a host that has both nodes of a port, with two replicas declared."""
    world = start_cluster(1, hosts=1, shards=2, replicas=1, ack_replicas=1, pace=4.0)
    actions = PlacementActions(world, 2, [""], lambda: None)
    for _ in range(2):
        world.advance(1_000)
        actions.join("")
    return world, actions


def test_port_replica_on_the_first_host_is_removed_after_other_hosts_join():
    world, _actions = grow_from_one_host()
    converge(world)
    (port,) = (shard for shard in state_of(world).layout.shards if shard.plain_port)
    assert sorted(node.host_id for node in port.nodes) == sorted(world.hosts)


def test_plan_ends_and_reports_a_surplus_replica_that_its_supervisor_keeps(monkeypatch):
    monkeypatch.setattr("pycluster.cluster.placement.driver.REMOVAL_TIMEOUT_MS", 2_000)
    world, actions = grow_from_one_host()
    actions.unresponsive_supervisors = {world.cluster_map.hosts[0].host_id}
    wait(world, lambda: "surplus" in state_of(world).waits_for, CONVERGE_MS, "the joins", step_ms=500)
    wait(
        world, lambda: not is_placement_pending(world.invariants.newest), CONVERGE_MS, "the wait", step_ms=500
    )
    (weakness,) = describe_weaknesses(state_of(world).layout)
    assert weakness.endswith("is a surplus replica of port 6379; run `rebalance`")
    actions.unresponsive_supervisors = set()
    actions.propose(SetPlacement(is_auto=True, replicas=2))
    converge(world)


def test_cluster_shrinks_to_one_host_that_was_not_the_voter():
    world, actions = start_placed_cluster()
    while len((cluster_map := world.invariants.newest).hosts) > 1:
        actions.propose(SetDraining(host_ids=(coordinator_of(world).host_id,)))
        converge(world)
    assert cluster_map.voters == (cluster_map.hosts[0].host_id,)


@pytest.mark.parametrize("replicas", [1, 2])
def test_shards_that_cannot_acknowledge_writes_after_a_loss_are_merged(replicas):
    world = start_cluster(
        1,
        hosts=replicas + 2,
        has_witness=True,
        shards=replicas + 2,
        replicas=replicas,
        ack_replicas=replicas,
        pace=4.0,
    )
    actions = PlacementActions(world, replicas, [""], lambda: None)
    converge(world)
    assert actions.lose([world.cluster_map.hosts[0].host_id]).startswith("lose")
    converge(world)
    assert sum(bool(shard.slots) for shard in world.invariants.newest.shards) == replicas


def test_manual_placement_restores_the_digest_of_earlier_releases():
    cluster_map = start_cluster(1).invariants.newest
    automatic = SetPlacement(is_auto=True, replicas=1).apply(cluster_map)
    assert automatic.digest != cluster_map.digest
    assert SetPlacement(is_auto=False).apply(automatic).digest == cluster_map.digest
