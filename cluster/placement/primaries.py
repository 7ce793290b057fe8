"""Chooses the switchovers that spread the primaries over the hosts and zones."""

from collections import Counter

from pycluster.cluster.controller.primary_balancing import ShardPlacement, balance_primaries
from pycluster.cluster.placement.layout import Layout, Node, Shard
from pycluster.cluster.placement.steps import Promote


def spread_primaries(layout: Layout) -> list[Promote]:
    """Return the next switchovers. They balance the hosts, and then the zones as far as the hosts stay
    balanced. The primary of a plain port stays, because a switchover disconnects its clients.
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
    if chosen := balance_primaries(placements):
        return [
            Promote(layout.shards_by_id[key], layout.nodes_by_id[node_id]) for key, node_id in chosen.items()
        ]
    hosts, zones = (
        Counter(each.primary.host_id for each in shards),
        Counter(each.primary.zone for each in shards),
    )
    return [
        Promote(shard, node)
        for shard in shards
        for node in _candidates(shard)
        if hosts[node.host_id] < hosts[shard.primary.host_id]
        and zones[node.zone] + 1 < zones[shard.primary.zone]
    ][:1]


def _candidates(shard: Shard) -> list[Node]:
    return [node for node in shard.nodes[1:] if node.is_synced and node.is_promotable and not node.is_leaving]
