"""Moves a replica to another shard or out of the cluster, after removing it from the in-sync set."""

import attrs

from pycluster.cluster.controller.incarnation_table import IncarnationTable
from pycluster.cluster.map.changes import Change, MoveMember
from pycluster.cluster.map.cluster_map import ClusterMap, ShardRecord
from pycluster.cluster.map.member_changes import RemoveMember
from pycluster.cluster.map.shard_changes import CreateShard
from pycluster.cluster.view import NodeId, ShardId

MOVE_TIMEOUT_MS = 5_000
"""The time limit for the remaining replicas to catch up on writes acknowledged only by the leaving replica.
"""
REPLICA_STILL_NEEDED_ERROR = "the shard needs this replica to acknowledge writes"
NO_OTHER_REPLICA_ERROR = "no other replica of the shard is up to date yet"


@attrs.define(kw_only=True)
class ReplicaMove:
    """One requested replica move. It has finished when `has_moved` or `problem` is set.

    `shard_id` is the destination shard, which is created if it does not exist. None removes the replica from
    the cluster.
    """

    node_id: NodeId
    shard_id: ShardId | None
    deadline_ms: int
    has_moved: bool = False
    problem: str = ""

    @property
    def is_done(self) -> bool:
        """Whether the move has succeeded or failed."""
        return self.has_moved or bool(self.problem)

    def can_leave(self, source: ShardRecord, cluster_map: ClusterMap, incarnations: IncarnationTable) -> bool:
        """Whether the shard can give up this replica: it holds no data, or another replica is up to date."""
        members = cluster_map.members_by_shard[source.shard_id]
        up_to_date = {
            report.incarnation.node_id for report in incarnations.up_to_date_replicas(source, members)
        }
        staying = {member.node_id for member in members} - {source.primary_id, self.node_id}
        # If this is the last replica, or the others are not running, the requester has accepted the lost
        # redundancy.
        others_running = any(incarnations.get(node_id) is not None for node_id in staying)
        holds_data = bool(source.slots or source.plain_port)
        return (
            not holds_data
            or self.node_id not in up_to_date
            or bool(up_to_date & staying)
            or not others_running
        )

    def decide(
        self, source: ShardRecord, cluster_map: ClusterMap, incarnations: IncarnationTable, *, now_ms: int
    ) -> Change | None:
        """Return the change that moves the node, once the node has left the old shard's in-sync set."""
        member = cluster_map.members_by_id.get(self.node_id)
        if (None if member is None else member.shard_id) == self.shard_id:
            self.has_moved = True
        elif now_ms >= self.deadline_ms:
            self.problem = (
                REPLICA_STILL_NEEDED_ERROR
                if self.can_leave(source, cluster_map, incarnations)
                else NO_OTHER_REPLICA_ERROR
            )
        elif all(incarnation.node_id != self.node_id for incarnation in source.in_sync_set):
            if self.shard_id is None:
                return RemoveMember(node_id=self.node_id)
            if self.shard_id not in cluster_map.shards_by_id:
                return CreateShard(node_id=self.node_id, shard_id=self.shard_id)
            return MoveMember(node_id=self.node_id, shard_id=self.shard_id)
        return None
