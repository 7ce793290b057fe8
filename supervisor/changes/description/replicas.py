"""Plans the replica that a host starts when another host opens a port with its own shard."""

from collections.abc import Collection, Mapping

from pycluster.supervisor.changes.checks.data_loss import predict_impact
from pycluster.supervisor.changes.checks.databases import check_databases
from pycluster.supervisor.changes.checks.eviction_policies import (
    query_policies,
    replica_ports_needing_noeviction,
)
from pycluster.supervisor.changes.checks.ports import check_added_ports, check_announced_port
from pycluster.supervisor.changes.checks.settings_validation import (
    check_maxmemory_shares,
    check_nodes,
    lowers_maxmemory,
)
from pycluster.supervisor.changes.new_nodes import AddNodesOptions
from pycluster.supervisor.configuration.cluster_config import ClusterConfig, NodePlan
from pycluster.supervisor.configuration.facts import Facts, facts_among
from pycluster.supervisor.configuration.port_entries import is_port_entry
from pycluster.supervisor.configuration.port_facts import with_port_facts
from pycluster.supervisor.directory.bus_state import load_cluster_map
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.directory.node_settings import check_maxmemory_share, eviction_policy
from pycluster.supervisor.errors import InputError


def ports_needing_replicas(before: ClusterConfig, after: ClusterConfig, facts: Facts) -> list[int]:
    """Return the new ports for which this host starts a replica under manual placement.

    Ports that were migrated from the files of release 0.5.0 get no replica, because no operator has confirmed
    the additional memory use.
    """
    opened = (port for port in after.plain_ports if port not in before.plain_ports)
    return [port for port in opened if facts.get(f"port {port} replica")]


def predict_replica_losses(
    directory: ClusterDirectory, config: ClusterConfig, given: Mapping[str, str], unset: Collection[str]
) -> list[str]:
    """Describe the evictions that the ports' new limits and replicas would cause on this host. Blocks.

    Raises:
        InputError: a new port is in use, a database to remove has keys, or a new limit is too low.
    """
    facts = facts_among(given)
    settings = {name: value for name, value in given.items() if not is_port_entry(name)}
    after = with_port_facts(config, facts).with_cluster_wide_change(settings, unset)
    check_added_ports(config, after)
    check_databases(directory, config, after)
    if lowered := [plan for plan in after.active_nodes if lowers_maxmemory(config, after, plan)]:
        try:
            check_maxmemory_share(after)
            check_nodes(directory, after, ["maxmemory"], only=lowered)
        except InputError as exc:
            raise InputError(f"cannot apply the port's maxmemory: {exc}") from exc
    for port in ports_needing_replicas(config, after, facts):
        after = after.with_plain_port(port, [port])
    return [*predict_impact(directory, config, after).losses]


def plan_replica(directory: ClusterDirectory, config: ClusterConfig, port: int) -> tuple[NodePlan, ...]:
    """Plan a replica of a port's shard. Blocks. Raises `InputError` if this host cannot hold the replica."""
    cluster_map = load_cluster_map(directory)
    primary_id = next((shard.primary_id for shard in cluster_map.shards if shard.plain_port == port), None)
    if primary_id is None:
        raise InputError("the port has been closed")
    plans = AddNodesOptions(replica_of=primary_id).plan_nodes(config, cluster_map)
    after = config.with_nodes(plans)
    check_announced_port(config, after)
    check_maxmemory_shares(directory, config, after)
    policies = query_policies(after, {port: cluster_map.addressed_member(primary_id)})
    if replica_ports_needing_noeviction(after, policies):
        raise InputError(f"it would evict keys under {eviction_policy(after, port)}, unlike its primary")
    return plans
