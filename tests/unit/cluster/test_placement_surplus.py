"""The planner removes the replicas of a port that add no redundancy."""

import attrs
import pytest
from support.layouts import even_cluster

from pycluster.cluster.placement.assessment import describe_weaknesses
from pycluster.cluster.placement.layout import Layout, Shard
from pycluster.cluster.placement.preview import preview_plan
from pycluster.cluster.placement.surplus import removable_port_replicas


def port_on(hosts: str, *, syncing: int | None = None) -> Layout:
    """Return three hosts with one declared replica, and a port with a node on each of `hosts`."""
    layout = even_cluster(3, 2)
    nodes = tuple(
        attrs.evolve(
            layout.nodes_by_id[f"{host}.0"], node_id=f"p{index}", name=f"p{index}", is_synced=index != syncing
        )
        for index, host in enumerate(hosts)
    )
    return attrs.evolve(layout, shards=(*layout.shards, Shard(shard_id="p", nodes=nodes, plain_port=6379)))


@pytest.mark.parametrize(("before", "after"), [("00", "01"), ("100", "10"), ("00011", "01"), ("012", "012")])
def test_plan_leaves_one_node_of_a_port_per_host_and_keeps_the_primary(before, after):
    shard = preview_plan(port_on(before)).result.shards_by_id["p"]
    assert ("".join(node.host_id for node in shard.nodes), shard.primary.name) == (after, "p0")


def test_colocated_replica_stays_until_its_replacement_is_in_sync_and_staying():
    for layout in (port_on("00"), port_on("001", syncing=2), port_on("001").with_leaving_hosts({"1"})):
        assert not removable_port_replicas(layout)


@pytest.mark.parametrize("hosts", ["0011", "1100"])
def test_one_host_removes_a_replica_wherever_the_primary_is(hosts):
    assert [step.node.host_id for step in removable_port_replicas(port_on(hosts))] == ["1"]


def test_status_names_the_surplus_replica():
    assert [*describe_weaknesses(port_on("001"))] == ["p1 is a surplus replica of port 6379; run `rebalance`"]
