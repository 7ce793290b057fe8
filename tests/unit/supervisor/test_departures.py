"""Planning a node removal: which nodes leave, and which removals are refused."""

import attrs
import pytest
from unit.cluster.plans import shard_ids

from pycluster.cluster.consensus.persistent_state import initial_cluster_map
from pycluster.cluster.map.cluster_map import ClusterMap
from pycluster.supervisor.directory.bus_state import to_planned_nodes
from pycluster.supervisor.directory.cluster_config import ClusterConfig, NodePlan
from pycluster.supervisor.errors import InputError
from pycluster.supervisor.provisioning.node_removal import names, plan_removal


def cluster(*, primaries: int = 3, replicas: int = 1, more: str = "", **settings: str) -> ClusterConfig:
    """Return a cluster with ports from 7000. `more` names the primaries that get an extra replica."""
    count = primaries * (1 + replicas)
    config = ClusterConfig.new(
        host="127.0.0.1", port=7000, nodes=count, replicas=replicas, settings=settings, log_format="text"
    )
    extra = [
        NodePlan(node_id=f"{number:040x}", port=7100 + number, replica_of=config.node(name).node_id)
        for number, name in enumerate(more.split())
    ]
    return config.with_nodes(extra)


def cluster_map_of(config: ClusterConfig) -> ClusterMap:
    """Return the initial cluster map for `config`, with all nodes on one host."""
    return initial_cluster_map(
        config.cluster_id, to_planned_nodes(config, config.nodes), "a" * 40, new_id=shard_ids()
    )


def refusal(config: ClusterConfig, name: str, *, is_forced: bool = False) -> str:
    with pytest.raises(InputError) as refused:
        plan_removal(config, cluster_map_of(config), config.node(name), is_forced=is_forced)
    return str(refused.value)


def test_the_replicas_of_a_primary_that_goes_are_of_use_where_there_are_too_few() -> None:
    config = cluster()
    # 7001 has lost its replica.
    lacking = config.without_nodes([config.node("7004").node_id])
    departure = plan_removal(lacking, cluster_map_of(lacking), lacking.node("7000"))
    assert names(departure.leaving) == ["7000"]
    assert [[node.name for node in move] for move in departure.moves] == [["7003", "7001"]]
    whole = plan_removal(config, cluster_map_of(config), config.node("7000"))
    assert (names(whole.leaving), whole.moves) == (["7000", "7003"], ())


def test_a_replica_goes_if_there_is_another() -> None:
    config = cluster(more="7000")
    assert names(plan_removal(config, cluster_map_of(config), config.node("7003")).leaving) == ["7003"]


def test_the_last_copy_stays_unless_it_is_said_that_it_may_go() -> None:
    config = cluster()
    assert refusal(config, "7003") == (
        "7003 has the only copy of what 7000 holds: `add-node --replica-of 7000` makes another, "
        "--force does without"
    )
    cluster_map = cluster_map_of(config)
    assert names(plan_removal(config, cluster_map, config.node("7003"), is_forced=True).leaving) == ["7003"]
    # A shard without slots has no data to lose.
    shards = tuple(attrs.evolve(shard, slots=()) for shard in cluster_map.shards)
    emptied = attrs.evolve(cluster_map, shards=shards)
    assert names(plan_removal(config, emptied, config.node("7003")).leaving) == ["7003"]


def test_a_replica_that_writes_wait_for_stays_in_any_case() -> None:
    config = cluster(consistency="acknowledged")
    assert "writes to 7000 wait for 1 of its replicas" in refusal(config, "7003", is_forced=True)


def test_the_last_primary_stays_and_so_does_what_is_behind_a_plain_port() -> None:
    config = cluster(primaries=1).with_plain_port(6379, [7010, 7011])
    assert refusal(config, "7000") == "7000 is the last primary with slots: `down` stops the whole cluster"
    assert refusal(config, "7010") == "7010 has the data behind port 6379, which cannot move away"


def test_replicas_on_other_hosts_stay_and_a_node_that_was_taken_out_just_goes() -> None:
    config = cluster()
    cluster_map = cluster_map_of(config)
    here = config.without_nodes([config.node("7003").node_id])
    departure = plan_removal(here, cluster_map, here.node("7000"))
    assert names(departure.leaving) == ["7000"]
    assert [[node.name for node in move] for move in departure.moves] == [["7003", "7001"]]
    # Node names are ports, which can repeat across hosts, so a remote node is named by its address.
    there = config.without_nodes([config.node("7000").node_id])
    with pytest.raises(InputError, match=r"`add-node --replica-of 127\.0\.0\.1:7000` makes"):
        plan_removal(there, cluster_map, there.node("7003"))
    unknown = attrs.evolve(config.nodes[0], node_id="f" * 40)
    assert plan_removal(config, cluster_map, unknown).leaving == (unknown,)
