"""A replica leaves its shard only after the remaining nodes have written their data to disk."""

import pytest
from unit.cluster.one_host import HostHarness
from unit.cluster.plans import incarnation_of, node_id

from pycluster.cluster.controller.replica_move import MOVE_TIMEOUT_MS, ReplicaMove
from pycluster.cluster.map.shard_changes import DissolveShard
from pycluster.cluster.messages.incarnations import SaveReport


def begin_slow_move(*, is_removal: bool = True) -> tuple[HostHarness, ReplicaMove, int]:
    """Return a move whose save outlasts the move's own timeout, with the id of the request."""
    world = HostHarness()
    world.start_all()
    world.report_state(0, save=SaveReport(request_id=1))
    shard_id = None if is_removal else world.shard(1).shard_id
    move = world.host.begin_replica_move(node_id(3), shard_id, now_ms=world.now_ms)
    world.advance(2 * MOVE_TIMEOUT_MS)
    [request] = {each.save for each in world.directives if each.save is not None}
    assert request.nodes == (node_id(0),)
    assert move is not None
    assert not move.is_done
    assert world.shard().in_sync_set == (incarnation_of(3),)
    return world, move, request.request_id


@pytest.mark.parametrize("is_removal", [True, False])
def test_replica_leaves_after_the_save(is_removal: bool) -> None:
    world, move, request_id = begin_slow_move(is_removal=is_removal)
    world.report_state(0, save=SaveReport(request_id=request_id))
    world.advance(1_000)
    assert move.has_moved


def test_replica_stays_if_the_save_fails() -> None:
    world, move, request_id = begin_slow_move()
    world.report_state(0, save=SaveReport(request_id=request_id, problem="the disk is full"))
    world.advance(1_000)
    assert move.problem.endswith("the disk is full")
    assert world.shard().in_sync_set == (incarnation_of(3),)


def test_replica_stays_if_the_move_is_cancelled_during_the_save() -> None:
    world, move, request_id = begin_slow_move()
    move.cancel()
    world.report_state(0, save=SaveReport(request_id=request_id))
    world.advance(1_000)
    assert not move.has_moved
    assert world.shard().in_sync_set == (incarnation_of(3),)


def test_finished_move_is_not_repeated_if_the_node_moves_on_at_once() -> None:
    world = HostHarness()
    world.start_all()
    move = world.host.begin_replica_move(node_id(3), "6" * 40, now_ms=world.now_ms)
    world.settle()
    target = world.shard(1).shard_id
    world.host.propose(DissolveShard(node_id=node_id(3), shard_id=target), now_ms=world.now_ms)
    world.settle()
    world.advance(1_000)
    assert move is not None
    assert (move.has_moved, world.shard(3).shard_id) == (True, target)
