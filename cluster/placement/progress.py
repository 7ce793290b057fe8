"""Compares a layout with the goals of a plan: which nodes and slots each shard lacks or has too many of."""

from collections.abc import Mapping, Sequence
from functools import cached_property

import attrs

from pycluster.cluster.map.placement import Goals, ShardGoal
from pycluster.cluster.placement.layout import Layout, Node, Shard, capacity_of
from pycluster.cluster.view import ShardId


@attrs.frozen
class Target:
    """A shard with the nodes and the number of slots that it should have."""

    shard: Shard
    nodes: tuple[Node, ...]
    slots_count: int

    @cached_property
    def missing_nodes(self) -> list[Node]:
        return [node for node in self.nodes if node not in self.shard.nodes]

    @cached_property
    def surplus_nodes(self) -> list[Node]:
        return [node for node in self.shard.nodes if node not in self.nodes]

    @property
    def is_complete(self) -> bool:
        """Whether all nodes of the goal have the shard's data."""
        return not self.missing_nodes and all(node.is_synced for node in self.nodes)

    @property
    def surplus_slots(self) -> int:
        """The number of slots to give up; negative if the shard lacks slots."""
        return self.shard.slots_count - self.slots_count


def find_targets(layout: Layout, goals: Goals) -> Mapping[ShardId, Target]:
    """Match the goals to shards, in the order of the goals. A new shard is omitted while all of its nodes
    are still in other shards.
    """
    nodes = [
        tuple(layout.nodes_by_id[node_id] for node_id in goal.nodes if node_id in layout.nodes_by_id)
        for goal in goals.shards
    ]
    named = {goal.shard_id for goal in goals.shards}
    shards = [_find_shard(layout, goal, named) for goal in goals.shards]
    shares = _shares(
        [max(capacity_of(each), 1) for each in nodes],
        [0 if shard is None else shard.slots_count for shard in shards],
        sum(shard.slots_count for shard in layout.shards),
    )
    return {
        shard.shard_id: Target(shard, members, share)
        for shard, members, share in zip(shards, nodes, shares, strict=True)
        if shard is not None
    }


def slots_to_move(layout: Layout, goals: Goals) -> int:
    """Return how many slots have yet to move."""
    targets = find_targets(layout, goals)
    return sum(
        max(targets[shard.shard_id].surplus_slots, 0) if shard.shard_id in targets else shard.slots_count
        for shard in layout.shards
    )


def _find_shard(layout: Layout, goal: ShardGoal, named: set[ShardId]) -> Shard | None:
    """Return the shard of a goal. A new shard grows from the largest shard that has only its nodes."""
    if goal.shard_id:
        return layout.shards_by_id.get(goal.shard_id)
    candidates = (
        shard
        for shard in map(layout.shards_by_node.get, goal.nodes)
        if shard is not None
        and shard.shard_id not in named
        and all(node.node_id in goal.nodes for node in shard.nodes)
    )
    return max(candidates, key=lambda shard: (shard.slots_count, len(shard.nodes)), default=None)


def _shares(weights: Sequence[int], held: Sequence[int], total: int) -> list[int]:
    """Divide `total` in proportion to `weights`. Round up where that saves a move."""
    weights_sum = sum(weights)
    quotas = [divmod(total * weight, weights_sum) for weight in weights]
    shares = [share for share, _remainder in quotas]
    uneven = [index for index, (_share, remainder) in enumerate(quotas) if remainder]
    uneven.sort(key=lambda index: (held[index] <= shares[index], -quotas[index][1]))
    for index in uneven[: total - sum(shares)]:
        shares[index] += 1
    return shares
