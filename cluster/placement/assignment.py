"""A tentative assignment of nodes to shards, and the operations by which the planner improves it.

A node that an operation has placed in an existing shard is not taken from that shard again. The moves of one
plan therefore never depend on each other in a cycle, and each can add a copy before it removes one.
"""

import copy
from collections import Counter
from collections.abc import Callable, Collection, Iterator, Sequence
from typing import Self

from pycluster.cluster.map.cluster_map import HostId
from pycluster.cluster.placement.layout import (
    FILL_MAX,
    Layout,
    Node,
    Redundancy,
    capacity_of,
    has_room,
    may_replicate,
)
from pycluster.cluster.slots import SLOT_COUNT
from pycluster.cluster.view import NodeId, ShardId

SIZE_TOLERANCE = 0.1
"""Capacities that differ by less than about this fraction count as equal when nodes are paired."""

Group = tuple[Node, ...]
GroupId = ShardId | int
"""The id of an existing shard, or the number of a new one."""


class Assignment:
    """The nodes of each shard with slots, and a pool of unassigned nodes. Leaving nodes are in neither."""

    def __init__(self, layout: Layout) -> None:
        self._layout = layout
        self.groups: dict[GroupId, Group] = {
            shard.shard_id: shard.staying_nodes for shard in layout.shards if shard.slots
        }
        self.pool = [node for shard in layout.shards if not shard.holds_data for node in shard.staying_nodes]
        self._placed: set[NodeId] = set()
        self._released: Counter[HostId] = Counter()
        self._release_surplus()

    def copy(self) -> Self:
        """Return an independent copy, for an attempt that may be discarded."""
        other = copy.copy(self)
        other.groups, other.pool = dict(self.groups), list(self.pool)
        other._placed, other._released = set(self._placed), self._released.copy()
        return other

    @property
    def capacity_bytes(self) -> int:
        """The amount of data that the shards can hold in total."""
        return sum(map(capacity_of, self.groups.values()))

    @property
    def fits(self) -> bool:
        """Whether the shards have room for all data once the slots are balanced."""
        data_bytes = sum(shard.data_bytes for shard in self._layout.shards if shard.slots)
        # Only whole slots move, so each shard may have to leave the room of one slot unused.
        return data_bytes * (1 + len(self.groups) / SLOT_COUNT) <= FILL_MAX * self.capacity_bytes

    def redundancy(self, nodes: Collection[Node]) -> Redundancy:
        """Return the redundancy that these nodes can reach when the missing copies are added."""
        required, actual = self._layout.required, Redundancy.of(nodes)
        missing = max(required.copies - actual.copies, 0)
        return Redundancy(required.copies, actual.hosts + missing, actual.zones + missing).capped(required)

    def dissolve(self, group_id: GroupId) -> None:
        """Return all nodes of a shard to the pool."""
        self.pool += self.groups.pop(group_id)

    def fill(self, group_id: GroupId, floor: Redundancy) -> bool:
        """Add nodes until a shard has the copies of `floor`, and at least its hosts and zones. Return whether
        that succeeded; otherwise the shard may be partly filled.
        """
        while len(nodes := self.groups.setdefault(group_id, ())) < floor.copies:
            if not self._add(group_id, nodes, floor.capped(self.redundancy(nodes))):
                return False
        return True

    def spread(self, group_id: GroupId) -> bool:
        """Replace one node of a shard so that it spans more hosts or zones. Return whether that succeeded."""
        nodes = self.groups[group_id]
        current = self.redundancy(nodes)
        if not self.pool or len(nodes) < self._layout.copies:
            return False
        # The primary is tried last, because replacing it takes a switchover.
        for node in reversed(nodes):
            others = _without(nodes, node)
            floor = self.redundancy(others)
            if node.node_id in self._placed or floor == current:
                continue
            # A copy on a host of its own is progress even if no further zone is available.
            for wanted in dict.fromkeys((floor, floor._replace(zones=current.zones))):
                if wanted != current and self._add(group_id, others, wanted):
                    self.pool.append(node)
                    return True
        return False

    def _release_surplus(self) -> None:
        """Move the nodes that exceed a shard's number of copies to the pool, and keep the pool diverse."""
        free = Counter(node.host_id for node in self.pool)
        oversized = {key: nodes for key, nodes in self.groups.items() if len(nodes) > self._layout.copies}
        free.update(node.host_id for nodes in oversized.values() for node in nodes[1:])
        for group_id, nodes in oversized.items():
            kept, surplus = [nodes[0]], list(nodes[1:])
            while len(kept) < self._layout.copies:
                ranks = [
                    (self.redundancy([*kept, node])[::-1], node.is_synced, free[node.host_id])
                    for node in surplus
                ]
                kept.append(surplus.pop(ranks.index(max(ranks))))
                free[kept[-1].host_id] -= 1
            self.groups[group_id] = tuple(kept)
            self.pool += surplus

    def _add(self, group_id: GroupId, nodes: Group, floor: Redundancy) -> bool:
        """Make a shard consist of `nodes` and one more, which comes from the pool or from another shard."""

        def is_suitable(node: Node) -> bool:
            return self._has_room(node, group_id) and self.redundancy((*nodes, node)).covers(floor)

        def suits_after_eviction(node: Node) -> bool:
            return self._may_replicate(node, group_id) and self.redundancy((*nodes, node)).covers(floor)

        node = self._take_from_pool(nodes, is_suitable) or self._take_by_exchange(group_id, is_suitable)
        node = node or self._take_from_pool(nodes, suits_after_eviction)
        if node is not None:
            self.groups[group_id] = (*nodes, node)
            self._placed.add(node.node_id)
        return node is not None

    def _take_from_pool(self, nodes: Group, is_suitable: Callable[[Node], bool]) -> Node | None:
        """Take the best suitable node. The fullest zone and host go first, or their nodes would be left over
        without partners.
        """
        zones, hosts = Counter(each.zone for each in self.pool), Counter(each.host_id for each in self.pool)
        size = capacity_of(nodes)
        best = max(
            filter(is_suitable, self._pool_samples()),
            key=lambda node: (
                self.redundancy((*nodes, node))[::-1],
                -abs(_size_change(size, node.capacity_bytes)) if nodes else 0,
                zones[node.zone],
                hosts[node.host_id],
            ),
            default=None,
        )
        if best is not None:
            self.pool.remove(best)
        return best

    def _take_by_exchange(self, group_id: GroupId, is_suitable: Callable[[Node], bool]) -> Node | None:
        """Take a suitable node from another shard, which receives a node from the pool instead."""
        best = min(self._exchanges(group_id, is_suitable), key=self._exchange_cost, default=None)
        if best is None:
            return None
        donor_id, node, substitute = best
        self.groups[donor_id] = (*_without(self.groups[donor_id], node), substitute)
        self.pool.remove(substitute)
        self._placed.add(substitute.node_id)
        self._released[node.host_id] += 1
        return node

    def _exchanges(
        self, group_id: GroupId, is_suitable: Callable[[Node], bool]
    ) -> Iterator[tuple[GroupId, Node, Node]]:
        """Yield each possible donor with the node that it can give up and the substitute for that node."""
        samples = self._pool_samples()
        for donor_id, nodes in self.groups.items() if samples else ():
            if donor_id == group_id or len(nodes) < self._layout.copies:
                continue
            for node in nodes:
                if (node.node_id in self._placed and isinstance(donor_id, str)) or not is_suitable(node):
                    continue
                others, before = _without(nodes, node), self.redundancy(nodes)
                for each in samples:
                    if self._has_room(each, donor_id) and self.redundancy((*others, each)).covers(before):
                        yield donor_id, node, each
                        break

    def _exchange_cost(self, exchange: tuple[GroupId, Node, Node]) -> tuple[int, ...]:
        """Rank an exchange: by the capacity that the donor loses, then by the data to copy, and then by
        whether it takes a switchover.
        """
        donor_id, node, substitute = exchange
        nodes = self.groups[donor_id]
        lost = -_size_change(capacity_of(nodes), capacity_of((*_without(nodes, node), substitute)))
        if isinstance(donor_id, int):
            return lost, 0
        donor = self._layout.shards_by_id[donor_id]
        return lost, 1, self._released[node.host_id], node == donor.primary, donor.slots_count

    def _pool_samples(self) -> list[Node]:
        """Return one pool node per host and size, largest first. The others are interchangeable with it."""
        samples = {(node.host_id, node.capacity_bytes): node for node in reversed(self.pool)}
        return sorted(samples.values(), key=lambda node: -node.capacity_bytes)

    def _has_room(self, node: Node, group_id: GroupId) -> bool:
        return isinstance(group_id, int) or has_room(node, self._layout.shards_by_id[group_id])

    def _may_replicate(self, node: Node, group_id: GroupId) -> bool:
        layout = self._layout
        return isinstance(group_id, int) or may_replicate(node, layout.shards_by_id[group_id], layout.copies)


def _without(nodes: Sequence[Node], node: Node) -> Group:
    return tuple(each for each in nodes if each is not node)


def _size_change(before: int, after: int) -> int:
    """Return the relative change in steps of `SIZE_TOLERANCE`."""
    return int((after - before) / max(before, after, 1) / SIZE_TOLERANCE)
