"""The loss or partition of a whole zone.

The simulator checks its invariants after every step. They disregard the data of partitioned hosts, so these
tests also compare the new primaries' logs with the writes that were acknowledged before the fault.
"""

from collections import Counter
from unittest.mock import patch

import pytest
from simulation.invariants import Invariants
from simulation.processes import SimulatedNode
from simulation.runs import Plan, Run, check_healed
from simulation.scenario_helpers import (
    coordinator_of,
    newest_cluster_map,
    primary_of,
    request_switchover,
    wait,
)
from simulation.world import World
from simulation.zone_world import (
    SETTLE_MS,
    hosts_in,
    kill_zone,
    partition_zone,
    restore_zone,
    start_zoned_cluster,
    wait_for_writes,
)
from support.tiers import RUN_ALL

from pycluster.cluster.controller.view_builder import build_view

pytestmark = pytest.mark.extended

LAYOUTS = {
    "one replica in each other zone": ("abcabc", {"replicas": 2, "ack_replicas": 1}),
    "a replica in the primary's zone": ("aabbcc", {"replicas": 3, "ack_replicas": 1}),
    "uneven zones": ("aaabc", {"replicas": 4, "ack_replicas": 1}),
    "two acknowledgements": ("aabbcc", {"replicas": 4, "ack_replicas": 2}),
    "eventual mode": ("abcabc", {"replicas": 1}),
}
RECOVERY_MARGIN_MS = 500


def voter_zones(world: World) -> list[int]:
    cluster_map = newest_cluster_map(world)
    return sorted(Counter(cluster_map.hosts_by_id[voter].zone for voter in cluster_map.voters).values())


def in_sync_zones(world: World) -> list[str]:
    cluster_map = newest_cluster_map(world)
    return sorted(cluster_map.zone_of(each.node_id) for each in cluster_map.shards[0].in_sync_set)


@pytest.mark.gate_cases(
    "a replica in the primary's zone-True-kill_zone", "a replica in the primary's zone-False-partition_zone"
)
@pytest.mark.parametrize("fault", [kill_zone, partition_zone])
@pytest.mark.parametrize("holds_coordinator", [True, False])
@pytest.mark.parametrize("layout", LAYOUTS)
def test_all_shards_accept_writes_soon_after_a_zone_is_lost(layout, holds_coordinator, fault):
    zones, options = LAYOUTS[layout]
    world = start_zoned_cluster(1, zones, **options)
    zone = next(each for each in zones if (each == coordinator_of(world).zone) is holds_coordinator)
    primaries = {shard.shard_id: primary_of(world, shard.shard_id) for shard in world.cluster_map.shards}
    acknowledged = {shard_id: node.log[: node.confirmed_offset] for shard_id, node in primaries.items()}
    fault(world, zone)
    wait_for_writes(world, world.rules.node_timeout_ms + RECOVERY_MARGIN_MS, lost_zone=zone)
    restore_zone(world, zone)
    check_healed(world)
    for shard_id, writes in acknowledged.items():
        assert primary_of(world, shard_id).log[: len(writes)] == writes


@pytest.mark.parametrize(
    ("zones", "expected"),
    [("abcaaa", [1, 1, 1]), ("ccbbaaa", [1, 2, 2]), ("cbaa", [1, 1, 1]), ("bbaaaa", [2, 3]), ("aaaaa", [5])],
)
def test_voters_spread_over_the_zones(zones, expected):
    assert voter_zones(start_zoned_cluster(1, zones, shards=1, pace=10)) == expected


def test_voters_return_to_a_zone_after_a_long_outage():
    world = start_zoned_cluster(1, "abca", shards=1, pace=100)
    kill_zone(world, "b")
    world.advance(65_000)
    assert voter_zones(world) == [1, 2]
    restore_zone(world, "b")
    world.advance(SETTLE_MS)
    assert voter_zones(world) == [1, 1, 1]


def test_replica_in_the_primary_zone_acknowledges_only_while_no_other_zone_can():
    world = start_zoned_cluster(1, "aabc", shards=1, replicas=2, ack_replicas=1, node_timeout_ms=5_000)
    assert in_sync_zones(world) == ["b"]
    core = hosts_in(world, "c")[0].core
    assert core is not None
    view = build_view(core.cluster_map, core.node_states, version=0)
    assert [(node.zone, node.is_standby) for node in view.nodes] == [("a", False), ("a", True), ("b", False)]
    kill_zone(world, "b")
    wait_for_writes(world, 5_000 + RECOVERY_MARGIN_MS)
    assert in_sync_zones(world) == ["a"]
    restore_zone(world, "b")
    world.advance(3_000)
    assert in_sync_zones(world) == ["b"]


@pytest.mark.parametrize("seed", range(3 if RUN_ALL else 1))
@pytest.mark.parametrize("event", ["zone loss", "crash", "switchover"])
def test_every_write_after_a_change_of_primary_is_confirmed_in_another_zone(event, seed):
    world = start_zoned_cluster(seed, "abbcc", shards=1, replicas=4, ack_replicas=1, pace=2)
    shard_id = world.cluster_map.shards[0].shard_id
    old, checked = primary_of(world, shard_id), []
    handle_reply = Invariants.handle_reply

    def check_reply(invariants: Invariants, primary: SimulatedNode, write: int) -> None:
        holders = [each for each in world.processes_of(shard_id) if write in each.log]
        assert len({world.hosts[each.host_id].zone for each in (primary, *holders)}) > 1
        checked.append(primary)
        handle_reply(invariants, primary, write)

    # Zone c falls behind and reconnects late, so that the new primary and its first replica are in zone b.
    late = [host.host_id for host in hosts_in(world, "c")]
    world.network.blocked |= {(each, other) for each in late for other in world.hosts}
    world.advance(200)
    with patch.object(Invariants, "handle_reply", check_reply):
        if event == "zone loss":
            kill_zone(world, "a")
        elif event == "crash":
            world.kill(old.incarnation)
        else:
            request_switchover(world, shard_id)
        wait(world, lambda: world.primary(shard_id) not in (None, old), 4_000, "the event")
        world.advance(400)
        world.network.blocked.clear()
        world.advance(500)
    assert checked[-1] is not old


@pytest.mark.parametrize("seed", range(6))
def test_random_faults_keep_the_invariants(seed):
    world = start_zoned_cluster(seed, "aabbc", shards=2, replicas=3, ack_replicas=1 + seed % 2)
    Run(Plan(seed=seed, steps=30), world).execute()
