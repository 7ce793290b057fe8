"""The kinds of processes that events act on, and how to find them."""

from collections.abc import Callable, Mapping
from contextlib import suppress

import psutil

from pycluster.chaos.boot import record_holder
from pycluster.chaos.matrix.deployments import Deployment
from pycluster.runtime.lifecycle.processes import ProcessIdentity


def primary_ids(deployment: Deployment) -> list[str]:
    """Return the primary of every shard, so that an event affects every key."""
    return [shard.primary_id for shard in deployment.topology.cluster_map.shards]


def replica_ids(deployment: Deployment) -> list[str]:
    """Return one replica of every shard that has any: the one with the lowest address."""
    cluster_map = deployment.topology.cluster_map
    return [
        min(
            (
                each
                for each in cluster_map.members_by_shard[shard.shard_id]
                if each.node_id != shard.primary_id
            ),
            key=lambda each: (each.host, each.port),
        ).node_id
        for shard in cluster_map.shards
        if len(cluster_map.members_by_shard[shard.shard_id]) > 1
    ]


def _nodes(deployment: Deployment, node_ids: list[str]) -> list[ProcessIdentity | None]:
    return [node.identity if (node := deployment.running_node(each)) else None for each in node_ids]


def _fork_server(deployment: Deployment) -> ProcessIdentity | None:
    if (supervisor := record_holder(deployment.directories[0].supervisor_lock_path)) is None:
        return None
    with suppress(psutil.NoSuchProcess):
        for child in psutil.Process(supervisor.pid).children():
            with suppress(psutil.NoSuchProcess):
                if child.name() == "fork-server":
                    return ProcessIdentity.from_pid(child.pid)
    return None


PROCESSES: Mapping[str, Callable[[Deployment], list[ProcessIdentity | None]]] = {
    "primary": lambda it: _nodes(it, primary_ids(it)),
    "replica": lambda it: _nodes(it, replica_ids(it)),
    "bus": lambda it: [record_holder(it.directories[0].bus_pid_file)],
    "supervisor": lambda it: [record_holder(it.directories[0].supervisor_lock_path)],
    "fork-server": lambda it: [_fork_server(it)],
    "proxy": lambda it: [record_holder(it.directories[0].proxy_pid_file)],
    "relay": lambda it: (
        [] if it.profile.is_readme else [record_holder(each.relay_pid_file) for each in it.directories[1:2]]
    ),
    "metrics": lambda it: (
        []
        if it.profile.is_container or it.profile.is_readme
        else [record_holder(it.directories[0].metrics_pid_file)]
    ),
}
"""The processes of each kind, with None for one that is not running."""


def recovery_problems(deployment: Deployment) -> str:
    """Describe why the cluster has not recovered, or return an empty string if it has."""
    if missing := [kind for kind, find in PROCESSES.items() if None in find(deployment)]:
        return f"not running: {', '.join(missing)}"
    for shard in deployment.topology.cluster_map.shards:
        node = deployment.running_node(shard.primary_id)
        if node is None or node.run_id != shard.primary_run_id:
            return f"slots {shard.display_name} have no primary"
    return deployment.health_problems()
