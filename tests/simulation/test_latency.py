"""Slow disks and slow processes only delay: the invariants hold, and lasting latency allows progress."""

from unittest.mock import Mock

import attrs
import pytest
from simulation.exports import written_slots_in
from simulation.faults import LATENCY_FAULTS
from simulation.latency_faults import Throttle
from simulation.runs import Plan, check_healed, run_plan
from simulation.scenario_helpers import (
    all_replicas_in_sync,
    coordinator_of,
    is_served,
    newest_cluster_map,
    primary_of,
    request_switchover,
    start_cluster,
    wait,
)
from simulation.world import NODE_TIMEOUT_MS
from support.tiers import RUN_ALL, SEED

from pycluster.cluster.controller.delays import delayed_nodes
from pycluster.cluster.controller.switchover import PROBE_TIMEOUT_MS, SwitchoverOutcome
from pycluster.cluster.map.rebalancing import Transfer
from pycluster.cluster.placement.execution import start_step
from pycluster.cluster.placement.steps import Promote
from pycluster.cluster.slots import compress_to_ranges

STALL_MS = 1e9
SEEDS = range(SEED, SEED + (6 if RUN_ALL else 1))
OTHER_FAULTS = (
    *("kill_node", "end_node", "switch_over", "move_slots", "change_settings", "change_voters"),
    *("kill_bus", "crash_host", "cut_link", "cut_off_host", "bad_network"),
)
PLANS = {
    "1-hosts-0-acks": Plan(seed=0, hosts=1, only=(*LATENCY_FAULTS, *OTHER_FAULTS[:5], "kill_bus")),
    "3-hosts-0-acks": Plan(seed=0, only=(*LATENCY_FAULTS, *OTHER_FAULTS)),
    "3-hosts-1-acks": Plan(seed=0, ack_replicas=1, only=(*LATENCY_FAULTS, *OTHER_FAULTS)),
    "5-hosts-2-acks": Plan(seed=0, hosts=5, nodes=9, ack_replicas=2, only=(*LATENCY_FAULTS, *OTHER_FAULTS)),
}


def settled_cluster(seed=SEED, **options):
    world = start_cluster(seed, **options)
    wait(world, lambda: all_replicas_in_sync(world), NODE_TIMEOUT_MS, "the cluster started")
    return world


def shard_on(world, *, is_coordinator):
    """Return the id and the primary of a shard whose primary is, or is not, on the coordinator's host."""
    primaries = {each.shard_id: primary_of(world, each.shard_id) for each in world.cluster_map.shards}
    host_id = coordinator_of(world).host_id
    return next(each for each in primaries.items() if (each[1].host_id == host_id) is is_coordinator)


def stall_disk(world, process):
    host = world.hosts[process.host_id]
    host.disk_ms, host.writes_wait_for_disk = STALL_MS, True


def replicas_of(world, shard_id):
    return [each for each in world.processes_of(shard_id) if not each.is_primary]


@pytest.mark.gate_cases("3-hosts-1-acks")
@pytest.mark.parametrize("plan", PLANS.values(), ids=list(PLANS))
def test_invariants_hold_under_random_latency(plan):
    for seed in SEEDS:
        assert run_plan(attrs.evolve(plan, seed=seed, steps=20)).world.invariants.committed


@pytest.mark.gate_cases("3-1500-equal")
@pytest.mark.parametrize("is_equal", [True, False], ids=["equal", "unequal"])
@pytest.mark.parametrize("disk_ms", [300, 1_500, 10_000])
@pytest.mark.parametrize("hosts", [3, 5])
def test_lost_coordinator_is_replaced_under_lasting_disk_latency(hosts, disk_ms, is_equal):
    for seed in SEEDS[:3]:
        world = settled_cluster(seed, hosts=hosts, shards=hosts, pace=30)
        for host in world.hosts.values():
            host.disk_ms = disk_ms if is_equal else world.rng.uniform(1, disk_ms)
        shard_id, old = shard_on(world, is_coordinator=True)
        world.hosts[old.host_id].destroy()
        wait(
            world,
            lambda: world.primary(shard_id) is not None,  # noqa: B023
            3 * NODE_TIMEOUT_MS + 16 * disk_ms,
            f"the coordinator was lost with seed {seed}",
            step_ms=100,
        )


def test_switchover_succeeds_although_its_commit_takes_longer_than_its_timeout():
    world = settled_cluster(shards=1, pace=10)
    shard_id = world.cluster_map.shards[0].shard_id
    old, coordinator = primary_of(world, shard_id), coordinator_of(world)
    for host in world.hosts.values():
        host.disk_ms = 7_000
    assert coordinator.core is not None
    switchover = coordinator.core.begin_switchover(shard_id, None, now_ms=coordinator.now_ms)
    assert switchover is not None
    coordinator.run_core()
    # The probe, the voters' save of its commit, and the promotion each take one write.
    wait(world, lambda: switchover.outcome is not None, 22_000, "the request", step_ms=100)
    assert switchover.outcome is not None
    assert switchover.outcome.value == "done"
    world.advance(100)
    assert world.primary(shard_id) not in (None, old)


@pytest.mark.parametrize("hosts", [1, 3])
def test_switchover_does_not_pause_the_primary_while_a_quorum_cannot_commit(hosts):
    world = settled_cluster(hosts=hosts, shards=1, has_persistence=False, pace=30)
    world.advance(NODE_TIMEOUT_MS)
    shard_id = world.cluster_map.shards[0].shard_id
    primary, coordinator = primary_of(world, shard_id), coordinator_of(world)
    for host in world.hosts.values():
        host.disk_ms = STALL_MS
    assert coordinator.core is not None
    switchover = coordinator.core.begin_switchover(shard_id, None, now_ms=coordinator.now_ms)
    assert switchover is not None
    coordinator.run_core()
    world.advance(PROBE_TIMEOUT_MS + 100)
    assert world.primary(shard_id) is primary
    # A simulated replica on another host may fall behind first.
    assert switchover.outcome in (SwitchoverOutcome.SLOW_QUORUM, SwitchoverOutcome.NO_REPLICA)


def test_migration_does_not_pause_its_slots_while_a_quorum_cannot_commit():
    world = settled_cluster(hosts=1, shards=3, has_persistence=False, pace=10)
    source, target, *_ = (each for each in newest_cluster_map(world).shards if each.slots)
    coordinator = coordinator_of(world)
    primary, slots = primary_of(world, source.shard_id), [min(written_slots_in(source.slots))]
    assert coordinator.core is not None
    transfer = Transfer(source=source.shard_id, target=target.shard_id, slots=compress_to_ranges(slots))
    migration = coordinator.core.begin_migration(transfer, now_ms=coordinator.now_ms)
    assert migration is not None
    # The disk stalls after the import has been committed, and before the keys have been sent.
    primary.is_stopped = True
    coordinator.run_core()
    world.advance(500)
    assert newest_cluster_map(world).shards_by_id[target.shard_id].imports
    coordinator.disk_ms, primary.is_stopped = 5_000, False
    world.advance(4_000)
    assert not primary.paused_slots
    wait(world, lambda: migration.has_succeeded, 10_000, "the disk resumed", step_ms=100)


def test_cache_is_served_while_all_disks_stall_with_a_pending_commit():
    world = settled_cluster(has_persistence=False, pace=10)
    coordinator, (shard_id, primary) = coordinator_of(world), shard_on(world, is_coordinator=False)
    for host in world.hosts.values():
        host.disk_ms = STALL_MS
    # Removing the replica from the in-sync set needs a commit.
    world.kill(replicas_of(world, shard_id)[0].incarnation, restart=False)
    for _ in range(150):
        world.advance(100)
        assert is_served(world)
    assert (world.coordinator(), world.primary(shard_id)) == (coordinator, primary)
    assert all(host.core and host.core.nodes.state_write_ms >= 10_000 for host in world.hosts.values())


@pytest.mark.parametrize("is_coordinator", [True, False], ids=["coordinator", "other host"])
@pytest.mark.parametrize("ack_replicas", [0, 1])
def test_primary_leaves_a_stalled_disk_within_three_node_timeouts(is_coordinator, ack_replicas):
    world = settled_cluster(ack_replicas=ack_replicas, replicas=2, pace=3)
    shard_id, old = shard_on(world, is_coordinator=is_coordinator)
    stall_disk(world, old)
    world.advance(NODE_TIMEOUT_MS - 100)
    assert world.primary(shard_id) is old
    wait(world, lambda: world.primary(shard_id) not in (None, old), NODE_TIMEOUT_MS, "the stall")
    new = primary_of(world, shard_id)
    assert old.is_alive
    assert new.log[: len(old.log)] == old.log


def test_replica_with_a_stalled_disk_is_not_promoted():
    world = settled_cluster(hosts=5, shards=1, replicas=2, pace=3)
    shard_id = world.cluster_map.shards[0].shard_id
    old, (stalled, healthy) = primary_of(world, shard_id), replicas_of(world, shard_id)
    healthy.no_failover = True
    world.hosts[healthy.host_id].deliver_state(healthy)
    stall_disk(world, old)
    stall_disk(world, stalled)
    world.advance(3 * NODE_TIMEOUT_MS)
    assert world.primary(shard_id) is old
    core = world.hosts[healthy.host_id].core
    assert core is not None
    delays = {each.node_id: each.delays for each in delayed_nodes(core.cluster_map, core.node_states)}
    assert delays.keys() == {old.incarnation.node_id, stalled.incarnation.node_id}
    assert delays[old.incarnation.node_id].write_stall_ms >= 2 * NODE_TIMEOUT_MS
    healthy.no_failover = False
    world.hosts[healthy.host_id].deliver_state(healthy)
    wait(world, lambda: world.primary(shard_id) is healthy, NODE_TIMEOUT_MS, "a replica became ready")


def test_requested_switchover_prefers_the_replica_with_a_fast_disk():
    world = settled_cluster(shards=1, replicas=2, pace=3)
    shard_id = world.cluster_map.shards[0].shard_id
    slow, fast = sorted(replicas_of(world, shard_id), key=lambda each: each.incarnation)
    fast.is_slow = True
    world.hosts[slow.host_id].disk_ms = 1_500
    world.advance(500)
    request_switchover(world, shard_id)
    world.advance(100)
    fast.is_slow = False
    wait(world, lambda: world.primary(shard_id) is fast, NODE_TIMEOUT_MS, "the request")


def test_placement_does_not_promote_a_replica_with_a_slow_disk():
    world = settled_cluster(shards=1, pace=3)
    shard_id = world.cluster_map.shards[0].shard_id
    primary, (replica,) = primary_of(world, shard_id), replicas_of(world, shard_id)
    stall_disk(world, replica)
    world.advance(500)
    coordinator = coordinator_of(world)
    assert coordinator.core is not None
    step = Promote(Mock(shard_id=shard_id), Mock(node_id=replica.incarnation.node_id))
    controller = coordinator.core._duties.controller
    assert controller is not None
    running = start_step(step, controller, Mock(), version=0, now_ms=coordinator.now_ms)
    world.advance(NODE_TIMEOUT_MS)
    assert (running.outcome, world.primary(shard_id)) == ("the replica's disk is slow", primary)


def test_throttled_primary_keeps_its_role():
    world = settled_cluster(shards=1)
    shard_id = world.cluster_map.shards[0].shard_id
    primary = primary_of(world, shard_id)
    stop = Throttle(world).start(primary, 0.9 * NODE_TIMEOUT_MS)
    world.advance(5 * NODE_TIMEOUT_MS)
    stop()
    check_healed(world)
    assert world.primary(shard_id) is primary


def test_only_copy_is_not_killed_while_it_waits_for_its_disk():
    world = settled_cluster(hosts=1, shards=1, replicas=0, pace=30)
    (primary,) = world.live_processes()
    primary.is_in_disk_wait = True
    world.advance(90_000)
    assert primary.is_alive
    core = coordinator_of(world).core
    assert core is not None
    (delayed,) = delayed_nodes(core.cluster_map, core.node_states)
    assert delayed.delays.write_stall_ms >= 85_000
