"""Spares hung nodes (defers killing them) while they may hold the only current data of their shard.

Killing a hung process is right when a replica can be promoted. If the replicas hang too, killing would lose
data that waiting preserves. Each host decides for its own nodes, from the cluster map and the gossiped health
of the other hosts' nodes. Late or wrong gossip only affects when a process is killed: a hung primary is never
replaced before it has exited.
"""

from collections.abc import Mapping, Sequence

from pycluster.cluster.controller.incarnation_table import IncarnationTable
from pycluster.cluster.controller.node_health import LocalNodeState
from pycluster.cluster.map.cluster_map import (
    ClusterMap,
    Incarnation,
    MemberRecord,
    ShardRecord,
    display_names,
)
from pycluster.cluster.messages.peers import NodeGossip
from pycluster.cluster.rules import FailoverRules
from pycluster.cluster.view import Health, NodeId

PRIMARY_KILL_GRACE_TIMEOUTS = 30
"""The maximum number of node timeouts for which a primary is spared: a cache must recover without an
operator.
"""
REPLICA_KILL_GRACE_TIMEOUTS = PRIMARY_KILL_GRACE_TIMEOUTS + 2
"""The maximum number of node timeouts for which a replica is spared. A replica may hang one node timeout
earlier than its primary, and must be killed last.
"""

NodeStates = Mapping[NodeId, LocalNodeState | NodeGossip]


def should_defer_kill(
    node_state: LocalNodeState, cluster_map: ClusterMap, node_states: NodeStates, rules: FailoverRules
) -> bool:
    """Whether a hung local node should be kept alive for now.

    Args:
        node_state: The hung node.
        cluster_map: The cluster map, which names the incarnations that hold the shard's data.
        node_states: The health of the nodes of all hosts.
        rules: This host's failover rules.
    """
    shard = cluster_map.shard_of(node_state.node_id)
    if shard is None or shard.primary is None or (rules := rules.for_shard(shard)).fsync_always:
        return False
    if node_state.incarnation == shard.primary:
        is_within_limit = node_state.hung_ms < PRIMARY_KILL_GRACE_TIMEOUTS * rules.node_timeout_ms
        return is_within_limit and _is_primary_needed(node_state, shard, node_states, rules)
    is_within_limit = node_state.hung_ms < REPLICA_KILL_GRACE_TIMEOUTS * rules.node_timeout_ms
    return (
        is_within_limit
        and node_state.incarnation in shard.in_sync_set
        and not _is_responsive(shard.primary, node_states)
    )


def deferred_kill_wait_reason(
    shard: ShardRecord, members: Sequence[MemberRecord], incarnations: IncarnationTable
) -> str:
    """Describe the spared nodes that a shard is waiting for, with the remedy. Empty if there are none."""
    reports = (
        incarnations.get(incarnation.node_id)
        for incarnation in (shard.primary, *shard.in_sync_set)
        if incarnation is not None
    )
    spared = [report.incarnation.node_id for report in reports if report is not None and report.is_spared]
    if not spared:
        return ""
    names = display_names(members)
    verb = "is" if len(spared) == 1 else "are"
    return (
        f"{' or '.join(names[node_id] for node_id in spared)}, which {verb} not responding and may "
        "hold the only current data; resume suspended processes safely with `kill -CONT`; "
        "to recover now and risk losing recent writes, use `kill -9` or `restart --force`"
    )


def _is_primary_needed(
    primary: LocalNodeState, shard: ShardRecord, node_states: NodeStates, rules: FailoverRules
) -> bool:
    """Whether no replica could be promoted now, and at least one in-sync replica is hung as well."""
    responding = [
        incarnation for incarnation in shard.in_sync_set if _is_responsive(incarnation, node_states)
    ]
    # In acknowledged mode, the in-sync set has every acknowledged write, no matter how far it lags on other
    # writes.
    if any(rules.ack_replicas or each.run_id in primary.up_to_date_replicas for each in responding):
        return False
    # Once the primary is spared, it stays spared even if the hung replica exits.
    return primary.is_spared or any(
        _may_be_alive(incarnation, node_states)
        for incarnation in shard.in_sync_set
        if incarnation not in responding
    )


def _may_be_alive(incarnation: Incarnation, node_states: NodeStates) -> bool:
    return (
        incarnation.node_id in node_states and node_states[incarnation.node_id].run_id == incarnation.run_id
    )


def _is_responsive(incarnation: Incarnation, node_states: NodeStates) -> bool:
    if not _may_be_alive(incarnation, node_states):
        return False
    node_state = node_states[incarnation.node_id]
    return node_state.health is Health.ONLINE and not node_state.is_unresponsive
