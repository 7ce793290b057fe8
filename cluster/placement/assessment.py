"""Describes the weaknesses of a layout: shards without the required redundancy, and unused nodes."""

from collections import Counter
from collections.abc import Iterable, Iterator

import attrs

from pycluster.cluster.placement.layout import Layout, Node, Redundancy, Shard
from pycluster.cluster.placement.preview import preview_plan
from pycluster.cluster.placement.surplus import surplus_port_replicas

REBALANCE_HINT = "run `rebalance`"


@attrs.frozen
class _Weakness:
    """A weakness of `count` shards or nodes, with the cause and the remedy if no plan can reduce it."""

    count: int
    problem: str
    remedy: str
    cause: str = ""

    def __str__(self) -> str:
        return f"{self.problem}{f', as {self.cause}' if self.cause else ''}; {self.remedy}"


def describe_weaknesses(layout: Layout) -> Iterator[str]:
    """Yield a line for each weakness of a layout on which no plan is running, with its remedy."""
    if not (weaknesses := _find_weaknesses(layout)):
        return
    # A plan needs the memory reports of all nodes. Higher memory limits make one possible, but start none.
    can_plan = all(
        node.is_up and node.capacity_bytes for each in layout.shards for node in each.staying_nodes
    )
    remaining = _find_weaknesses(preview_plan(layout).result) if can_plan else weaknesses
    for kind, weakness in weaknesses.items():
        can_improve = kind not in remaining or remaining[kind].count < weakness.count
        yield f"{weakness.problem}; {REBALANCE_HINT}" if can_improve else str(weakness)


def missing_replicas(layout: Layout) -> str:
    """Describe the shards that lack declared replicas, and the remedy; empty if there are none. `layout`
    must be the result of a plan.
    """
    return str(_find_weaknesses(layout).get("copies", ""))


def _find_weaknesses(layout: Layout) -> dict[str, _Weakness]:
    required, found = layout.required, {}
    shards = [(shard, Redundancy.of(_holders(shard))) for shard in layout.shards if shard.holds_data]
    if short := [shard for shard, actual in shards if actual.copies < required.copies]:
        cause, remedy = "", "join another host, or lower --replicas"
        nodes_count = sum(len(shard.staying_nodes) for shard in layout.shards if not shard.plain_port)
        if nodes_count >= required.copies and any(shard.slots for shard in short):
            cause = "the data does not fit"
            remedy = f"join another host, lower --replicas, or raise the memory limits and {REBALANCE_HINT}"
        found["copies"] = _Weakness(len(short), f"{_name(short)} fewer replicas than declared", remedy, cause)
    if colocated := [
        shard for shard, actual in shards if actual.hosts < actual.copies and actual.hosts < required.copies
    ]:
        problem = f"{_name(colocated)} several copies on one host"
        found["hosts"] = _Weakness(len(colocated), problem, "join another host")
    if same_zone := [shard for shard, actual in shards if actual.zones < min(required.zones, actual.copies)]:
        problem = f"{_name(same_zone)} copies in fewer than {required.zones} zones"
        found["zones"] = _Weakness(len(same_zone), problem, _growth_hint(layout, same_zone[0].staying_nodes))
    if spares := [node for shard in layout.shards if not shard.holds_data for node in shard.staying_nodes]:
        subject = f"{spares[0].name} is" if len(spares) == 1 else f"{len(spares)} nodes are"
        problem = (
            f"{subject} spare: another shard needs {layout.copies} nodes of similar size on different "
            f"hosts{' and zones' if required.zones > 1 else ''}"
        )
        remedy = found["copies"].remedy if short else _growth_hint(layout, spares)
        found["spares"] = _Weakness(len(spares), problem, remedy)
    if surplus := list(surplus_port_replicas(layout)):
        problem = f"{surplus[0].node.name} is a surplus replica of {surplus[0].shard.display_name}"
        found["surplus"] = _Weakness(len(surplus), problem, f"{REBALANCE_HINT} once all nodes are up")
    return found


def _holders(shard: Shard) -> list[Node]:
    """Return the nodes that have a shard's data, which include those of a draining host that is up."""
    return [node for node in shard.nodes if node.is_up or not node.is_leaving]


def lost_redundancy(before: Layout, after: Layout) -> str:
    """Describe how the weakest shard of `after` is weaker than that of `before`; empty if it is not."""
    old, new = _weakest(before), _weakest(after)
    for name, was, remains in zip(("node", "host", "zone"), old, new, strict=True):
        if remains < was:
            where = f"{'in' if name == 'zone' else 'on'} {remains} {name}{'' if remains == 1 else 's'}"
            return f"a shard's data would be {where} instead of {was}"
    return ""


def _weakest(layout: Layout) -> Redundancy:
    weakest = Redundancy(layout.copies, layout.copies, layout.copies)
    for shard in layout.shards:
        weakest = weakest.capped(Redundancy.of(shard.running_nodes)) if shard.holds_data else weakest
    return weakest


def _name(shards: list[Shard]) -> str:
    return f"{shards[0].display_name} has" if len(shards) == 1 else f"{len(shards)} shards have"


def _growth_hint(layout: Layout, nodes: Iterable[Node]) -> str:
    """Name the smallest zones that a shard of these `nodes` needs in addition to their own."""
    zones = Counter(node.zone for shard in layout.shards for node in shard.staying_nodes)
    if len(zones) < 2:
        return "join another host"
    covered = {node.zone for node in nodes}
    ranked = sorted(zones, key=lambda zone: (zone in covered, zones[zone], zone))
    needed = sorted(ranked[: max(layout.required.zones - len(covered), 1)])
    if "" in needed:
        return "label every host with --zone"
    return f"join a host in {'zone' if len(needed) == 1 else 'each of the zones'} {', '.join(needed)}"
