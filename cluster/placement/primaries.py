"""Chooses the switchovers that spread the primaries over the hosts and zones."""

from collections import Counter
from collections.abc import Mapping, Sequence

from pycluster.cluster.controller.primary_balancing import ShardPlacement, balance_primaries
from pycluster.cluster.placement.layout import Layout, Node, Shard
from pycluster.cluster.placement.steps import Promote
from pycluster.cluster.view import ShardId


def spread_primaries(layout: Layout) -> list[Promote]:
    """Return the switchovers that balance the hosts, and then the zones as far as the hosts stay balanced.

    Both are planned together, so that a shard switches over once. The primary of a plain port stays, because
    a switchover disconnects its clients.
    """
    shards = [shard for shard in layout.shards if shard.slots]
    placements = [
        ShardPlacement(
            shard_id=shard.shard_id,
            primary=shard.primary.node_id,
            hosts={node.node_id: node.host_id for node in (shard.primary, *_candidates(shard))},
        )
        for shard in shards
    ]
    chosen = balance_primaries(placements)
    primaries = {
        shard.shard_id: layout.nodes_by_id[chosen.get(shard.shard_id, shard.primary.node_id)]
        for shard in shards
    }
    while move := _next_zone_move(shards, primaries):
        primaries |= move
    return [Promote(shard, node) for shard in shards if (node := primaries[shard.shard_id]) != shard.primary]


def _next_zone_move(shards: Sequence[Shard], primaries: Mapping[ShardId, Node]) -> dict[ShardId, Node]:
    """Return a new primary for one shard that evens out the zones, or nothing if there is none."""
    hosts = Counter(each.host_id for each in primaries.values())
    zones = Counter(each.zone for each in primaries.values())
    for shard in shards:
        primary = primaries[shard.shard_id]
        for node in (shard.primary, *_candidates(shard)):
            if hosts[node.host_id] < hosts[primary.host_id] and zones[node.zone] + 1 < zones[primary.zone]:
                return {shard.shard_id: node}
    return {}


def _candidates(shard: Shard) -> list[Node]:
    return [node for node in shard.nodes[1:] if node.is_synced and node.is_promotable and not node.is_leaving]
