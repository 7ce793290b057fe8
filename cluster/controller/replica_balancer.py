"""Replica migration: reassigns a spare replica to an orphaned shard (a shard with no running replica).

A replica that is only restarting or still syncing is waited for. Otherwise the shard with the most up-to-date
replicas donates a replica, which then syncs from its new primary.
"""

from collections import Counter
from collections.abc import Mapping

import attrs

from pycluster.cluster.controller.incarnation_table import IncarnationTable
from pycluster.cluster.map.cluster_map import ClusterMap, ShardRecord
from pycluster.cluster.view import NodeId, ShardId

ORPHAN_TIMEOUT_MS = 5_000
"""How long a shard must be without a running replica before it receives a replica from another shard."""
DONOR_REPLICAS_MIN = 2
"""The minimum number of up-to-date replicas that a shard must have before it can donate a replica."""


@attrs.frozen
class ReplicaReassignment:
    """A replica and the shard that it should move to."""

    node_id: NodeId
    shard_id: ShardId


class ReplicaBalancer:
    """Tracks how long shards have been orphaned, and chooses replicas for them."""

    def __init__(self) -> None:
        self._orphaned_since_ms: dict[ShardId, int] = {}
        self._wake_ms: int | None = None

    def decide(
        self, cluster_map: ClusterMap, incarnations: IncarnationTable, *, min_replicas_kept: int, now_ms: int
    ) -> ReplicaReassignment | None:
        """Choose a replica to move to an orphaned shard, or return None if no move is due.

        Args:
            cluster_map: The latest committed cluster map.
            incarnations: The reported state of all incarnations.
            min_replicas_kept: The number of up-to-date replicas that the donor shard must keep.
            now_ms: The monotonic time.
        """
        shards = {shard.shard_id: shard for shard in cluster_map.shards if not shard.plain_port}
        members = cluster_map.members_by_shard
        replicas = {
            shard_id: [
                report.incarnation.node_id
                for report in incarnations.up_to_date_replicas(shard, members[shard_id])
            ]
            for shard_id, shard in shards.items()
        }
        donor = max(replicas, key=lambda shard_id: (len(replicas[shard_id]), shard_id), default="")
        can_donate = bool(donor) and len(replicas[donor]) >= max(min_replicas_kept + 1, DONOR_REPLICAS_MIN)
        orphaned = [
            shard_id
            for shard_id, shard in shards.items()
            if can_donate
            and shard.slots
            and shard.primary is not None
            and not has_replicas(cluster_map, shard, incarnations)
        ]
        self._orphaned_since_ms = {each: self._orphaned_since_ms.get(each, now_ms) for each in orphaned}
        due = [each for each in orphaned if now_ms - self._orphaned_since_ms[each] >= ORPHAN_TIMEOUT_MS]
        self._wake_ms = _next_orphan_deadline_ms(self._orphaned_since_ms, now_ms)
        if not due:
            return None
        # Move one replica at a time, so that the next choice sees the effect of this move.
        recipient = min(due)
        self._orphaned_since_ms[recipient] = now_ms
        self._wake_ms = now_ms + ORPHAN_TIMEOUT_MS
        primary_host = cluster_map.members_by_id[shards[recipient].primary_id].host_id
        hosts = {member.node_id: member.host_id for member in members[donor]}
        donor_zones = Counter(map(cluster_map.zone_of, (shards[donor].primary_id, *replicas[donor])))
        # Prefer a replica whose departure leaves the donor in as many zones as before.
        spare = min(
            replicas[donor],
            key=lambda node_id: (
                donor_zones[cluster_map.zone_of(node_id)] == 1,
                cluster_map.zone_of(node_id) == cluster_map.hosts_by_id[primary_host].zone,
                hosts[node_id] == primary_host,
                node_id,
            ),
        )
        return ReplicaReassignment(spare, recipient)

    def next_deadline_ms(self) -> int | None:
        """Return when :meth:`decide` must next be called even if no event occurs."""
        return self._wake_ms


def has_replicas(cluster_map: ClusterMap, shard: ShardRecord, incarnations: IncarnationTable) -> bool:
    """Whether a shard has running replicas, even if they have not synced yet."""
    members = cluster_map.members_by_shard[shard.shard_id]
    reports = (incarnations.get(member.node_id) for member in members if member.node_id != shard.primary_id)
    return any(report is not None and report.is_connected for report in reports)


def _next_orphan_deadline_ms(since_ms: Mapping[ShardId, int], now_ms: int) -> int | None:
    waits = [each + ORPHAN_TIMEOUT_MS for each in since_ms.values() if each + ORPHAN_TIMEOUT_MS > now_ms]
    return min(waits, default=None)
