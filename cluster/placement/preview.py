"""Executes plans on a layout in memory, to show their steps and their result before anything moves."""

from collections.abc import Iterator, Mapping

import attrs

from pycluster.cluster.map.cluster_map import HostId
from pycluster.cluster.map.placement import Goals, PortReplica
from pycluster.cluster.placement.goals import choose_goals, choose_port_replicas
from pycluster.cluster.placement.layout import Layout, Node, Shard, has_room
from pycluster.cluster.placement.scheduler import schedule_steps
from pycluster.cluster.placement.steps import Disband, MoveSlots, Promote, Release, Replicate, Step
from pycluster.cluster.placement.surplus import removable_port_replicas
from pycluster.cluster.slots import from_bitset, to_bitset
from pycluster.cluster.view import NodeId

_BACKLOG_BYTES_DEFAULT = 10 << 20


@attrs.frozen
class Preview:
    """The steps that the coordinator would take, the resulting layout, and what would stop it early."""

    steps: tuple[Step | PortReplica, ...]
    result: Layout
    obstacle: str

    @property
    def copied_bytes(self) -> int:
        """The estimated amount of data that nodes receive, by full syncs and migrations."""
        return sum(
            step.target.data_bytes
            if isinstance(step, Replicate)
            else _size_of(step) * len(step.target.running_nodes)
            for step in self.steps
            if isinstance(step, Replicate | MoveSlots)
        )


def preview_plan(layout: Layout, goals: Goals | None = None) -> Preview:
    """Run the plan with these `goals`, if any, and then further plans until no move improves the layout."""
    layout = attrs.evolve(layout, shards=tuple(map(_after_sync, layout.shards)))
    steps: list[Step | PortReplica] = []
    is_fresh = goals is None
    goals = goals or choose_goals(layout)
    while True:
        count_before = len(steps)
        for replica in goals.port_replicas:
            steps.append(replica)
            layout = _with_port_replica(layout, replica)
        for removal in removable_port_replicas(layout):
            steps.append(removal)
            layout = apply_step(layout, removal)
        while (schedule := schedule_steps(layout, goals)).steps:
            for step in schedule.steps:
                steps.append(step)
                layout = apply_step(layout, step)
        if is_fresh and len(steps) == count_before:
            return Preview(tuple(steps), layout, schedule.obstacle)
        goals, is_fresh = choose_goals(layout), True


def with_shared_port_replicas(layout: Layout, limits_bytes: Mapping[NodeId, int]) -> Layout | None:
    """Return the layout after the missing port replicas have started on hosts that use `--cache`. Return None
    if every host would refuse a replica, because the reduced limits would lose data.

    `limits_bytes` has each node's `maxmemory`, which is its capacity plus its replication backlog.
    """
    while replica := next(choose_port_replicas(layout), None):
        if replica in layout.refused:
            return None
        smaller, shares_bytes = _with_smaller_shares(layout, replica.host_id, limits_bytes)
        after = _with_port_replica(smaller, replica)
        nodes = (node for node in after.nodes_by_id.values() if node.host_id == replica.host_id)
        shards = layout.shards_by_node
        if all(has_room(node, shards[node.node_id]) for node in nodes if node.node_id in shards):
            layout, limits_bytes = after, {**limits_bytes, **shares_bytes}
        else:
            layout = attrs.evolve(layout, refused=(*layout.refused, replica))
    return layout


def apply_step(layout: Layout, step: Step) -> Layout:
    """Return the layout after a step has succeeded."""
    shards = dict(layout.shards_by_id)
    del shards[step.shard.shard_id]
    for shard in _changed_shards(step):
        if not shard.shard_id:
            shard = attrs.evolve(shard, shard_id=f"{step.shard.shard_id}/{shard.primary.node_id}")
        shards[shard.shard_id] = shard
    order = {**layout.shards_by_id, **shards}
    return attrs.evolve(layout, shards=tuple(shards[shard_id] for shard_id in order if shard_id in shards))


def _changed_shards(step: Step) -> Iterator[Shard]:
    """Yield the shards that result from a step. A new spare has no shard id."""
    match step:
        case Promote(shard, node):
            yield attrs.evolve(shard, nodes=(node, *(each for each in shard.nodes if each != node)))
        case Release(shard, node):
            yield attrs.evolve(shard, nodes=tuple(each for each in shard.nodes if each != node))
            if not shard.plain_port:
                yield Shard(shard_id="", nodes=(node,))
        case Disband(shard):
            yield from (Shard(shard_id="", nodes=(node,)) for node in shard.nodes)
        case Replicate(shard, target):
            size = target.data_bytes if has_room(shard.primary, target) else shard.primary.capacity_bytes
            yield attrs.evolve(target, nodes=(*target.nodes, shard.primary), data_bytes=size)
        case MoveSlots(shard, target, slots):
            moved, size = to_bitset(slots), _size_of(step)
            for each, change in ((shard, -size), (target, size)):
                remaining = from_bitset(to_bitset(each.slots) ^ moved)
                yield attrs.evolve(each, slots=remaining, data_bytes=each.data_bytes + change)


def _size_of(move: MoveSlots) -> int:
    return move.shard.data_bytes * move.slots_count // move.shard.slots_count


def _after_sync(shard: Shard) -> Shard:
    """Return the shard as it is once its running nodes are up to date."""
    return attrs.evolve(shard, nodes=tuple(attrs.evolve(node, is_synced=node.is_up) for node in shard.nodes))


def _with_smaller_shares(
    layout: Layout, host_id: HostId, limits_bytes: Mapping[NodeId, int]
) -> tuple[Layout, dict[NodeId, int]]:
    """Shrink a host's limits equally to make memory available for a new node. Return the resulting layout and
    the new limits of the host's nodes.
    """
    count = sum(node.host_id == host_id for node in layout.nodes_by_id.values())
    shares_bytes: dict[NodeId, int] = {}

    def shrink(node: Node) -> Node:
        if node.host_id != host_id:
            return node
        limit_bytes = max(limits_bytes.get(node.node_id, 0), node.capacity_bytes)
        share_bytes = shares_bytes[node.node_id] = limit_bytes * count // (count + 1)
        # The engine caps the default backlog at a quarter of the limit, and any other at half of it.
        backlog_bytes = limit_bytes - node.capacity_bytes
        is_default = backlog_bytes == min(_BACKLOG_BYTES_DEFAULT, limit_bytes // 4)
        backlog_bytes = min(backlog_bytes, share_bytes // (4 if is_default else 2))
        return attrs.evolve(node, capacity_bytes=share_bytes - backlog_bytes)

    shards = (attrs.evolve(shard, nodes=tuple(map(shrink, shard.nodes))) for shard in layout.shards)
    return attrs.evolve(layout, shards=tuple(shards)), shares_bytes


def _with_port_replica(layout: Layout, replica: PortReplica) -> Layout:
    neighbour = next(node for node in layout.nodes_by_id.values() if node.host_id == replica.host_id)
    node = Node(
        node_id=f"{max(layout.nodes_by_id)}+",
        name="a new node",
        host_id=replica.host_id,
        zone=neighbour.zone,
        capacity_bytes=neighbour.capacity_bytes,
    )
    shards = (
        attrs.evolve(shard, nodes=(*shard.nodes, node)) if shard.plain_port == replica.plain_port else shard
        for shard in layout.shards
    )
    return attrs.evolve(layout, shards=tuple(shards))
