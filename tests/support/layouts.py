"""Builds layouts for the placement planner."""

from collections.abc import Sequence

import attrs

from pycluster.cluster.placement.layout import Layout, Node, Shard, capacity_of
from pycluster.cluster.placement.preview import preview_plan
from pycluster.cluster.slots import split_evenly

GIB = 1 << 30


def host_nodes(host: int, count: int, zone: str = "", size: int = GIB) -> list[Node]:
    return [
        Node(
            node_id=f"{host}.{index}",
            name=f"{host}.{index}",
            host_id=str(host),
            zone=zone,
            capacity_bytes=size,
        )
        for index in range(count)
    ]


def new_layout(groups: Sequence[Sequence[Node]], copies: int, fill: float = 0.3) -> Layout:
    """Return shards with equal slots and data. The smallest node is filled to the fraction `fill`."""
    data_bytes = int(fill * min(map(capacity_of, groups)))
    shards = (
        Shard(shard_id=f"s{index}", nodes=tuple(nodes), slots=(slots,), data_bytes=data_bytes)
        for index, (nodes, slots) in enumerate(zip(groups, split_evenly(len(groups)), strict=True))
    )
    return Layout(copies=copies, shards=tuple(shards))


def with_spares(layout: Layout, nodes: Sequence[Node]) -> Layout:
    spares = (Shard(shard_id=f"spare {node.node_id}", nodes=(node,)) for node in nodes)
    return attrs.evolve(layout, shards=(*layout.shards, *spares))


def without_leaving(layout: Layout) -> Layout:
    shards = (shard for shard in layout.shards if shard.holds_data or shard.staying_nodes)
    return attrs.evolve(layout, shards=tuple(shards))


def with_lost_host(layout: Layout, host_id: str) -> Layout:
    """Return the layout after a host has been declared lost and its primaries have failed over."""

    def lose(node: Node) -> Node:
        is_lost = node.host_id == host_id
        return attrs.evolve(node, is_leaving=True, is_up=False, is_synced=False) if is_lost else node

    shards = (
        attrs.evolve(shard, nodes=tuple(sorted(map(lose, shard.nodes), key=lambda node: not node.is_up)))
        for shard in layout.shards
    )
    return attrs.evolve(layout, shards=tuple(shards))


def even_cluster(hosts: int, copies: int, nodes: int = 6, zones: int = 1, fill: float = 0.3) -> Layout:
    """Return the layout that results when all hosts join the first one together."""
    first = host_nodes(0, nodes, "z0")
    layout = new_layout([first[start : start + copies] for start in range(0, nodes, copies)], copies)
    others = [node for host in range(1, hosts) for node in host_nodes(host, nodes, f"z{host % zones}")]
    result = preview_plan(with_spares(layout, others)).result
    shards = (
        attrs.evolve(shard, data_bytes=int(fill * GIB) if shard.slots else 0) for shard in result.shards
    )
    return attrs.evolve(result, shards=tuple(shards))
