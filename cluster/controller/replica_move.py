"""Moves a replica to another shard or out of the cluster.

The replica's files may be the newest of its shard, so the remaining nodes first write their data to disk. The
replica then leaves the in-sync set, and finally the shard.
"""

import attrs

from pycluster.cluster.controller.incarnation_table import IncarnationTable
from pycluster.cluster.map.changes import Change, MoveMember
from pycluster.cluster.map.cluster_map import ClusterMap, Incarnation, ShardRecord
from pycluster.cluster.map.member_changes import RemoveMember
from pycluster.cluster.map.shard_changes import CreateShard
from pycluster.cluster.messages.incarnations import NodeDirective, SaveRequest
from pycluster.cluster.view import NodeId, ShardId

MOVE_TIMEOUT_MS = 5_000
"""The time limit for the remaining replicas to catch up on writes acknowledged only by the leaving replica.
"""
REPLICA_STILL_NEEDED_ERROR = "the shard needs this replica to acknowledge writes"
NO_OTHER_REPLICA_ERROR = "no other replica of the shard is up to date yet"
SAVE_INTERRUPTED_ERROR = "a node of the shard failed or changed its role while the shard was saving its data"
CANCELLED_ERROR = "the move was cancelled"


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
    _is_saved: bool = False
    _savers: tuple[Incarnation, ...] = ()
    """The primary, followed by the replicas that write their data too."""
    _save_id: int = 0

    @property
    def is_done(self) -> bool:
        """Whether the move has succeeded or failed."""
        return self.has_moved or bool(self.problem)

    def is_committed_in(self, cluster_map: ClusterMap) -> bool:
        """Whether the cluster map has the node at its destination."""
        member = cluster_map.members_by_id.get(self.node_id)
        return (None if member is None else member.shard_id) == self.shard_id

    def cancel(self) -> None:
        """Fail the move if it still waits for the save. After the save, it ends within seconds."""
        if not self._is_saved and not self.is_done:
            self.problem = CANCELLED_ERROR

    def advance_save(
        self, source: ShardRecord, cluster_map: ClusterMap, incarnations: IncarnationTable, *, now_ms: int
    ) -> NodeDirective | None:
        """Return the directive to send while the remaining nodes have yet to write their data to disk.

        The primary enforces the time limit. :meth:`decide` may be called once the result is None.
        """
        member = cluster_map.members_by_id.get(self.node_id)
        if member is None or member.shard_id == self.shard_id or member.host_id in cluster_map.lost_hosts:
            # The shard loses no usable files, so no save is needed.
            return None
        if self._is_saved or self.is_done or not source.holds_data:
            return None
        assert source.primary is not None, "a failover ends the move"
        report = incarnations.live_report(source.primary)
        state = None if report is None else report.data
        if not self._savers:
            if state is None and now_ms < self.deadline_ms:
                # A bus has just started. An empty directive only requests the primary's report.
                return NodeDirective(incarnation=source.primary)
            staying = [
                each
                for each in cluster_map.members_by_shard[source.shard_id]
                if each is not member and each.host_id not in cluster_map.draining_hosts
            ]
            replicas = (each.incarnation for each in incarnations.up_to_date_replicas(source, staying))
            self._savers, self._save_id = (source.primary, *replicas), self.deadline_ms
        if (
            state is None
            or source.primary != self._savers[0]
            or not all(map(incarnations.live_report, self._savers))
        ):
            self.problem = SAVE_INTERRUPTED_ERROR
        elif state.save is None:
            # A primary that reports no `save` cannot execute the request.
            self._is_saved = True
        elif state.save.request_id != self._save_id:
            request = SaveRequest(
                request_id=self._save_id, nodes=tuple(each.node_id for each in self._savers)
            )
            return NodeDirective(incarnation=source.primary, save=request)
        elif state.save.problem:
            self.problem = f"the replica stays until the other nodes have saved, but {state.save.problem}"
        else:
            self._is_saved, self.deadline_ms = True, now_ms + MOVE_TIMEOUT_MS
        return None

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
        if self.is_done:
            return None
        if self.is_committed_in(cluster_map):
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
