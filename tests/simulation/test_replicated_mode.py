"""Replicated mode: a write waits for one in-sync replica on another host, if the committed set has one.

The simulator checks S4 after every step, so each test also shows that no answered write is lost.
"""

from collections.abc import Callable
from typing import Any
from unittest.mock import patch

import pytest
from simulation.invariants import InvariantViolationError
from simulation.processes import SimulatedNode
from simulation.scenario_helpers import (
    coordinator_of,
    fail_over_by_partition,
    isolate,
    newest_cluster_map,
    primary_of,
    request_switchover,
    start_cluster,
    wait,
)
from simulation.world import NODE_TIMEOUT_MS, World
from simulation.zone_world import kill_zone, start_zoned_cluster

from pycluster.cluster.controller import in_sync_set
from pycluster.cluster.map.changes import ChangeInSyncSet
from pycluster.cluster.map.cluster_map import ShardRecord
from pycluster.cluster.shard_mode import HOST_MODE, Consistency, ShardMode

AT_ONCE_MS = 150
"""The time for a report, a handshake, a commit and the next write."""


def cluster(seed: int = 1, **options: object) -> World:
    """A world with one shard, by default with a primary and a replica on two of three hosts."""
    return start_cluster(seed, **{"shards": 1, "is_replicated": True, **options})


def cluster_with_replica_on_the_coordinator() -> World:
    world = cluster()
    if primary(world).host_id == coordinator_of(world).host_id:
        request_switchover(world, shard(world).shard_id)
        world.advance(NODE_TIMEOUT_MS)
    assert replica(world).host_id == coordinator_of(world).host_id
    return world


def shard(world: World) -> ShardRecord:
    return newest_cluster_map(world).shards[0]


def primary(world: World) -> SimulatedNode:
    return primary_of(world, shard(world).shard_id)


def replica(world: World) -> SimulatedNode:
    process = world.process(shard(world).in_sync_set[0])
    assert process is not None
    return process


def wait_for_reply(world: World, timeout_ms: float) -> None:
    """Wait until a primary has answered a write that is sent from now on."""
    earlier = max(world.accepted_by)

    def has_reply() -> bool:
        return any(writes[-1] > earlier for writes in world.invariants.acked_writes.values() if writes)

    wait(world, has_reply, timeout_ms, "a write")


def wait_for_set(world: World, size: int, timeout_ms: float = 1_000) -> None:
    wait(world, lambda: len(shard(world).in_sync_set) == size, timeout_ms, "the in-sync set had to change")


def report(world: World, *processes: SimulatedNode) -> None:
    for process in processes:
        world.hosts[process.host_id].deliver_state(process)
        world.hosts[process.host_id].run_core()


def test_cut_off_primary_answers_no_write_and_its_replica_is_promoted():
    world = cluster()
    old, length = primary(world), len(primary(world).log)
    fail_over_by_partition(world, shard(world).shard_id)
    assert old.confirmed_offset <= length < len(old.log)
    wait_for_reply(world, AT_ONCE_MS)


@pytest.mark.parametrize("fault", ["crash", "deaf"])
def test_loss_of_the_primarys_host_does_not_shrink_the_set(fault):
    world = cluster_with_replica_on_the_coordinator()
    old, successor = primary(world), replica(world)
    if fault == "crash":
        world.hosts[old.host_id].destroy()
    else:
        # Its reports still reach the coordinator, and show that the replica lags.
        world.network.cuts |= {(each, old.host_id) for each in world.hosts if each != old.host_id}
    wait(world, lambda: successor.may_write, 3 * NODE_TIMEOUT_MS, "the primary's host was lost")


@pytest.mark.parametrize("departure", ["exit", "stop"])
def test_departing_replica_leaves_the_set_at_once(departure):
    world = cluster()
    leaving = replica(world)
    if departure == "exit":
        world.kill(leaving.incarnation, restart=False)
    else:
        leaving.is_stopping = leaving.is_slow = True
        report(world, leaving)
    wait_for_reply(world, AT_ONCE_MS)
    world.advance(500)
    assert shard(world).in_sync_set == ()


def test_silent_replica_leaves_the_set_within_the_node_timeout_and_rejoins():
    world = cluster()
    silent = replica(world)
    silent.is_slow = True
    world.advance(NODE_TIMEOUT_MS * 0.75)
    assert shard(world).in_sync_set == (silent.incarnation,)
    wait_for_reply(world, NODE_TIMEOUT_MS * 0.25 + AT_ONCE_MS)
    silent.is_slow = False
    wait_for_set(world, 1)


def test_writes_resume_after_the_coordinator_is_lost_with_the_only_replica():
    world = cluster_with_replica_on_the_coordinator()
    isolate(world, coordinator_of(world))
    wait_for_reply(world, NODE_TIMEOUT_MS * 1.5)


def test_replica_that_exits_during_its_join_does_not_block_writes():
    world = cluster()
    node, joining = primary(world), replica(world)
    joining.is_slow = True
    wait_for_set(world, 0, 2 * NODE_TIMEOUT_MS)
    joining.is_slow = False
    wait(world, lambda: node.proposal is not None, 1_000, "the replica resumed", step_ms=0.1)
    joining.is_slow = True
    world.kill(joining.incarnation, restart=False)
    world.advance(AT_ONCE_MS)
    wait_for_reply(world, AT_ONCE_MS)


def test_replica_outside_the_set_does_not_replace_an_unreachable_primary():
    world = cluster()
    old, lagging = primary(world), replica(world)
    lagging.is_slow = True
    wait_for_set(world, 0, 2 * NODE_TIMEOUT_MS)
    isolate(world, world.hosts[old.host_id])
    lagging.is_slow = False
    world.advance(4 * NODE_TIMEOUT_MS)
    assert shard(world).primary == old.incarnation
    world.network.cuts.clear()
    wait_for_reply(world, NODE_TIMEOUT_MS)


def test_restarted_primary_does_not_wait_for_the_lost_host_of_a_former_member():
    world = cluster()
    world.hosts[replica(world).host_id].destroy()
    wait_for_reply(world, 2 * NODE_TIMEOUT_MS)
    world.advance(NODE_TIMEOUT_MS)
    world.kill(primary(world).incarnation)
    wait_for_reply(world, NODE_TIMEOUT_MS)


def test_rolling_restart_delays_no_write_for_long():
    world = cluster()
    for node_id in [*world.members] * 2:
        [process] = [each for each in world.live_processes() if each.incarnation.node_id == node_id]
        world.restart_gracefully(process)
        for _ in range(10):
            wait_for_reply(world, 2 * AT_ONCE_MS)
        world.advance(1_000)
        assert len(shard(world).in_sync_set) == 1


def test_shard_fails_over_after_it_has_lost_the_primary_and_a_replica_with_their_zone():
    world = start_zoned_cluster(1, "aabbc", shards=1, replicas=2, is_replicated=True)
    kill_zone(world, "a")
    wait_for_reply(world, 3 * NODE_TIMEOUT_MS)


def test_shard_within_one_host_stays_eventual():
    assert shard(cluster(hosts=1)).mode == HOST_MODE


def test_map_records_the_settings_that_differ_from_the_hosts():
    world = cluster(hosts=1)
    world.mode = ShardMode(consistency=Consistency.ACKNOWLEDGED, fsync_always=True)
    report(world, *world.live_processes())
    world.advance(AT_ONCE_MS)
    rules = world.rules.for_shard(shard(world))
    assert (rules.ack_replicas, rules.fsync_always) == (1, True)


def _commit_at_once(entry: ShardRecord, desired: tuple[Any, ...], *_args: object) -> ChangeInSyncSet | None:
    change = ChangeInSyncSet(shard_id=entry.shard_id, entry_version=entry.entry_version, in_sync_set=desired)
    return None if desired == entry.in_sync_set else change


def _committed_set_only(
    node: SimulatedNode, entry: ShardRecord, awaited: Callable[..., list[Any]] = SimulatedNode.awaited_sets
) -> list[Any]:
    return awaited(node, entry)[:1]


@pytest.mark.extended
@pytest.mark.parametrize(
    "mutation",
    [
        (in_sync_set, "next_handshake_step", _commit_at_once),
        (SimulatedNode, "awaited_sets", _committed_set_only),
    ],
    ids=["replica-joins-without-the-handshake", "primary-does-not-wait-for-a-joining-replica"],
)
def test_join_loses_answered_writes_without_each_half_of_the_handshake(mutation):
    def rejoin_repeatedly() -> None:
        world = cluster()
        for _ in range(30):
            world.kill(replica(world).incarnation)
            wait_for_set(world, 0)
            wait_for_set(world, 1)

    rejoin_repeatedly()
    with patch.object(*mutation), pytest.raises(InvariantViolationError, match="S4"):
        rejoin_repeatedly()
