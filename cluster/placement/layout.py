"""The planner's input: the shards and their nodes, with the memory and health that the hosts report."""

from collections.abc import Collection, Iterable, Mapping
from functools import cached_property
from typing import NamedTuple, Self

import attrs

from pycluster.cluster.map.cluster_map import HostId
from pycluster.cluster.map.placement import PortReplica
from pycluster.cluster.slots import SlotRange
from pycluster.cluster.view import NodeId, ShardId
from pycluster.cluster.wire import LATER

FILL_MAX = 0.9
"""The fraction of a node's capacity that a plan may fill. The rest absorbs errors in the size estimates."""
KEPT_SHARE_MIN = 0.5
"""A cache that lacks a replica accepts a smaller node if it keeps at least this fraction of its data."""


@attrs.frozen(kw_only=True)
class Node:
    """A node.

    Attributes:
        capacity_bytes: The memory that it has for data.
        is_leaving: Its host is draining or has been declared lost.
        is_synced: It is a running primary or an up-to-date replica with the primary's indexes and settings.
        is_promotable: Its settings allow an automatic promotion.
        has_limit: The cluster map records its `maxmemory`, so a primary would enforce that limit.
    """

    node_id: NodeId
    name: str
    host_id: HostId
    zone: str = ""
    capacity_bytes: int
    is_leaving: bool = False
    is_up: bool = True
    is_synced: bool = True
    is_promotable: bool = True
    has_limit: bool = attrs.field(default=False, metadata={LATER: True})


@attrs.frozen(kw_only=True)
class Shard:
    """A shard. `nodes` starts with the primary. A *spare* is the only node of a shard without data.

    With `evicts_any_key`, the primary can evict keys until they fit a smaller replica.
    """

    shard_id: ShardId
    nodes: tuple[Node, ...]
    slots: tuple[SlotRange, ...] = ()
    plain_port: int = 0
    data_bytes: int = 0
    evicts_any_key: bool = attrs.field(default=False, metadata={LATER: True})

    @property
    def primary(self) -> Node:
        return self.nodes[0]

    @cached_property
    def slots_count(self) -> int:
        return sum(map(len, self.slots))

    @cached_property
    def capacity_bytes(self) -> int:
        """The capacity of the smallest node that has reported one, which the primary enforces."""
        return capacity_of(node for node in self.nodes if node.capacity_bytes)

    @property
    def holds_data(self) -> bool:
        """Whether the shard serves slots or a plain port."""
        return bool(self.slots or self.plain_port)

    @cached_property
    def staying_nodes(self) -> tuple[Node, ...]:
        return tuple(node for node in self.nodes if not node.is_leaving)

    @cached_property
    def running_nodes(self) -> tuple[Node, ...]:
        return tuple(node for node in self.nodes if node.is_up)

    @cached_property
    def synced_nodes(self) -> tuple[Node, ...]:
        return tuple(node for node in self.nodes if node.is_synced)

    @property
    def display_name(self) -> str:
        return f"port {self.plain_port}" if self.plain_port else f"the shard of {self.primary.name}"


class Redundancy(NamedTuple):
    """The number of copies of some data, and the numbers of distinct hosts and zones that hold them."""

    copies: int
    hosts: int
    zones: int

    @classmethod
    def of(cls, nodes: Collection[Node]) -> Self:
        """Return the redundancy of data that is stored on each of these nodes."""
        return cls(len(nodes), len({node.host_id for node in nodes}), len({node.zone for node in nodes}))

    def capped(self, limit: Redundancy) -> Redundancy:
        """Return the smaller of each pair of numbers."""
        return Redundancy(*map(min, self, limit, strict=True))

    def covers(self, other: Redundancy) -> bool:
        """Whether no number is below that of `other`."""
        return self.copies >= other.copies and self.hosts >= other.hosts and self.zones >= other.zones


@attrs.frozen(kw_only=True)
class Layout:
    """All shards. Each should have `copies` nodes, of which `ack_replicas` must acknowledge a write.

    `refused` holds the port replicas that hosts have refused to start, oldest refusal first.
    """

    copies: int
    ack_replicas: int = 0
    shards: tuple[Shard, ...]
    refused: tuple[PortReplica, ...] = attrs.field(default=(), metadata={LATER: True})

    @cached_property
    def nodes_by_id(self) -> Mapping[NodeId, Node]:
        return {node.node_id: node for shard in self.shards for node in shard.nodes}

    @cached_property
    def shards_by_id(self) -> Mapping[ShardId, Shard]:
        return {shard.shard_id: shard for shard in self.shards}

    @cached_property
    def shards_by_node(self) -> Mapping[NodeId, Shard]:
        return {node.node_id: shard for shard in self.shards for node in shard.nodes}

    @cached_property
    def required(self) -> Redundancy:
        """The redundancy that every shard should have, given the hosts and zones that stay."""
        available = Redundancy.of([node for shard in self.shards for node in shard.staying_nodes])
        return Redundancy(self.copies, min(available.hosts, self.copies), min(available.zones, self.copies))

    def with_leaving_hosts(self, host_ids: Collection[HostId]) -> Self:
        """Return a copy in which these hosts are draining too."""

        def mark(node: Node) -> Node:
            return attrs.evolve(node, is_leaving=True) if node.host_id in host_ids else node

        shards = (attrs.evolve(shard, nodes=tuple(map(mark, shard.nodes))) for shard in self.shards)
        return attrs.evolve(self, shards=tuple(shards))


def capacity_of(nodes: Iterable[Node]) -> int:
    """Return how many bytes a shard of these nodes can hold, which is the capacity of the smallest."""
    return min((node.capacity_bytes for node in nodes), default=0)


def has_room(node: Node, shard: Shard) -> bool:
    """Whether a node can hold a copy of a shard. A full cache may report slightly more than its capacity."""
    return node.capacity_bytes >= min(shard.data_bytes, shard.capacity_bytes)


def may_replicate(node: Node, shard: Shard, copies: int) -> bool:
    """Whether a node can hold a shard's data. A cache shard with fewer than `copies` nodes may evict keys to
    fit the node.
    """
    may_shrink = shard.evicts_any_key and node.has_limit and len(shard.running_nodes) < copies
    return has_room(node, shard) or (may_shrink and node.capacity_bytes >= KEPT_SHARE_MIN * shard.data_bytes)
