"""Rebalances primaries across hosts, since failovers can leave most of them on one host."""

from collections import Counter, deque
from collections.abc import Mapping, Sequence

import attrs

from pycluster.cluster.view import NodeId, ShardId


@attrs.frozen(kw_only=True)
class Led:
    """A shard's current primary, and the host of every node that could be its primary."""

    shard_id: ShardId
    leader: NodeId
    hosts: Mapping[NodeId, str]


def spread_leaders(shards: Sequence[Led]) -> dict[ShardId, NodeId]:
    """Choose replicas to promote so that all hosts have about the same number of primaries.

    A host may have to gain one primary and give up another. The shortest such chains are used, to keep the
    number of switchovers low.
    """
    shards = sorted(shards, key=lambda shard: shard.shard_id)
    leaders = {shard.shard_id: shard.leader for shard in shards}
    while chain := _chain(shards, leaders):
        leaders |= chain
    return {
        shard.shard_id: leaders[shard.shard_id] for shard in shards if leaders[shard.shard_id] != shard.leader
    }


def _chain(shards: Sequence[Led], leaders: Mapping[ShardId, NodeId]) -> dict[ShardId, NodeId]:
    """Find the shortest chain of switchovers that shifts one primary from a host with the most primaries to a
    host with at least two fewer (breadth-first search).
    """
    led_by = {shard.shard_id: shard.hosts[leaders[shard.shard_id]] for shard in shards}
    counts = Counter({host: 0 for shard in shards for host in shard.hosts.values()})
    counts.update(led_by.values())
    most = max(counts.values(), default=0)
    ways: dict[str, dict[ShardId, NodeId]] = {host: {} for host in sorted(counts) if counts[host] == most}
    waiting = deque(ways)
    while waiting:
        host = waiting.popleft()
        if counts[host] <= most - 2:
            return ways[host]
        for shard in shards:
            if led_by[shard.shard_id] != host:
                continue
            for node_id, other in sorted(shard.hosts.items()):
                if other not in ways:
                    ways[other] = {**ways[host], shard.shard_id: node_id}
                    waiting.append(other)
    return {}
