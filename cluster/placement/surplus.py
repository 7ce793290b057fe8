"""Finds the replicas of ports that add no redundancy.

Such a node cannot become a spare, so its supervisor removes it as `remove-node` does.
"""

from collections import Counter
from collections.abc import Iterator

from pycluster.cluster.placement.layout import Layout
from pycluster.cluster.placement.steps import Release


def surplus_port_replicas(layout: Layout) -> Iterator[Release]:
    """Yield at most one replica per port that exceeds the declared count and shares its host with another
    node of its shard.

    The choice of the host is independent of roles and health, so two hosts never remove a replica at once.
    """
    for shard in layout.shards:
        if not shard.plain_port or len(shard.nodes) <= layout.copies or shard.staying_nodes != shard.nodes:
            continue
        counts = Counter(node.host_id for node in shard.nodes)
        if colocated := [node for node in shard.nodes[1:] if counts[node.host_id] > 1]:
            yield Release(shard, max(colocated, key=lambda node: (node.host_id, node.name)))


def removable_port_replicas(layout: Layout) -> list[Release]:
    """Return the surplus replicas whose shards have all other nodes in sync."""
    return [
        step
        for step in surplus_port_replicas(layout)
        if all(node.is_synced for node in step.shard.nodes if node is not step.node)
    ]
