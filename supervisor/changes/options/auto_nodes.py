"""Applies `--nodes auto` to this machine, and reports the result."""

import attrs

from pycluster.cluster.map.cluster_map import ClusterMap
from pycluster.node.settings.layers import Source
from pycluster.supervisor.changes.joining import JoiningHost
from pycluster.supervisor.changes.options.up_options import REPLICAS_DEFAULT, UpOptions
from pycluster.supervisor.configuration.cgroups import usable_cores_count
from pycluster.supervisor.configuration.cluster_config import ClusterConfig
from pycluster.supervisor.configuration.memory import cache_bytes, shrinks_to_safe_size, total_memory_bytes
from pycluster.supervisor.configuration.node_count import HostResources, NodeCount, choose_node_count
from pycluster.supervisor.configuration.supplies import Supplies
from pycluster.supervisor.directory.bus_state import load_cluster_map
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.directory.node_settings import maxmemory_bytes, shard_settings
from pycluster.supervisor.errors import SupervisorError
from pycluster.supervisor.hints import format_command
from pycluster.supervisor.wording import pluralize


def with_auto_nodes(options: UpOptions, joiner: JoiningHost | None) -> UpOptions:
    """Return the options of a new host with a number in place of `--nodes auto`. Raises `InputError`."""
    if not options.has_auto_nodes:
        return options
    if joiner is None:
        replicas = REPLICAS_DEFAULT if options.replicas is None else options.replicas
        chosen = auto_node_count(attrs.evolve(options, nodes=1 + replicas).new_config())
    elif (cluster_map := joiner.cluster.cluster_map).placement.is_auto:
        smallest = attrs.evolve(options, nodes=max(options.hosts.primaries, 1))
        config = smallest.config_for_join(joiner, Supplies())
        chosen = auto_node_count(config.with_cluster_wide_settings(cluster_map.settings), cluster_map)
    else:
        return options
    return attrs.evolve(options, nodes=chosen.count)


def auto_node_count(config: ClusterConfig, cluster_map: ClusterMap | None = None) -> NodeCount:
    """Choose the number of sharded nodes for this machine, regardless of how many `config` has."""
    own_ids = {plan.node_id for plan in config.nodes}
    ports = [plan.plain_port for plan in config.active_nodes if plan.plain_port]
    replicas = config.replicas
    if cluster_map is not None and cluster_map.placement.is_auto:
        replicas = cluster_map.placement.replicas
        # Placement may start a replica of any port on this host.
        ports += set(config.relayed_ports).difference(ports)
    elif any(plan.replica_of not in (None, *own_ids) for plan in config.nodes):
        return NodeCount(len(config.sharded_nodes), "with manual placement, this host replicates each shard")
    members = () if cluster_map is None else cluster_map.members
    host = HostResources(
        cores_count=usable_cores_count(),
        memory_bytes=total_memory_bytes(config.supervisor_pid),
        shard_size=1 + replicas,
        maxmemory_bytes=_fixed_limit_bytes(config, 0),
        port_nodes_bytes=tuple(_fixed_limit_bytes(config, port) for port in ports),
        cache_bytes=cache_bytes(config.cache, config.supervisor_pid) if config.cache else 0,
        cache_shrinks=shrinks_to_safe_size(config.cache),
        remote_nodes_count=sum(member.node_id not in own_ids for member in members),
    )
    return choose_node_count(host)


def _fixed_limit_bytes(config: ClusterConfig, plain_port: int) -> int:
    is_share = shard_settings(config, plain_port).source("maxmemory") is Source.CACHE
    return 0 if is_share else maxmemory_bytes(config, plain_port)


def auto_nodes_notes(directory: ClusterDirectory, config: ClusterConfig, *, is_new: bool) -> list[str]:
    """Report the choice for a new host, or that an existing host has another number of nodes."""
    try:
        chosen = auto_node_count(config, load_cluster_map(directory))
    except SupervisorError:
        # The cluster is not created yet, or the start of the bus reports the unreadable state file.
        chosen = auto_node_count(config)
    count, choice = len(config.sharded_nodes), f"{pluralize(chosen.count, 'node')}: {chosen.reason}"
    if chosen.count == count:
        return [f"--nodes auto chose {choice}"] if is_new else []
    resize = format_command("add-node" if chosen.count > count else "remove-node", directory.path)
    return [
        f"--nodes auto would now choose {choice}",
        f"this host keeps its {pluralize(count, 'node')}; to resize it, run `{resize}` while it is running",
    ]


def unused_cores_notes(config: ClusterConfig) -> list[str]:
    """Suggest `--nodes auto` if the nodes leave at least half of the cores unused."""
    count, cores_count = len(config.nodes), usable_cores_count()
    if cores_count < 2 * count:
        return []
    return [
        f"the nodes use {count} of {cores_count} cores; to use more, create the cluster with --nodes auto"
    ]
