"""The nodes' memory limits in the cluster map. Every node enforces the smallest limit of its shard."""

from collections.abc import Container, Mapping

import attrs

from pycluster.cluster.map.cluster_map import ClusterMap, ShardRecord
from pycluster.cluster.view import NodeId


@attrs.frozen
class SetMemoryLimits:
    """Record the `maxmemory` of members, in bytes by node id. Ids that have left the cluster are skipped."""

    limits: Mapping[NodeId, int]

    def apply(self, draft: ClusterMap) -> ClusterMap:
        members = (
            each
            if (limit := self.limits.get(each.node_id, each.maxmemory_bytes)) == each.maxmemory_bytes
            else attrs.evolve(each, maxmemory_bytes=limit)
            for each in draft.members
        )
        return attrs.evolve(draft, members=tuple(members))


def sets_limit_of(shard: ShardRecord, setting_names: Container[str]) -> bool:
    """Whether these cluster-wide settings include `maxmemory` for all nodes or for the shard's port."""
    return "maxmemory" in setting_names or f"port {shard.plain_port} maxmemory" in setting_names


def without_replaced_limits(draft: ClusterMap, setting_names: Container[str]) -> ClusterMap:
    """Drop the limits that new cluster-wide settings replace.

    A higher `maxmemory` thus applies at once, even if a replica is down: that replica receives it later.
    """
    shards = (shard for shard in draft.shards if sets_limit_of(shard, setting_names))
    replaced = {member.node_id: 0 for shard in shards for member in draft.members_by_shard[shard.shard_id]}
    return SetMemoryLimits(replaced).apply(draft)
