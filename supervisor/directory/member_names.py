"""Display names of nodes: the port for local nodes, and `HOST:PORT` for remote ones."""

from pycluster.cluster.map.cluster_map import ClusterMap, MemberRecord
from pycluster.supervisor.configuration.cluster_config import ClusterConfig
from pycluster.supervisor.errors import InputError


def member_display_name(member: MemberRecord, config: ClusterConfig) -> str:
    """Return a node's display name as seen from the host with this `config`."""
    is_local = any(plan.node_id == member.node_id for plan in config.nodes)
    return member.name if is_local else f"{member.host}:{member.port}"


def find_member(name: str, config: ClusterConfig, cluster_map: ClusterMap) -> MemberRecord:
    """Find a local node like `ClusterConfig.find_node`, or a remote node by `HOST:PORT` or its full id.

    Raises:
        InputError: the node does not exist or is being removed.
    """
    is_local = any(plan.node_id == name for plan in config.nodes)
    for member in cluster_map.members:
        if name == f"{member.host}:{member.port}" or (name == member.node_id and not is_local):
            return member
    plan = config.find_node(name)
    if plan.is_leaving or plan.node_id not in cluster_map.members_by_id:
        raise InputError(f"node {plan.name} is being removed from the cluster")
    return cluster_map.members_by_id[plan.node_id]
