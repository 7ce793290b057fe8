"""Closes a port that has its own shard, in the map version that removes it from the cluster's description.

The fact `port N closures` counts how often a port has been closed. Incrementing it removes the port's shard,
and leaves a tombstone with the id of each node. A host deletes a node only for its tombstone, because a node
that is missing from the map may also be about to join, for example after the port has been reopened.
"""

from collections.abc import Mapping

from pycluster.cluster.map.changes import ChangeRejectedError
from pycluster.cluster.map.cluster_map import ClusterMap
from pycluster.cluster.map.fact_names import CLOSURES_FACT, FACT_PREFIX, TOMBSTONE_PREFIX
from pycluster.cluster.map.member_changes import RemoveShard


def close_ports(draft: ClusterMap, given: Mapping[str, str]) -> tuple[ClusterMap, dict[str, str]]:
    """Remove the shards that the `given` entries close. Also return the entries of the nodes' tombstones."""
    entries, tombstones = {each.name: each.value for each in draft.settings.entries}, {}
    for shard in draft.shards:
        name = FACT_PREFIX + CLOSURES_FACT.format(port=shard.plain_port)
        if not given.get(name):
            continue
        if given[name] != str(int(entries.get(name) or 0) + 1):
            raise ChangeRejectedError(f"port {shard.plain_port} has been closed and reopened in the meantime")
        # A host reuses a node's port only after deleting the node, so this name bounds the tombstones.
        for each in draft.members_by_shard[shard.shard_id]:
            tombstones[f"{TOMBSTONE_PREFIX}{each.host_id} {each.port}"] = each.node_id
        draft = RemoveShard(shard_id=shard.shard_id, drops_data=True).apply(draft)
    return draft, tombstones


def closed_node_ids(cluster_map: ClusterMap) -> set[str]:
    """Return the ids of the nodes that have a tombstone."""
    return {each.value for each in cluster_map.settings.entries if each.name.startswith(TOMBSTONE_PREFIX)}
