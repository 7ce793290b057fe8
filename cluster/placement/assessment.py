"""Describes the weaknesses of a layout: shards without the required redundancy, and unused nodes."""

from collections import Counter
from collections.abc import Iterable, Iterator

from pycluster.cluster.placement.layout import Layout, Node, Redundancy, Shard


def describe_weaknesses(layout: Layout) -> Iterator[str]:
    """Yield a line for each weakness of a layout on which no plan is running, with its remedy."""
    required = layout.required
    shards = [(shard, Redundancy.of(shard.staying_nodes)) for shard in layout.shards if shard.holds_data]
    if short := [shard for shard, actual in shards if actual.copies < required.copies]:
        yield f"{_name(short)} fewer replicas than declared; join another host, or lower --replicas"
    if colocated := [
        shard for shard, actual in shards if actual.hosts < actual.copies and actual.hosts < required.copies
    ]:
        yield f"{_name(colocated)} several copies on one host; join another host"
    if same_zone := [shard for shard, actual in shards if actual.zones < min(required.zones, actual.copies)]:
        hint = _growth_hint(layout, same_zone[0].staying_nodes)
        yield f"{_name(same_zone)} copies in fewer than {required.zones} zones; {hint}"
    if spares := [node for shard in layout.shards if not shard.holds_data for node in shard.staying_nodes]:
        subject = f"{spares[0].name} is" if len(spares) == 1 else f"{len(spares)} nodes are"
        yield (
            f"{subject} spare: another shard needs {layout.copies} nodes of similar size on different "
            f"hosts{' and zones' if required.zones > 1 else ''}; {_growth_hint(layout, spares)}"
        )


def lost_redundancy(before: Layout, after: Layout) -> str:
    """Describe how the weakest shard of `after` is weaker than that of `before`; empty if it is not."""
    old, new = _weakest(before), _weakest(after)
    for name, was, remains in zip(("node", "host", "zone"), old, new, strict=True):
        if remains < was:
            return (
                f"a shard's data would be on {remains} {name}{'' if remains == 1 else 's'} instead of {was}"
            )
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
