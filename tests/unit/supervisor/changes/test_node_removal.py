"""Planning a node removal: which nodes leave, and which removals are refused."""

import attrs
import pytest
from unit.cluster.plans import shard_ids

from pycluster.cluster.consensus.persistent_state import initial_cluster_map
from pycluster.cluster.map.cluster_map import ClusterMap
from pycluster.supervisor.changes.node_removal import node_names, plan_removal
from pycluster.supervisor.configuration.cluster_config import ClusterConfig, NodePlan
from pycluster.supervisor.directory.bus_state import to_planned_nodes
from pycluster.supervisor.errors import InputError


def cluster(*, primaries: int = 3, replicas: int = 1, more: str = "", **settings: str) -> ClusterConfig:
    """Return a cluster with ports from 7000. `more` names the primaries that get an extra replica."""
    count = primaries * (1 + replicas)
    config = ClusterConfig.new(
        host="127.0.0.1", port=7000, nodes=count, replicas=replicas, settings=settings, log_format="text"
    )
    extra = [
        NodePlan(node_id=f"{number:040x}", port=7100 + number, replica_of=config.find_node(name).node_id)
        for number, name in enumerate(more.split())
    ]
    return config.with_nodes(extra)


def cluster_map_of(config: ClusterConfig) -> ClusterMap:
    """Return the initial cluster map for `config`, with all nodes on one host."""
    return initial_cluster_map(
        config.cluster_id, to_planned_nodes(config, config.nodes), "a" * 40, new_id=shard_ids()
    )


def removal_error(config: ClusterConfig, name: str, *, is_forced: bool = False) -> str:
    with pytest.raises(InputError) as refused:
        plan_removal(config, cluster_map_of(config), config.find_node(name), is_forced=is_forced)
    return str(refused.value)


def test_replicas_of_removed_primary_move_to_under_replicated_shards() -> None:
    config = cluster()
    # 7001 has lost its replica.
    under_replicated = config.without_nodes([config.find_node("7004").node_id])
    removal = plan_removal(
        under_replicated, cluster_map_of(under_replicated), under_replicated.find_node("7000")
    )
    assert node_names(removal.leaving) == ["7000"]
    assert [[node.name for node in move] for move in removal.moves] == [["7003", "7001"]]
    fully_replicated = plan_removal(config, cluster_map_of(config), config.find_node("7000"))
    assert (node_names(fully_replicated.leaving), fully_replicated.moves) == (["7000", "7003"], ())


def test_replica_is_removable_if_shard_has_another() -> None:
    config = cluster(more="7000")
    assert node_names(plan_removal(config, cluster_map_of(config), config.find_node("7003")).leaving) == [
        "7003"
    ]


def test_last_replica_is_removable_only_with_force() -> None:
    config = cluster()
    assert removal_error(config, "7003") == (
        "7003 is the only replica of 7000; add another with `add-node --replica-of 7000`, or pass "
        "--force to remove it anyway"
    )
    cluster_map = cluster_map_of(config)
    assert node_names(
        plan_removal(config, cluster_map, config.find_node("7003"), is_forced=True).leaving
    ) == ["7003"]
    # A shard without slots has no data to lose.
    shards = tuple(attrs.evolve(shard, slots=()) for shard in cluster_map.shards)
    emptied = attrs.evolve(cluster_map, shards=shards)
    assert node_names(plan_removal(config, emptied, config.find_node("7003")).leaving) == ["7003"]


def test_replica_needed_for_acks_is_not_removable_even_with_force() -> None:
    config = cluster(consistency="acknowledged")
    assert "writes to 7000 must be acknowledged by 1 of its replicas" in removal_error(
        config, "7003", is_forced=True
    )


def test_last_primary_and_plain_port_primary_are_not_removable() -> None:
    config = cluster(primaries=1).with_plain_port(6379, [7010, 7011])
    assert (
        removal_error(config, "7000")
        == "cannot remove 7000: it is the last primary with slots; use `down` to stop the whole cluster"
    )
    assert removal_error(config, "7010") == (
        "cannot remove 7010: it is the primary of port 6379, whose data cannot be migrated to another shard"
    )


def test_removing_a_primary_reassigns_its_remote_replicas() -> None:
    config = cluster()
    cluster_map = cluster_map_of(config)
    without_replica = config.without_nodes([config.find_node("7003").node_id])
    removal = plan_removal(without_replica, cluster_map, without_replica.find_node("7000"))
    assert node_names(removal.leaving) == ["7000"]
    assert [[node.name for node in move] for move in removal.moves] == [["7003", "7001"]]
    # Node names are ports, which can repeat across hosts, so a remote node is named by its address.
    without_primary = config.without_nodes([config.find_node("7000").node_id])
    with pytest.raises(InputError, match=r"`add-node --replica-of 127\.0\.0\.1:7000`"):
        plan_removal(without_primary, cluster_map, without_primary.find_node("7003"))
    unknown = attrs.evolve(config.nodes[0], node_id="f" * 40)
    assert plan_removal(config, cluster_map, unknown).leaving == (unknown,)
