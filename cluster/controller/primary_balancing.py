"""Rebalances primaries across hosts, since failovers can leave most primaries on one host."""

from collections import Counter, deque
from collections.abc import Mapping, Sequence

import attrs

from pycluster.cluster.view import NodeId, ShardId


@attrs.frozen(kw_only=True)
class ShardPlacement:
    """A shard's current primary, and the host of every node that could be its primary."""

    shard_id: ShardId
    primary: NodeId
    hosts: Mapping[NodeId, str]


def balance_primaries(shards: Sequence[ShardPlacement]) -> dict[ShardId, NodeId]:
    """Choose replicas to promote so that all hosts have about the same number of primaries.

    A host may have to gain one primary and give up another. The shortest such chains are used, to keep the
    number of switchovers low.
    """
    shards = sorted(shards, key=lambda shard: shard.shard_id)
    primaries = {shard.shard_id: shard.primary for shard in shards}
    while chain := _shortest_switchover_chain(shards, primaries):
        primaries |= chain
    return {
        shard.shard_id: primaries[shard.shard_id]
        for shard in shards
        if primaries[shard.shard_id] != shard.primary
    }


def _shortest_switchover_chain(
    shards: Sequence[ShardPlacement], primaries: Mapping[ShardId, NodeId]
) -> dict[ShardId, NodeId]:
    """Find the shortest chain of switchovers that shifts one primary from a host with the most primaries to a
    host with at least two fewer (breadth-first search).
    """
    primary_hosts = {shard.shard_id: shard.hosts[primaries[shard.shard_id]] for shard in shards}
    counts = Counter({host: 0 for shard in shards for host in shard.hosts.values()})
    counts.update(primary_hosts.values())
    max_count = max(counts.values(), default=0)
    paths: dict[str, dict[ShardId, NodeId]] = {
        host: {} for host in sorted(counts) if counts[host] == max_count
    }
    queue = deque(paths)
    while queue:
        host = queue.popleft()
        if counts[host] <= max_count - 2:
            return paths[host]
        for shard in shards:
            if primary_hosts[shard.shard_id] != host:
                continue
            for node_id, other in sorted(shard.hosts.items()):
                if other not in paths:
                    paths[other] = {**paths[host], shard.shard_id: node_id}
                    queue.append(other)
    return {}
