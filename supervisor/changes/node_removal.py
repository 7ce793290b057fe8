"""Plans a node removal: which nodes are removed, and which replicas move to other shards."""

from collections.abc import Sequence

import attrs

from pycluster.cluster.map.cluster_map import ClusterMap, MemberRecord, ShardRecord
from pycluster.supervisor.configuration.cluster_config import ClusterConfig, NodePlan
from pycluster.supervisor.directory.member_names import member_display_name
from pycluster.supervisor.errors import InputError


@attrs.frozen
class RemovalPlan:
    """The plan for removing a node.

    Attributes:
        leaving: The nodes to remove, starting with the requested one.
        moves: The replicas of a removed shard, each paired with its new primary.
    """

    leaving: tuple[NodePlan, ...]
    moves: tuple[tuple[MemberRecord, MemberRecord], ...] = ()


def plan_removal(
    config: ClusterConfig, cluster_map: ClusterMap, plan: NodePlan, *, is_forced: bool = False
) -> RemovalPlan:
    """Plan the removal of a node, assuming that its slots have been migrated away.

    A replica of a removed primary moves to the shard with the fewest replicas, if that shard has fewer than
    the configured count. Otherwise the replica is removed too. Replicas on other hosts are always kept.

    Args:
        config: This host's cluster config.
        cluster_map: The cluster map.
        plan: The node to remove.
        is_forced: Allow removing a primary's last replica.

    Raises:
        InputError: the cluster needs the node. The message suggests a fix.
    """
    shard = cluster_map.shard_of(plan.node_id)
    if shard is None:
        # Another command has already removed the node from the cluster map.
        return RemovalPlan((plan,))
    members = cluster_map.members_by_shard[shard.shard_id]
    if shard.primary_id != plan.node_id:
        primary = member_display_name(cluster_map.members_by_id[shard.primary_id], config)
        _check_replica_count(config, shard, primary, plan, len(members) - 2, is_forced)
        return RemovalPlan((plan,))
    if shard.plain_port:
        raise InputError(
            f"cannot remove {plan.name}: it is the primary of port {shard.plain_port}, whose data "
            "cannot be migrated to another shard"
        )
    replica_counts = {
        cluster_map.members_by_id[each.primary_id]: len(cluster_map.members_by_shard[each.shard_id]) - 1
        for each in cluster_map.shards
        if each is not shard and not each.plain_port
    }
    if not replica_counts:
        raise InputError(
            f"cannot remove {plan.name}: it is the last primary with slots; use `down` to stop the "
            "whole cluster"
        )
    local_plans = {each.node_id: each for each in config.nodes}
    leaving, moves = [plan], []
    for replica in members:
        if replica.node_id == plan.node_id:
            continue
        new_primary = min(replica_counts, key=lambda primary: (replica_counts[primary], primary.name))
        if replica_counts[new_primary] < config.replicas or replica.node_id not in local_plans:
            replica_counts[new_primary] += 1
            moves.append((replica, new_primary))
        else:
            leaving.append(local_plans[replica.node_id])
    return RemovalPlan(tuple(leaving), tuple(moves))


def _check_replica_count(
    config: ClusterConfig, shard: ShardRecord, primary: str, plan: NodePlan, remaining: int, is_forced: bool
) -> None:
    """Raise `InputError` if removing this replica would leave too few replicas."""
    required = config.ack_replicas
    if remaining < required:
        raise InputError(
            f"writes to {primary} must be acknowledged by {required} of its replicas; before removing "
            f"{plan.name}, add a replacement with `add-node --replica-of {primary}`"
        )
    if not remaining and (shard.slots or shard.plain_port) and not is_forced:
        raise InputError(
            f"{plan.name} is the only replica of {primary}; add another with `add-node --replica-of "
            f"{primary}`, or pass --force to remove it anyway"
        )


def node_names(plans: Sequence[NodePlan]) -> list[str]:
    """Return the display names of the nodes."""
    return [plan.name for plan in plans]
