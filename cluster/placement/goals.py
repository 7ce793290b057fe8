"""Chooses the nodes of every shard, changing as little of the current layout as possible.

In order of priority, a plan restores missing copies, spreads the copies over hosts and zones, and forms new
shards from spare nodes. It either dissolves shards or forms new ones. Whatever remains is left to the next
plan, which starts when this one is complete.
"""

from collections import Counter
from collections.abc import Iterator, Sequence
from itertools import count

from pycluster.cluster.map.placement import Goals, PortReplica, ShardGoal
from pycluster.cluster.placement.assignment import Assignment, GroupId
from pycluster.cluster.placement.layout import Layout, Node, Redundancy, Shard, capacity_of

DISSOLVE_ATTEMPTS_MAX = 4
"""The number of shards that are tried as a source of spare nodes. It bounds the time that a plan takes."""


def choose_goals(layout: Layout) -> Goals:
    """Return the goals of the next plan. They equal the current layout if no move improves it."""
    port_replicas = tuple(choose_port_replicas(layout))
    initial = Assignment(layout)
    if not initial.groups:
        return Goals(port_replicas=port_replicas)
    assignment = _restore_copies(layout, initial)
    _spread_copies(assignment)
    if len(assignment.groups) == len(initial.groups):
        assignment = _add_shards(layout, assignment)
    if assignment.groups == initial.groups:
        assignment = _make_spares(layout, assignment)
    shards = (_goal(layout, assignment, group_id) for group_id in assignment.groups)
    return Goals(shards=tuple(shards), port_replicas=port_replicas)


def _restore_copies(layout: Layout, initial: Assignment) -> Assignment:
    """Give every shard all its copies, dissolving shards if there are too few spare nodes.

    If the data does not fit into the remaining shards, the copies may share a zone. If it still does not fit,
    some shards keep too few copies, and shards are dissolved only so that writes can be acknowledged.
    """
    for zones in range(layout.required.zones, 0, -1):
        assignment = _fill_shards(layout, initial, zones)
        while len(assignment.groups) > 1 and (short := _short_shards(layout, assignment)):
            assignment.dissolve(short[0])
            assignment = _fill_shards(layout, assignment, zones)
        is_complete = not _short_shards(layout, assignment)
        if is_complete and (assignment.fits or len(assignment.groups) == len(initial.groups)):
            return assignment
    assignment = _fill_shards(layout, _restore_writes(layout, initial), 1)
    if len(assignment.groups) == 1:
        assignment.fill(next(iter(assignment.groups)), Redundancy(layout.copies, 0, 0))
    return assignment


def _restore_writes(layout: Layout, initial: Assignment) -> Assignment:
    """Give every shard enough copies to acknowledge writes, on any hosts. Return `initial` if the shards
    have enough, or if the data would not fit.
    """
    floor = Redundancy(layout.ack_replicas + 1, 0, 0)
    if all(len(shard.running_nodes) >= floor.copies for shard in layout.shards if shard.slots):
        return initial
    remaining = initial.copy()
    while remaining.groups:
        attempt = remaining.copy()
        short = [key for key in _short_shards(layout, attempt) if len(attempt.groups[key]) < floor.copies]
        if all(attempt.fill(group_id, floor) for group_id in reversed(short)):
            return attempt if attempt.fits or len(attempt.groups) == len(initial.groups) else initial
        remaining.dissolve(min(short, key=lambda key: _size_of(remaining, key)))
    return initial


def _size_of(assignment: Assignment, group_id: GroupId) -> tuple[int, int]:
    nodes = assignment.groups[group_id]
    return len(nodes), capacity_of(nodes)


def _fill_shards(layout: Layout, assignment: Assignment, zones: int) -> Assignment:
    """Return a copy in which the pool has completed as many shards as it can. Each must span as many hosts
    as before, and likewise up to `zones` zones.
    """
    assignment = assignment.copy()
    for group_id in _short_shards(layout, assignment):
        before = layout.shards_by_id[str(group_id)].nodes
        floor = assignment.redundancy(before).capped(layout.required._replace(zones=zones))
        if assignment.pool and (attempt := assignment.copy()).fill(group_id, floor):
            assignment = attempt
    return assignment


def _short_shards(layout: Layout, assignment: Assignment) -> list[GroupId]:
    """Return the shards with too few copies. First come those that lack the most, and then those whose
    zones and hosts are the most common, because the fewest spare nodes suit them.
    """
    short = {key: nodes for key, nodes in assignment.groups.items() if len(nodes) < layout.copies}
    zones = Counter(node.zone for nodes in short.values() for node in nodes)
    hosts = Counter(node.host_id for nodes in short.values() for node in nodes)
    return sorted(
        short,
        key=lambda key: (
            len(short[key]),
            -sum(zones[node.zone] for node in short[key]),
            -sum(hosts[node.host_id] for node in short[key]),
        ),
    )


def _spread_copies(assignment: Assignment) -> None:
    """Replace copies that share a host or zone while the pool has better nodes."""
    for group_id in sorted(assignment.groups, key=lambda key: assignment.redundancy(assignment.groups[key])):
        while assignment.spread(group_id):
            pass


def _add_shards(layout: Layout, assignment: Assignment) -> Assignment:
    """Form new shards while each has the required redundancy and adds capacity."""
    for number in count():
        attempt = assignment.copy()
        if len(attempt.pool) < layout.copies or not attempt.fill(number, layout.required):
            break
        if attempt.capacity_bytes <= assignment.capacity_bytes:
            break
        assignment = attempt
    return assignment


def _make_spares(layout: Layout, assignment: Assignment) -> Assignment:
    """Dissolve a badly spread shard if the next plan can form a better one.

    Two shards cannot simply trade nodes, because each would lack a copy during the other's full sync.
    """
    weak = {
        frozenset(node.host_id for node in nodes): group_id
        for group_id, nodes in assignment.groups.items()
        if assignment.redundancy(nodes) != layout.required
    }
    for group_id in list(weak.values())[:DISSOLVE_ATTEMPTS_MAX]:
        attempt = assignment.copy()
        attempt.dissolve(group_id)
        _spread_copies(attempt)
        if attempt.groups and attempt.fits and len(_add_shards(layout, attempt).groups) > len(attempt.groups):
            return attempt
    return assignment


def _goal(layout: Layout, assignment: Assignment, group_id: GroupId) -> ShardGoal:
    """Return a shard's goal. A shard with too few copies keeps its nodes on the draining hosts."""
    nodes = [node.node_id for node in assignment.groups[group_id]]
    if isinstance(group_id, int):
        return ShardGoal(nodes=tuple(nodes))
    leaving = [node.node_id for node in layout.shards_by_id[group_id].running_nodes if node.is_leaving]
    return ShardGoal(shard_id=group_id, nodes=(*nodes, *leaving)[: layout.copies])


def choose_port_replicas(layout: Layout) -> Iterator[PortReplica]:
    """Choose a host for one more replica of each plain port that lacks the required redundancy.

    Each such replica is an additional process. It therefore shares a host with another copy only
    to replace a leaving node or to acknowledge writes. Hosts that have refused are tried last, in rotation.
    """
    hosts = {node.host_id: node for shard in layout.shards for node in shard.staying_nodes}
    load = Counter(node.host_id for shard in layout.shards if shard.plain_port for node in shard.nodes)
    for shard in layout.shards:
        if not shard.plain_port or Redundancy.of(shard.staying_nodes).covers(layout.required):
            continue
        refusing = [each.host_id for each in layout.refused if each.plain_port == shard.plain_port]
        ranks = {
            node.host_id: (
                -refusing.index(node.host_id) if node.host_id in refusing else 1,
                _redundancy_with(layout, shard, node)[::-1],
                -load[node.host_id],
            )
            for node in _useful_hosts(layout, shard, [hosts[host_id] for host_id in sorted(hosts)])
        }
        if host_id := max(ranks, key=ranks.__getitem__, default=""):
            load[host_id] += 1
            yield PortReplica(host_id=host_id, plain_port=shard.plain_port)


def _useful_hosts(layout: Layout, shard: Shard, hosts: Sequence[Node]) -> Sequence[Node]:
    """Return the `hosts` on which a new replica would add redundancy. One node represents each host."""
    staying = shard.staying_nodes
    if len(staying) <= layout.ack_replicas:
        return hosts
    holders, current = {node.host_id for node in staying}, _redundancy_with(layout, shard)
    others = [node for node in hosts if node.host_id not in holders]
    if not others and len(staying) < len(shard.nodes):
        return hosts
    return [node for node in others if _redundancy_with(layout, shard, node) != current]


def _redundancy_with(layout: Layout, shard: Shard, *added: Node) -> Redundancy:
    return Redundancy.of((*shard.staying_nodes, *added)).capped(layout.required)
