"""Handles requests to add, move and remove nodes by changing the cluster map."""

from collections import deque
from collections.abc import Callable, Collection, Sequence

import trio

from pycluster.bus.runner.runner import COMMIT_TIMEOUT_S, HostRunner
from pycluster.cluster.consensus.persistent_state import add_member_changes
from pycluster.cluster.map.changes import Change, apply_changes
from pycluster.cluster.map.cluster_map import ClusterMap, HostId
from pycluster.cluster.map.member_changes import RemoveShard
from pycluster.cluster.messages.membership import AddNodesRequest, RemoveNodesRequest
from pycluster.cluster.view import NodeId, ShardId
from pycluster.runtime import clock

FORGOTTEN_NODES_MAX = 1_000


class MemberHandler:
    """Handles membership changes. Each method returns an error message, or an empty string on success."""

    def __init__(self, runner: HostRunner) -> None:
        self._runner = runner
        self._forgotten: deque[NodeId] = deque(maxlen=FORGOTTEN_NODES_MAX)

    async def add_nodes(self, request: AddNodesRequest, host_id: HostId) -> str:
        """Add a host's nodes to the cluster."""
        wanted = {planned.node_id for planned in request.nodes}
        cluster_map = self._runner.host.cluster_map
        changes = add_member_changes(cluster_map, request.nodes, host_id, new_id=clock.new_node_id)
        return await self._commit(changes, lambda cluster_map: wanted <= cluster_map.members_by_id.keys())

    async def remove_nodes(self, request: RemoveNodesRequest) -> str:
        """Remove nodes: first the replicas of shards that remain, then entire shards."""
        cluster_map = self._runner.host.cluster_map
        leaving = {node_id: shard for node_id in request.nodes if (shard := cluster_map.shard_of(node_id))}
        removed_shards = {
            shard.shard_id: shard for node_id, shard in leaving.items() if shard.primary_id == node_id
        }
        for shard in removed_shards.values():
            members = cluster_map.members_by_shard[shard.shard_id]
            if staying := [
                cluster_map.display_names_by_id[each.node_id]
                for each in members
                if each.node_id not in leaving
            ]:
                return f"{', '.join(staying)} would be left without a primary"
        for node_id, shard in leaving.items():
            if shard.shard_id not in removed_shards and (problem := await self.move_replica(node_id, None)):
                return problem
        removals = [
            RemoveShard(shard_id=shard_id, drops_data=request.drops_data) for shard_id in removed_shards
        ]
        return await self._commit(removals, lambda cluster_map: not _any_is_member(leaving, cluster_map))

    async def forget(self, node_id: NodeId) -> str:
        """Remove a node for ``CLUSTER FORGET``. Idempotent, because tools send the command to every other
        node in turn.

        If the node is a primary without slots, its replicas move to the shards with the fewest nodes.
        """
        cluster_map = self._runner.host.cluster_map
        shard = cluster_map.shard_of(node_id)
        if shard is None:
            return "" if node_id in self._forgotten else f"Unknown node {node_id}"
        if shard.primary_id == node_id and not shard.slots:
            for replica in cluster_map.members_by_shard[shard.shard_id]:
                target_shard = _smallest_shard(self._runner.host.cluster_map)
                if replica.node_id != node_id and (
                    problem := await self.move_replica(replica.node_id, target_shard)
                ):
                    return problem
        problem = await self.remove_nodes(RemoveNodesRequest(nodes=(node_id,)))
        if not problem:
            self._forgotten.append(node_id)
        return problem

    async def move_replica(self, node_id: NodeId, shard_id: ShardId | None) -> str:
        """Move a replica to another shard, or remove it from the cluster if `shard_id` is None."""
        if not await self._runner.wait_until_coordinator():
            return self._runner.commit_error
        with self._runner.handling_events() as host:
            move = host.begin_replica_move(node_id, shard_id, now_ms=clock.boottime_ms())
        if move is None:
            return self._runner.commit_error
        await self._runner.wait_until(lambda: move.is_done)
        return move.problem

    async def _commit(self, changes: Sequence[Change], is_done: Callable[[ClusterMap], bool]) -> str:
        """Propose changes and wait until they are committed."""
        _, refused = apply_changes(self._runner.host.cluster_map, changes)
        if refused:
            return refused[0][1]
        if changes and await self._runner.wait_until_coordinator():
            with self._runner.handling_events() as host:
                for change in changes:
                    host.propose(change, now_ms=clock.boottime_ms())
            with trio.move_on_after(COMMIT_TIMEOUT_S):
                await self._runner.wait_until(lambda: is_done(self._runner.host.cluster_map))
        return "" if is_done(self._runner.host.cluster_map) else self._runner.commit_error


def _smallest_shard(cluster_map: ClusterMap) -> ShardId | None:
    """Return the slot-owning shard with the fewest nodes."""
    candidates = (shard.shard_id for shard in cluster_map.shards if shard.slots)
    return min(candidates, key=lambda each: (len(cluster_map.members_by_shard[each]), each), default=None)


def _any_is_member(nodes: Collection[NodeId], cluster_map: ClusterMap) -> bool:
    return any(node_id in cluster_map.members_by_id for node_id in nodes)
