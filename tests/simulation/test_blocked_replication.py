"""Replication between hosts is blocked while the buses stay connected.

The simulator checks its invariants after every step, so each test also shows that there is one writer at a
time and that no acknowledged write is lost.
"""

from unittest.mock import patch

import attrs
import pytest
from simulation.invariants import InvariantViolationError
from simulation.processes import SimulatedNode
from simulation.runs import Plan, run_plan
from simulation.scenario_helpers import (
    coordinator_of,
    newest_cluster_map,
    primary_of,
    request_switchover,
    start_cluster,
    wait,
)
from simulation.world import World
from support.tiers import RUN_ALL

from pycluster.cluster.controller import partition_failover
from pycluster.cluster.controller.node_health import LocalNodeState, NodeHealth
from pycluster.cluster.controller.replication_health import GRACE_PERIOD_MS, ReplicationHealth
from pycluster.cluster.controller.replication_report import replication_stalls, shards_unable_to_ack
from pycluster.cluster.map.cluster_map import ShardRecord

pytestmark = pytest.mark.extended

FAILOVER_MS = 9_000


def cluster(seed: int = 1, **options: object) -> World:
    """A world with one shard, by default in acknowledged mode with one node on each of three hosts."""
    return start_cluster(seed, **{"shards": 1, "replicas": 2, "ack_replicas": 1, **options})


def shard(world: World) -> ShardRecord:
    return newest_cluster_map(world).shards[-1]


def primary(world: World) -> SimulatedNode:
    return primary_of(world, shard(world).shard_id)


def block(world: World, host_id, *, both_ways=False):
    """Drop the traffic to the node ports of a host, and with `both_ways` also its own connections."""
    for other in world.hosts.keys() - {host_id}:
        world.network.blocked |= {(other, host_id), (host_id, other)} if both_ways else {(other, host_id)}


def wait_for_failover(world: World, old, timeout_ms=FAILOVER_MS):
    wait(
        world,
        lambda: world.primary(shard(world).shard_id) not in (None, old),
        timeout_ms,
        "replication was blocked",
    )


def wait_for_acknowledged_write(world: World):
    node = primary(world)
    length = len(node.log)
    wait(world, lambda: node.confirmed_offset > length, 5_000, "a write")


def reports(world):
    """For each host, what its bus reports: the waits for acknowledgements, and the stalls."""
    cores = [host.core for host in world.hosts.values()]
    return [
        (
            list(shards_unable_to_ack(core.cluster_map, core.node_states).values()),
            [str(stall) for stall in replication_stalls(core.cluster_map, core.node_states)],
        )
        for core in cores
    ]


@pytest.mark.gate_cases(
    "slots-False", "slots-True", "plain-port-True", "two-acknowledgements-False", "fsync-True"
)
@pytest.mark.parametrize("both_ways", [False, True])
@pytest.mark.parametrize(
    "options",
    [{}, {"shards": 2}, {"hosts": 5, "replicas": 3, "ack_replicas": 2}, {"fsync_always": True}],
    ids=["slots", "plain-port", "two-acknowledgements", "fsync"],
)
def test_unreachable_primary_is_replaced_once(options, both_ways):
    world = cluster(**options)
    old = primary(world)
    block(world, old.host_id, both_ways=both_ways)
    wait_for_failover(world, old)
    new = primary(world)
    wait_for_acknowledged_write(world)
    world.advance(12_000)
    assert primary(world) is new
    assert all(not waits and bool(stalls) == both_ways for waits, stalls in reports(world))


@pytest.mark.parametrize("is_importing", [False, True])
def test_replicas_of_an_importing_primary_are_not_reported_as_stalled(is_importing):
    world = cluster(ack_replicas=0)
    core, node_id = world.hosts[primary(world).host_id].core, shard(world).primary_id
    assert core is not None
    state = core.node_states[node_id]
    assert isinstance(state, LocalNodeState)
    assert state.data is not None
    upstream_run_id = state.run_id if is_importing else None
    data = attrs.evolve(state.data, upstream_run_id=upstream_run_id, up_to_date_replicas=())
    nodes, health = NodeHealth([node_id], node_timeout_ms=1_000, now_ms=0), ReplicationHealth(0)
    nodes.node_states[node_id] = attrs.evolve(state, data=data)
    for now_ms in (0, GRACE_PERIOD_MS):
        health.check(nodes, core.cluster_map, core.node_states, now_ms=now_ms)
    assert (nodes.node_states[node_id].replication_fault is None) == is_importing


def test_idle_cluster_fails_over_before_the_next_write():
    world = cluster()
    world.is_idle, old = True, primary(world)
    world.advance(1_000)
    block(world, old.host_id, both_ways=True)
    wait_for_failover(world, old)
    world.is_idle = False
    wait_for_acknowledged_write(world)


def test_sole_replica_is_promoted_only_if_the_old_primary_can_reach_it():
    world = cluster(replicas=1, has_witness=True)
    old, version = primary(world), shard(world).entry_version
    block(world, old.host_id, both_ways=True)
    world.advance(15_000)
    assert shard(world).entry_version == version
    world.network.blocked.clear()
    block(world, old.host_id)
    wait_for_failover(world, old)
    wait_for_acknowledged_write(world)


def test_no_failover_occurs_when_replication_is_blocked_on_all_hosts():
    world = cluster()
    version = shard(world).entry_version
    for host_id in world.hosts:
        block(world, host_id)
    world.advance(30_000)
    assert shard(world).entry_version == version
    for (text,), stalls in reports(world):
        assert "(NOACK): replication from 1.0 to 1.1, 1.2 is blocked" in text
        assert not stalls
    world.network.blocked.clear()
    wait(world, lambda: reports(world) == [([], [])] * 3, 1_000, "replication was unblocked")


def test_eventual_mode_reports_the_stall_on_every_host_without_failover():
    world = cluster(ack_replicas=0)
    old = primary(world)
    block(world, old.host_id)
    world.advance(15_000)
    assert primary(world) is old
    for waits, (stall,) in reports(world):
        assert stall.startswith("slots 0-16383: replication from 1.0 to 1.1, 1.2 is blocked")
        assert not waits


def test_colocated_replica_keeps_writes_available_without_a_failover():
    world = cluster(replicas=3)
    old = primary(world)
    block(world, old.host_id, both_ways=True)
    world.advance(15_000)
    assert primary(world) is old
    wait_for_acknowledged_write(world)
    assert all(stalls and not waits for waits, stalls in reports(world))


def test_slow_replicas_cause_no_failover():
    world = cluster()
    version = shard(world).entry_version
    for node in world.live_processes():
        node.is_slow = True
    world.advance(20_000)
    assert shard(world).entry_version == version
    assert all(waits for waits, _stalls in reports(world))


def test_brief_replication_outage_causes_no_failover():
    world = cluster()
    old = primary(world)
    block(world, old.host_id)
    world.advance(3_000)
    world.network.blocked.clear()
    world.advance(10_000)
    assert primary(world) is old


def test_failover_is_withheld_if_only_a_dead_replica_has_all_acked_writes():
    world = cluster()
    old = primary(world)
    behind, current = (node for node in world.live_processes() if node is not old)
    behind.is_slow = True
    world.advance(500)
    block(world, old.host_id)
    world.kill(current.incarnation, restart=False)
    behind.is_slow = False
    world.advance(20_000)
    assert primary(world) is old


def test_nofailover_replicas_are_not_promoted():
    world = cluster()
    old = primary(world)
    for node in world.live_processes():
        node.no_failover = True
    block(world, old.host_id)
    world.advance(15_000)
    assert primary(world) is old


def test_refused_switchover_does_not_stop_the_probes():
    world = cluster()
    old = primary(world)
    block(world, old.host_id)
    world.advance(1_400)
    request_switchover(world, shard(world).shard_id)
    wait_for_failover(world, old)


def test_repeated_failovers_back_off_exponentially():
    world = cluster()
    times = []
    for _ in range(3):
        old = primary(world)
        world.network.blocked.clear()
        wait(world, lambda: len(shard(world).in_sync_set) == 2, 2_000, "replication was unblocked")
        block(world, old.host_id)
        wait_for_failover(world, old, 25_000)
        times.append(world.timeline.now)
    assert times[1] - times[0] > 9_500
    assert times[2] - times[1] > 19_000


def _block_while_the_primary_ignores_directives(world: World) -> SimulatedNode:
    """Block a primary that does not pause; returns when the coordinator has ended its attempt."""
    old, version = primary(world), shard(world).entry_version
    handle_directive = type(old).handle_directive
    with patch.object(
        type(old),
        "handle_directive",
        lambda node, directive: node is old or handle_directive(node, directive),
    ):
        block(world, old.host_id)
        wait(world, lambda: shard(world).entry_version > version, 15_000, "replication was blocked")
    return old


def test_primary_that_cannot_be_fenced_keeps_its_shard():
    world = cluster()
    old = _block_while_the_primary_ignores_directives(world)
    world.network.blocked.clear()
    assert primary(world) is old
    wait_for_acknowledged_write(world)


def test_new_coordinator_completes_an_interrupted_failover():
    world = cluster(hosts=5)
    old = primary(world)
    block(world, old.host_id)
    wait(world, lambda: old.is_paused, FAILOVER_MS, "replication was blocked", step_ms=0.1)
    coordinator_of(world).start()
    wait_for_failover(world, old, 15_000)
    wait_for_acknowledged_write(world)


def test_invariants_detect_a_promotion_without_fencing():
    def run():
        world = cluster()
        old = primary(world)
        block(world, old.host_id)
        # The old primary keeps its lease, and learns of its successor late.
        with patch.object(
            type(old), "handle_shard", lambda node, entry: node is old or handle_shard(node, entry)
        ):
            world.advance(FAILOVER_MS)

    handle_shard = SimulatedNode.handle_shard
    run()
    with (
        patch.object(partition_failover, "_is_fenced", return_value=True),
        pytest.raises(InvariantViolationError, match="S2"),
    ):
        run()


@pytest.mark.parametrize("seed", (1, 2, 3, 4) if RUN_ALL else (1, 4))
def test_invariants_hold_when_blocked_replication_meets_other_faults(seed):
    only = ("block_replication", "block_replication", "kill_node", "kill_bus", "switch_over", "move_slots")
    run_plan(Plan(seed=seed, nodes=9, ack_replicas=1, steps=12, pause_ms=4_000, only=only))
