"""A failover keeps every granted lock, or records a loss in the shard's entry.

The simulator checks this as S13 after every step. These tests show that it records no needless loss.
"""

from typing import Any
from unittest.mock import patch

import pytest
from simulation.invariants import InvariantViolationError
from simulation.scenario_helpers import (
    fail_over_by_partition,
    isolate,
    newest_cluster_map,
    primary_of,
    request_switchover,
    start_cluster,
    wait,
)
from simulation.world import NODE_TIMEOUT_MS, World

from pycluster.cluster.controller import in_sync_set
from pycluster.cluster.last_loss import NO_LOSS
from pycluster.cluster.map.changes import ChangeInSyncSet
from pycluster.cluster.map.cluster_map import ShardRecord


def shard(world: World) -> ShardRecord:
    return newest_cluster_map(world).shards[0]


def wait_for_new_primary(world: World) -> None:
    old = shard(world).primary
    wait(world, lambda: shard(world).primary != old, 5 * NODE_TIMEOUT_MS, "the primary failed")
    world.advance(NODE_TIMEOUT_MS * 2)


def crash_all_nodes(world: World) -> None:
    for process in list(world.live_processes()):
        world.kill(process.incarnation)
    wait_for_new_primary(world)


@pytest.mark.parametrize("options", [{}, {"is_replicated": True}, {"ack_replicas": 1}], ids=str)
def test_failover_to_a_confirming_replica_records_no_loss(options):
    world = start_cluster(1, shards=1, **options)
    fail_over_by_partition(world, shard(world).shard_id)
    assert shard(world).last_loss == NO_LOSS


def test_loss_survives_a_switchover_and_a_failover():
    world = start_cluster(1, shards=1, has_persistence=False, evicts_any_key=True)
    crash_all_nodes(world)
    loss = shard(world).last_loss
    assert loss.unix_ms > 0
    request_switchover(world, shard(world).shard_id)
    wait_for_new_primary(world)
    fail_over_by_partition(world, shard(world).shard_id)
    assert shard(world).last_loss == loss


def _cut_off_primary_as_its_replica_joins() -> None:
    world = start_cluster(1, shards=1)
    primary, replica = primary_of(world, shard(world).shard_id), shard(world).in_sync_set[0]
    coordinator = world.coordinator()
    if coordinator is not None and coordinator.host_id == primary.host_id:
        request_switchover(world, shard(world).shard_id)
        wait_for_new_primary(world)
        primary, replica = primary_of(world, shard(world).shard_id), shard(world).in_sync_set[0]
    world.kill(replica)
    wait(world, lambda: not shard(world).in_sync_set, NODE_TIMEOUT_MS, "the replica exited")
    wait(world, lambda: bool(shard(world).in_sync_set), NODE_TIMEOUT_MS, "the restart", step_ms=0.1)
    isolate(world, world.hosts[primary.host_id])
    wait_for_new_primary(world)
    assert shard(world).last_loss == NO_LOSS


def _commit_at_once(entry: ShardRecord, desired: tuple[Any, ...], *_args: object) -> ChangeInSyncSet | None:
    change = ChangeInSyncSet(shard_id=entry.shard_id, entry_version=entry.entry_version, in_sync_set=desired)
    return None if desired == entry.in_sync_set else change


def test_primary_that_is_cut_off_as_its_first_remote_replica_joins_grants_no_lock():
    _cut_off_primary_as_its_replica_joins()
    with (
        patch.object(in_sync_set, "next_handshake_step", _commit_at_once),
        pytest.raises(InvariantViolationError, match="S13"),
    ):
        _cut_off_primary_as_its_replica_joins()
