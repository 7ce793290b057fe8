"""The placement planner on seeded random clusters, and its figures for a growing cluster."""

import random
from collections import Counter

import attrs
import pytest
from support.layouts import (
    GIB,
    even_cluster,
    host_nodes,
    new_layout,
    with_lost_host,
    with_spares,
    without_leaving,
)
from support.tiers import RUN_ALL

from pycluster.cluster.map.placement import PortReplica
from pycluster.cluster.placement.layout import FILL_MAX, Layout, Node, Redundancy, Shard, capacity_of
from pycluster.cluster.placement.preview import Preview, apply_step, preview_plan
from pycluster.cluster.placement.primaries import spread_primaries
from pycluster.cluster.placement.steps import MoveSlots, Promote, Release, Replicate
from pycluster.cluster.slots import SLOT_COUNT, first_overlap


def slot_shards(layout: Layout) -> list[Shard]:
    return [shard for shard in layout.shards if shard.slots]


def capacity_ratio(layout: Layout) -> float:
    """Return the data that fits before the first shard is full, relative to all memory over the copies."""
    fitting = min(capacity_of(shard.nodes) * SLOT_COUNT / shard.slots_count for shard in slot_shards(layout))
    return fitting * layout.copies / sum(node.capacity_bytes for node in layout.nodes_by_id.values())


def checked_plan(layout: Layout) -> Preview:
    """Preview a plan, and check that each of its steps is safe and that a second plan moves nothing."""
    plan = preview_plan(layout)
    for step in plan.steps:
        if isinstance(step, PortReplica):
            continue
        after = apply_step(Layout(copies=layout.copies, shards=shards_of(step)), step)
        if isinstance(step, Release):
            before, rest = step.shard.synced_nodes, after.shards_by_id[step.shard.shard_id].synced_nodes
            floor = Redundancy.of(before).capped(layout.required._replace(zones=1))
            assert Redundancy.of(rest).covers(floor), step
        elif isinstance(step, Promote):
            assert step.node.is_synced
            assert not step.node.is_leaving
        elif isinstance(step, Replicate | MoveSlots):
            target = after.shards_by_id[step.target.shard_id]
            assert target.data_bytes <= capacity_of(target.running_nodes), step
        if isinstance(step, MoveSlots):
            assert len(step.target.synced_nodes) >= min(len(step.shard.synced_nodes), layout.copies), step
    assert first_overlap(slots for shard in plan.result.shards for slots in shard.slots) is None
    assert sum(shard.slots_count for shard in plan.result.shards) == SLOT_COUNT
    assert not preview_plan(plan.result).steps
    return plan


def shards_of(step) -> tuple[Shard, ...]:
    return (step.shard, step.target) if isinstance(step, Replicate | MoveSlots) else (step.shard,)


def check_balanced(layout: Layout) -> None:
    """Check that the hosts are equally used, and that every shard has the full redundancy."""
    shards = slot_shards(layout)
    assert {Redundancy.of(shard.nodes).capped(layout.required) for shard in shards} == {layout.required}
    assert {len(shard.nodes) for shard in shards} == {layout.copies}
    assert capacity_ratio(layout) >= 0.97
    primaries = Counter(shard.primary.host_id for shard in shards)
    assert len(primaries) == len({node.host_id for node in layout.nodes_by_id.values()})
    assert max(primaries.values()) - min(primaries.values()) <= 1


@pytest.mark.parametrize("seed", range(300 if RUN_ALL else 12))
def test_any_layout_converges_by_safe_steps(seed):
    rng = random.Random(seed)
    copies, zones = rng.randint(1, 3), rng.choice([[""], ["a", "b"], ["a", "b", "c"], ["a", "a", "b", ""]])
    sizes = rng.choice([[GIB], [GIB, GIB, 2 * GIB, 5 * GIB]])

    def new_host(number: int) -> list[Node]:
        return host_nodes(number, rng.randint(1, 6), rng.choice(zones), rng.choice(sizes))

    nodes = [node for host in range(rng.randint(1, 6)) for node in new_host(host)]
    rng.shuffle(nodes)
    count = rng.randint(1, len(nodes))
    layout = new_layout(
        [nodes[start::count] for start in range(count)], copies, rng.choice([0.01, 0.3, 0.95])
    )
    if rng.random() < 0.3:
        port = attrs.evolve(nodes[0], node_id="port", name="port")
        layout = attrs.evolve(
            layout, shards=(*layout.shards, Shard(shard_id="p", nodes=(port,), plain_port=1))
        )
    for number in range(10, 14):
        plan = checked_plan(layout)
        if plan.obstacle:
            assert "join another host" in plan.obstacle
            return
        assert not any(
            node.is_leaving for shard in plan.result.shards if shard.holds_data for node in shard.nodes
        )
        layout = without_leaving(plan.result)
        total = sum(capacity_of(shard.nodes) for shard in slot_shards(layout))
        for shard in slot_shards(layout):
            assert shard.slots_count >= 0.95 * int(SLOT_COUNT * capacity_of(shard.nodes) / total)
        for shard in layout.shards:
            assert not shard.plain_port or Redundancy.of(shard.nodes).covers(
                layout.required._replace(copies=1)
            )
        hosts = sorted({node.host_id for node in layout.nodes_by_id.values()})
        host_id, event = rng.choice(hosts), rng.choice(["join", "drain", "lose"])
        survives = all({node.host_id for node in shard.nodes} != {host_id} for shard in slot_shards(layout))
        if event == "join" or len(hosts) == 1:
            layout = with_spares(layout, new_host(number))
        elif event == "lose" and survives and copies > 1:
            layout = with_lost_host(layout, host_id)
        else:
            layout = layout.with_leaving_hosts([host_id])


def after_loss(rng: random.Random, ack_replicas: int) -> Layout:
    """Return a cluster that has lost as many hosts as it can without losing data, or fewer."""
    copies, zones = rng.randint(max(ack_replicas + 1, 2), 3), rng.choice([[""], ["a", "b"], ["a", "b", "c"]])
    hosts = [host_nodes(host, rng.randint(1, 6), rng.choice(zones)) for host in range(rng.randint(2, 6))]
    layout = preview_plan(
        with_spares(new_layout([hosts[0][:1]], copies, 0), [node for nodes in hosts for node in nodes][1:])
    ).result
    data_bytes = int(rng.choice([0.01, 0.2, 0.3, 0.42, 0.55, 0.8]) * GIB)
    shards = (attrs.evolve(each, data_bytes=data_bytes if each.slots else 0) for each in layout.shards)
    layout = attrs.evolve(layout, ack_replicas=ack_replicas, shards=tuple(shards))
    for host in rng.sample(range(len(hosts)), rng.randint(1, len(hosts) - 1)):
        attempt = with_lost_host(layout, str(host))
        if all(shard.running_nodes for shard in slot_shards(attempt)):
            layout = attempt
    if rng.random() < 0.5:
        return layout
    # Without a quorum, `recover` removes the lost nodes at once.
    shards = (attrs.evolve(each, nodes=each.running_nodes) for each in layout.shards if each.running_nodes)
    return attrs.evolve(layout, shards=tuple(shards))


@pytest.mark.parametrize("ack_replicas", [0, 1, 2])
@pytest.mark.parametrize("seed", range(300 if RUN_ALL else 10))
def test_plan_completes_after_a_loss_whenever_the_data_fits(seed, ack_replicas):
    layout = after_loss(random.Random(seed), ack_replicas)
    plan = checked_plan(layout)
    nodes = [node for shard in layout.shards for node in shard.running_nodes]
    data_bytes = sum(shard.data_bytes for shard in layout.shards)
    shards = slot_shards(plan.result)

    def fits(copies: int) -> bool:
        """Whether the data fits if each shard keeps its nodes or is dissolved."""
        surplus = sum(max(len(shard.running_nodes) - copies, 0) for shard in slot_shards(layout))
        return data_bytes < 0.99 * FILL_MAX * GIB * ((len(nodes) - surplus) // copies)

    if fits(ack_replicas + 1):
        assert min(len(shard.running_nodes) for shard in shards) > ack_replicas
        assert not plan.obstacle
    if fits(layout.copies) and len({node.host_id for node in nodes}) == 1:
        assert {len(shard.running_nodes) for shard in shards} == {layout.copies}
    for step in plan.steps:
        if isinstance(step, MoveSlots):
            replicas = len(step.target.synced_nodes) - 1
            assert step.ack_replicas == (replicas if replicas < ack_replicas else None)


@pytest.mark.parametrize("copies", [2, 3])
def test_last_host_merges_its_two_shards_to_acknowledge_writes(copies):
    layout = attrs.evolve(new_layout([[node] for node in host_nodes(0, 2)], copies, 0.23), ack_replicas=1)
    plan = checked_plan(layout)
    assert ([len(shard.nodes) for shard in plan.result.shards], plan.obstacle) == ([2], "")


def test_shards_without_a_replica_keep_their_slots_if_merging_them_does_not_fit():
    layout = attrs.evolve(new_layout([[node] for node in host_nodes(0, 2)], 2, 0.6), ack_replicas=1)
    assert not checked_plan(layout).steps


@pytest.mark.extended
@pytest.mark.parametrize(("copies", "extra"), [(1, 0.0), (2, 1 / 2), (3, 2 / 3)])
@pytest.mark.parametrize(("first", "last"), [(3, 12), pytest.param(5, 50, marks=pytest.mark.extended)])
def test_each_joining_host_adds_its_capacity_and_copies_little_more_than_its_share(
    first, last, copies, extra
):
    """The minimum is the data that the new host must receive. All copies of a new shard but one are on old
    hosts, whose nodes must first be replaced in their shards: that is `extra`. The first of these
    replacements cannot wait for its shard to shrink.
    """
    layout, nodes, ratios, capacities = even_cluster(first, copies), 6, [], []
    stored_bytes = copies * sum(shard.data_bytes for shard in layout.shards)
    for host in range(first, last):
        plan = checked_plan(with_spares(layout, host_nodes(host, nodes, "z0")))
        layout = plan.result
        check_balanced(layout)
        capacities.append(capacity_ratio(layout))
        ratios.append(plan.copied_bytes / (stored_bytes / (host + 1)))
        assert ratios[-1] <= 1 + extra + (copies - 1) / (host * nodes) + 0.02
    print(f"capacity {min(capacities):.3f}, moved {min(ratios):.3f} to {max(ratios):.3f}")


@pytest.mark.parametrize("copies", [2, 3])
def test_hosts_that_join_together_receive_only_their_share(copies):
    layout = even_cluster(3, copies, zones=3)
    joining = [node for host in (3, 4, 5) for node in host_nodes(host, 6, f"z{host % 3}")]
    plan = checked_plan(with_spares(layout, joining))
    check_balanced(plan.result)
    assert plan.copied_bytes <= 1.01 * copies * sum(shard.data_bytes for shard in layout.shards) / 2


@pytest.mark.parametrize("copies", [2, 3])
@pytest.mark.parametrize("is_lost", [False, True])
def test_cluster_shrinks_host_by_host(copies, is_lost):
    layout = even_cluster(7, copies, fill=0.2)
    for host_id in "6543":
        plan = checked_plan(
            with_lost_host(layout, host_id) if is_lost else layout.with_leaving_hosts([host_id])
        )
        assert not plan.obstacle
        check_balanced(layout := without_leaving(plan.result))


def test_one_primary_with_eleven_replicas_becomes_six_shards():
    nodes = [node for host in range(6) for node in host_nodes(host, 2, f"z{host % 3}")]
    result = checked_plan(new_layout([nodes], 2)).result
    check_balanced(result)
    assert len(slot_shards(result)) == 6


def test_copies_in_one_zone_are_separated_even_without_a_spare():
    a, b, c, d = (host_nodes(host, 2, zone) for host, zone in enumerate("xxyy"))
    check_balanced(checked_plan(new_layout([*zip(a, b, strict=True), *zip(c, d, strict=True)], 2)).result)


def test_primaries_are_spread_over_zones_with_several_hosts():
    a, b, c, d = (host_nodes(host, 1, zone)[0] for host, zone in enumerate("xxyy"))
    result = checked_plan(new_layout([(a, c), (b, d)], 2)).result
    assert {shard.primary.zone for shard in result.shards} == {"x", "y"}


def test_balancing_hosts_and_zones_switches_a_shard_over_once():
    a, b, c, d, e = (host_nodes(host, 3, zone) for host, zone in enumerate("xxyxz"))
    # The first host has two primaries. Of the hosts without one, only the last is in a zone without one.
    layout = new_layout([[a[0], b[0], e[0]], [a[1], c[0]], [c[1], b[1]], [d[0], c[2]]], copies=2)
    for step in (steps := spread_primaries(layout)):
        layout = apply_step(layout, step)
    assert [step.node for step in steps] == [e[0]]
    assert not spread_primaries(layout)


def test_first_host_of_a_second_zone_costs_no_capacity():
    result = checked_plan(with_spares(even_cluster(5, 2), host_nodes(5, 6, "other"))).result
    assert len(slot_shards(result)) >= 15
    assert sum(Redundancy.of(shard.nodes).zones == 2 for shard in result.shards) == 6


def test_growth_never_takes_a_zone_from_a_shard():
    assert not checked_plan(with_spares(even_cluster(3, 3, zones=3), host_nodes(3, 6, "z0"))).steps


def test_small_host_stays_spare_if_it_would_lower_the_capacity():
    assert not checked_plan(with_spares(even_cluster(3, 2, fill=0.1), host_nodes(3, 6, "z0", GIB // 4))).steps


def test_full_cache_grows():
    plan = checked_plan(with_spares(even_cluster(3, 2, fill=1.0), host_nodes(3, 6, "z0")))
    check_balanced(plan.result)


def test_drain_that_does_not_fit_moves_no_data():
    plan = checked_plan(even_cluster(3, 2, fill=0.7).with_leaving_hosts(["2"]))
    assert "no node can replace 2." in plan.obstacle
    assert plan.copied_bytes == 0
