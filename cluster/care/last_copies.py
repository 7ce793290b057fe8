"""Spares hung nodes (defers killing them) while they may hold the only current data of their shard.

Killing a hung process is right when a replica can be promoted. If the replicas hang too, killing would lose
data that waiting preserves. Each host decides for its own nodes, from the cluster map and the gossiped health
of the others. Late or wrong gossip only affects when a process is killed: a hung primary is never replaced
before it has exited.
"""

from collections.abc import Mapping, Sequence

from pycluster.cluster.care.health import NodeLife
from pycluster.cluster.care.run_table import IncarnationTable
from pycluster.cluster.charter.charter import ClusterMap, Incarnation, MemberRecord, ShardRecord, names_of
from pycluster.cluster.messages.peers import NodeNews
from pycluster.cluster.rules import Rules
from pycluster.cluster.view import Health, LinkState, NodeId

PRIMARY_SPARE_TIMEOUTS = 30
"""The maximum number of node timeouts for which a primary is spared: a cache must recover without an
operator.
"""
REPLICA_SPARE_TIMEOUTS = PRIMARY_SPARE_TIMEOUTS + 2
"""The same limit for a replica. It may hang one node timeout earlier than its primary, and must be killed
last.
"""

Lives = Mapping[NodeId, NodeLife | NodeNews]


def is_spared(
    life: NodeLife, cluster_map: ClusterMap, lives: Lives, rules: Rules, *, has_lease: bool
) -> bool:
    """Whether a hung local node should be kept alive for now.

    Args:
        life: The hung node.
        cluster_map: The cluster map, which names the incarnations that hold the shard's data.
        lives: The health of the nodes of all hosts.
        rules: This host's failover rules.
        has_lease: Whether this host's primaries need a lease.
    """
    shard = cluster_map.shard_of(life.node_id)
    if shard is None or shard.leader is None or rules.files_first:
        return False
    if has_lease and life.link is not LinkState.CONNECTED:
        # Until this node reports its entry version, it blocks the lease of the whole host; see `Deposed`.
        return False
    if life.incarnation == shard.leader:
        is_in_time = life.silent_ms < PRIMARY_SPARE_TIMEOUTS * rules.node_timeout_ms
        return is_in_time and _is_primary_needed(life, shard, lives, rules)
    is_in_time = life.silent_ms < REPLICA_SPARE_TIMEOUTS * rules.node_timeout_ms
    return is_in_time and life.incarnation in shard.in_sync_set and not _responds(shard.leader, lives)


def waits_for_spared(
    shard: ShardRecord, members: Sequence[MemberRecord], incarnations: IncarnationTable
) -> str:
    """Describe the spared nodes that a shard is waiting for, with the remedy. Empty if there are none."""
    reports = (
        incarnations.get(incarnation.node_id)
        for incarnation in (shard.leader, *shard.in_sync_set)
        if incarnation is not None
    )
    spared = [report.incarnation.node_id for report in reports if report is not None and report.is_spared]
    if not spared:
        return ""
    names = names_of(members)
    hang = "is" if len(spared) == 1 else "are"
    return (
        f"{' or '.join(names[node_id] for node_id in spared)}, which {hang} not responding and may "
        "hold the only current data; to recover now and risk losing recent writes, use `kill -9` "
        "or `restart --force`"
    )


def _is_primary_needed(primary: NodeLife, shard: ShardRecord, lives: Lives, rules: Rules) -> bool:
    """Whether no replica could be promoted now, and at least one in-sync replica is hung as well."""
    responding = [incarnation for incarnation in shard.in_sync_set if _responds(incarnation, lives)]
    # In acknowledged mode, the in-sync set has the acknowledged writes however far it lags otherwise.
    counting = None if rules.ack_replicas or primary.data is None else primary.data.counting
    if any(counting is None or incarnation.run_id in counting for incarnation in responding):
        return False
    # Once the primary is spared, it stays spared even if the hung replica exits.
    return primary.is_spared or any(
        _may_live(incarnation, lives) for incarnation in shard.in_sync_set if incarnation not in responding
    )


def _may_live(incarnation: Incarnation, lives: Lives) -> bool:
    return incarnation.node_id in lives and lives[incarnation.node_id].run_id == incarnation.run_id


def _responds(incarnation: Incarnation, lives: Lives) -> bool:
    if not _may_live(incarnation, lives):
        return False
    life = lives[incarnation.node_id]
    return life.health is Health.ONLINE and not life.is_silent
