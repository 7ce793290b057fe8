"""Small cluster plans and ids, shared by several test modules."""

import itertools
from collections.abc import Callable

from pycluster.cluster.consensus.persistent_state import initial_cluster_map
from pycluster.cluster.controller.view_builder import build_view
from pycluster.cluster.map.cluster_map import ClusterMap, Incarnation
from pycluster.cluster.messages.local import NodeHello
from pycluster.cluster.plan import PlannedNode, assign_roles
from pycluster.cluster.view import ClusterView

CLUSTER_ID = "c" * 40
HOST_ID = "a" * 40


def node_id(index: int) -> str:
    """Return the id of the node at `index` in the plan."""
    return f"{index:040x}"


def run_id(index: int, run: int = 1) -> str:
    """Return the run id of a node's incarnation number `run`, counted from 1."""
    return f"{run:020x}{index:020x}"


def incarnation_of(index: int, run: int = 1) -> Incarnation:
    """Return a node's incarnation number `run`, counted from 1."""
    return Incarnation(node_id=node_id(index), run_id=run_id(index, run))


def plan(node_count: int = 6, replica_count: int = 1) -> tuple[PlannedNode, ...]:
    """Return a plan with nodes 0, 1, ... on ports 7000, 7001, ..., primaries first."""
    return tuple(
        PlannedNode(
            node_id=node_id(index),
            name=f"node-{index}",
            host="127.0.0.1",
            port=7000 + index,
            bus_port=17000,
            replica_of=None if primary is None else node_id(primary),
        )
        for index, primary in enumerate(assign_roles(node_count, replica_count))
    )


def shard_ids() -> Callable[[], str]:
    """Return a factory of sequential shard ids."""
    numbers = itertools.count(1)
    return lambda: f"{next(numbers):039x}5"


def planned_cluster_map(node_count: int = 6, replica_count: int = 1) -> ClusterMap:
    """Return the initial cluster map of a plan on one host."""
    return initial_cluster_map(CLUSTER_ID, plan(node_count, replica_count), HOST_ID, new_id=shard_ids())


def planned_view(node_count: int = 6, replica_count: int = 1) -> ClusterView:
    """Return the initial view of a plan, before any node has connected."""
    return build_view(planned_cluster_map(node_count, replica_count), {}, version=0)


def hello(index: int, run: int = 1, pid: int = 1) -> NodeHello:
    """Return the hello message of a node's incarnation."""
    return NodeHello(
        node_id=node_id(index),
        run_id=run_id(index, run),
        pid=pid,
        host="127.0.0.1",
        port=7000 + index,
    )


ALL_RUN_IDS = tuple(incarnation_of(index, run).run_id for index in range(9) for run in (1, 2, 3))
"""The `up_to_date_replicas` of a primary whose replicas do not lag."""
