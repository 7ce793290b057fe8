"""Planning of new nodes by `add-node`."""

import socket

import attrs
import pytest
from unit.supervisor.changes.test_node_removal import cluster_map_of

from pycluster.supervisor.changes.checks.ports import find_free_port_range
from pycluster.supervisor.changes.new_nodes import AddNodesOptions
from pycluster.supervisor.configuration.cluster_config import ClusterConfig, NodePlan
from pycluster.supervisor.errors import InputError


def cluster(**settings: str) -> ClusterConfig:
    """Two primaries with a replica each."""
    port = find_free_port_range(12)
    return ClusterConfig.new(
        host="127.0.0.1", port=port, nodes=4, replicas=1, settings=settings, log_format="text"
    )


def plans_of(request: AddNodesOptions, config: ClusterConfig) -> tuple[NodePlan, ...]:
    return request.plan_nodes(config, cluster_map_of(config))


def test_new_primary_gets_the_clusters_replica_count() -> None:
    config = cluster()
    primaries, replicas = (plans := plans_of(AddNodesOptions(count=2), config))[:2], plans[2:]
    assert [plan.port for plan in plans] == [config.port + number for number in range(4, 8)]
    assert [plan.replica_of for plan in primaries] == [None, None]
    assert [plan.replica_of for plan in replicas] == [plan.node_id for plan in primaries]
    (single,) = plans_of(AddNodesOptions(replicas=0, port=config.port + 9), config)
    assert single.port == config.port + 9


def test_new_replica_follows_named_node_and_inherits_its_plain_port() -> None:
    config = cluster()
    config = config.with_plain_port(6379, [config.port + 4, config.port + 5])
    for index in (1, 4):
        named = config.nodes[index]
        (plan,) = plans_of(AddNodesOptions(replica_of=named.name), config)
        assert (plan.replica_of, plan.plain_port) == (named.node_id, named.plain_port)
        assert plan.port > max(each.port for each in config.nodes)


def test_replica_of_option_resolves_any_shard_member_to_its_primary() -> None:
    config = cluster()
    primary, replica = config.nodes[0], config.nodes[2]
    here = config.without_nodes([primary.node_id])
    for name in (replica.name, f"127.0.0.1:{primary.port}"):
        (plan,) = AddNodesOptions(replica_of=name).plan_nodes(here, cluster_map_of(config))
        assert plan.replica_of == primary.node_id


def test_invalid_request_is_rejected_in_one_line() -> None:
    config = cluster(consistency="acknowledged")
    taken = config.nodes[0].port
    for request, part in {
        AddNodesOptions(replicas=0): "acknowledged by 1 of the replicas, but each new primary would have 0",
        AddNodesOptions(replica_of="1"): "no node '1' on this host",
        AddNodesOptions(replica_of=str(taken), replicas=1): "--replicas cannot be combined with --replica-of",
        AddNodesOptions(port=taken): f"{taken}, {taken + 1} are in use",
        AddNodesOptions(port=65_535): "above 65535",
        AddNodesOptions(count=999): "at most 1000 nodes",
    }.items():
        with pytest.raises(InputError, match=part) as refusal:
            plans_of(request, config)
        assert "\n" not in str(refusal.value)


def test_port_used_by_another_program_is_reported() -> None:
    config = cluster()
    with socket.create_server(("127.0.0.1", 0)) as other:
        port = other.getsockname()[1]
        with pytest.raises(InputError, match=f"port {port} is in use; choose other ports with --port"):
            plans_of(AddNodesOptions(replicas=0, port=port), config)


def test_a_request_without_a_count_is_refused() -> None:
    with pytest.raises(InputError):
        AddNodesOptions.from_plain({"t": "AddNodes"})
    assert AddNodesOptions.from_plain({"t": "AddNodes", "count": 2}) == AddNodesOptions(count=2)


def test_grown_cluster_records_its_initial_node_count() -> None:
    config = cluster()
    grown = config.with_nodes(plans_of(AddNodesOptions(), config))
    assert (config.nodes_first, grown.nodes_first, len(grown.nodes)) == (0, 4, 6)
    assert grown.without_nodes([plan.node_id for plan in grown.nodes[4:]]) == config
    marked = grown.with_nodes([attrs.evolve(grown.nodes[5], is_leaving=True)])
    assert [plan.name for plan in marked.active_nodes] == [plan.name for plan in grown.nodes[:5]]
