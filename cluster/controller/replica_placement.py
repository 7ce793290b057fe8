"""Replica placement: chooses which shards the nodes of a joining host replicate."""

from collections import Counter

from pycluster.cluster.map.cluster_map import ClusterMap, HostId, ShardRecord
from pycluster.cluster.view import NodeId


def primaries_to_replicate(
    cluster_map: ClusterMap, host_id: HostId, count: int, *, zone: str = ""
) -> list[NodeId]:
    """Choose a primary to replicate for each of `count` new nodes on a host.

    Shards without a node in the host's `zone` come first, and among them those that span the fewest zones.
    Then come the shards that span the fewest hosts, and those with the fewest nodes. Nodes of the same host
    replicate different shards while there are enough shards. The list is empty if no shard has slots or a
    plain port.
    """
    shards = _replicable_shards(cluster_map)
    hosts = {
        shard.shard_id: Counter(member.host_id for member in cluster_map.members_by_shard[shard.shard_id])
        for shard in shards
    }
    zones = {
        shard.shard_id: {cluster_map.hosts_by_id[each].zone for each in hosts[shard.shard_id]}
        for shard in shards
    }
    chosen: list[NodeId] = []
    for _ in range(count if shards else 0):
        least_replicated = min(
            shards,
            key=lambda shard: (
                hosts[shard.shard_id][host_id],
                zone in zones[shard.shard_id],
                len(zones[shard.shard_id]),
                len(hosts[shard.shard_id]),
                hosts[shard.shard_id].total(),
            ),
        )
        hosts[least_replicated.shard_id][host_id] += 1
        chosen.append(least_replicated.primary_id)
    return chosen


def replicable_shard_count(cluster_map: ClusterMap) -> int:
    """Return the number of nodes needed for one replica of every shard that has slots or a plain port."""
    return len(_replicable_shards(cluster_map))


def _replicable_shards(cluster_map: ClusterMap) -> list[ShardRecord]:
    return [shard for shard in cluster_map.shards if shard.slots or shard.plain_port]
