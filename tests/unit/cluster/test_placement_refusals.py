"""The planner replaces a refused step by another, or reports that there is none."""

import attrs
from support.layouts import even_cluster, host_nodes, new_layout

from pycluster.cluster.placement.goals import choose_goals
from pycluster.cluster.placement.layout import Layout, Shard
from pycluster.cluster.placement.preview import apply_step, preview_plan
from pycluster.cluster.placement.scheduler import Schedule, schedule_steps
from pycluster.cluster.placement.steps import key_of


def with_port(layout: Layout) -> Layout:
    node = attrs.evolve(layout.nodes_by_id["0.0"], node_id="port")
    return attrs.evolve(layout, shards=(*layout.shards, Shard(shard_id="p", nodes=(node,), plain_port=6379)))


def after_refusal(layout: Layout) -> Layout:
    (replica,) = choose_goals(layout).port_replicas
    return attrs.evolve(layout, refused=(*(each for each in layout.refused if each != replica), replica))


def test_hosts_without_a_copy_take_turns_while_they_refuse_a_port_replica():
    layout, asked = with_port(even_cluster(4, 2)), ""
    for _ in range(6):
        layout = after_refusal(layout)
        asked += layout.refused[-1].host_id
    assert asked == "123123"


def test_refusals_in_the_other_zone_add_only_one_replica_in_the_same_zone():
    layout = with_port(even_cluster(6, 2, zones=2))
    for _ in range(3):
        layout = after_refusal(layout)
    nodes = preview_plan(layout).result.shards_by_id["p"].nodes
    assert [node.zone for node in nodes] == ["z0", "z0", "z1"]


def test_drain_moves_refused_slots_to_another_shard():
    layout = new_layout([host_nodes(host, 1) for host in range(3)], copies=1).with_leaving_hosts({"0"})
    goals = choose_goals(layout)
    refused = [key_of(schedule_steps(layout, goals).steps[0])]
    while steps := schedule_steps(layout, goals, refused=refused).steps:
        assert key_of(steps[0]) not in refused
        layout = apply_step(layout, steps[0])
    assert not layout.shards_by_id["s0"].slots


def test_refused_step_without_an_alternative_keeps_the_plan_open():
    layout = new_layout([host_nodes(host, 1) for host in range(2)], copies=1).with_leaving_hosts({"0"})
    goals = choose_goals(layout)
    (step,) = schedule_steps(layout, goals).steps
    schedule = schedule_steps(layout, goals, refused=[key_of(step)])
    assert (schedule.steps, schedule.is_waiting) == ((), True)


def test_shard_that_refuses_the_last_slots_of_its_share_counts_as_balanced():
    layout = new_layout([host_nodes(0, 1, size=1_000_000), host_nodes(1, 1, size=1_020_000)], copies=1)
    goals = choose_goals(layout)
    (step,) = schedule_steps(layout, goals).steps
    assert schedule_steps(layout, goals, refused=[key_of(step)]) == Schedule(())
