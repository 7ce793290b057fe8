"""Handles a node's requests about itself or its shard: a switchover, or a move to another shard."""

from contextlib import suppress

import trio

from pycluster.bus.requests.sessions import SendReply
from pycluster.bus.runner.runner import HostRunner
from pycluster.cluster.controller.switchover import SwitchoverOutcome
from pycluster.cluster.map.cluster_map import Incarnation
from pycluster.cluster.messages.incarnations import MoveRequest, SwitchoverReply, SwitchoverRequest
from pycluster.runtime import clock


async def handle_switchover(
    runner: HostRunner, send: SendReply, incarnation: Incarnation, request: SwitchoverRequest
) -> None:
    """Perform a switchover in the node's shard and send the result."""
    shard = runner.host.cluster_map.shard_of(incarnation.node_id)
    if shard is None:
        # The node has left the cluster but does not know it yet.
        return
    problem = "the bus has just started"
    with runner.handling_events() as host:
        switchover = host.begin_switchover(
            shard.shard_id,
            incarnation.node_id if request.promote_self else None,
            is_forced=request.is_forced,
            now_ms=clock.boottime_ms(),
        )
    if switchover is not None:
        switchover.needs_indexes &= request.needs_indexes
        await runner.wait_until(lambda: switchover.outcome is not None)
        problem = (
            ""
            if switchover.outcome is SwitchoverOutcome.DONE
            else str(switchover.outcome and switchover.outcome.value)
        )
        shard = runner.host.cluster_map.shard_of(incarnation.node_id)
        if (
            not problem
            and request.promote_self
            and shard is not None
            and shard.primary_id != incarnation.node_id
        ):
            # This request joined a switchover that was already in progress.
            problem = "another replica was promoted"
    await _reply(send, request.request_id, problem)


async def handle_move_replica(
    runner: HostRunner, send: SendReply, incarnation: Incarnation, request: MoveRequest
) -> None:
    """Move a replica to another shard and send the result."""
    problem, cluster_map = "no such shard", runner.host.cluster_map
    shard_exists = request.shard_id in cluster_map.shards_by_id
    if shard_exists is not request.creates_shard and incarnation.node_id in cluster_map.members_by_id:
        problem = "the bus has just started"
        with runner.handling_events() as host:
            move = host.begin_replica_move(incarnation.node_id, request.shard_id, now_ms=clock.boottime_ms())
        if move is not None:
            await runner.wait_until(lambda: move.is_done)
            problem = move.problem
    await _reply(send, request.request_id, problem)


async def _reply(send: SendReply, number: int, problem: str) -> None:
    with suppress(trio.BrokenResourceError):
        await send(SwitchoverReply(request_id=number, problem=problem))
