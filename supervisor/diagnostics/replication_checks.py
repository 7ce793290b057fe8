"""Finds shards that cannot accept writes or whose replication has stalled, for `doctor`. No I/O."""

from collections.abc import Iterator, Sequence

from pycluster.cluster.messages.local import ReplicationStall, ShardWait
from pycluster.cluster.view import NodeId, NodeRecord, Role
from pycluster.supervisor.diagnostics.cluster_checks import (
    CheckContext,
    ClusterProbe,
    address_of,
    on_same_host,
)
from pycluster.supervisor.diagnostics.findings import Finding
from pycluster.supervisor.diagnostics.remedies import CommandFormatter, Remedy
from pycluster.supervisor.diagnostics.slot_ranges import format_slots


def check_replication(
    cluster: CheckContext, probe: ClusterProbe, format_cmd: CommandFormatter
) -> Iterator[Finding]:
    """Report the faults that the bus has detected. For all other shards, report the faults that the nodes
    have detected.
    """
    reported: set[NodeId] = set()
    faults: list[ShardWait | ReplicationStall] = [*probe.waits, *probe.stalls]
    for fault in faults:
        shard = _affected_shard_nodes(cluster, fault)
        reported.update(node.node_id for node in shard)
        where = f"port {fault.plain_port}" if fault.plain_port else format_slots(fault.slots)
        remedy = _replication_remedy(cluster, probe, shard, format_cmd)
        if isinstance(fault, ShardWait):
            problem = f"cannot accept writes: waiting for {fault.waits_for}"
            if remedy is None or not ("NOACK" in fault.waits_for or _unreachable_nodes(probe, shard)):
                remedy = _wait_remedy(format_cmd)
            yield Finding(kind="waits", where=where, problem=problem, remedy=remedy)
        else:
            # The bus appends its own advice after a semicolon.
            problem = fault.problem.partition("; ")[0]
            yield Finding(
                kind="replication", where=where, problem=problem, remedy=remedy or _wait_remedy(format_cmd)
            )
    # A replica's own report is more specific than that of its primary.
    for node in sorted(cluster.view.nodes, key=lambda node: node.role is Role.PRIMARY):
        answer = probe.nodes.get(node.node_id)
        if node.node_id in reported or answer is None or answer.reply is None:
            continue
        if problem := answer.reply.link_problem:
            shard = cluster.view.shard(node.shard_id)
            reported.add(shard[0].node_id)
            # The replica that a primary reports may be a server outside the cluster.
            remedy = (
                _replication_remedy(cluster, probe, [shard[0], node], format_cmd)
                if node.role is Role.REPLICA
                else None
            )
            remedy = remedy or Remedy(f"restart that replica, and check that it can reach {address_of(node)}")
            yield Finding(kind="replication", where=cluster.node_name(node), problem=problem, remedy=remedy)


def _affected_shard_nodes(cluster: CheckContext, fault: ShardWait | ReplicationStall) -> Sequence[NodeRecord]:
    """The nodes of the faulty shard, primary first; empty if its slots have changed in the meantime."""
    for node in cluster.view.nodes:
        if node.role is Role.PRIMARY and (node.slots, node.plain_port) == (fault.slots, fault.plain_port):
            return cluster.view.shard(node.shard_id)
    return []


def _unreachable_nodes(probe: ClusterProbe, shard: Sequence[NodeRecord]) -> list[NodeRecord]:
    return [node for node in shard if probe.nodes.get(node.node_id) is None]


def _replication_remedy(
    cluster: CheckContext, probe: ClusterProbe, shard: Sequence[NodeRecord], format_cmd: CommandFormatter
) -> Remedy | None:
    """The remedy for broken replication between the nodes of `shard`, whose primary comes first."""
    if unreachable := _unreachable_nodes(probe, shard):
        return cluster.recovery_remedy(unreachable[0], format_cmd)
    if not shard:
        return None
    primary, *replicas = shard
    if len(cluster.view.replicas_of(primary)) < max(cluster.ack_replicas, 1):
        return cluster.add_replica_remedy(primary, format_cmd)
    # The replica that lags most comes first, and disconnected replicas come before connected replicas.
    replica = min(replicas, key=lambda node: _replica_progress(probe, node))
    restart = cluster.restart_remedy(replica, format_cmd)
    if on_same_host(replica, primary):
        return restart
    return Remedy(
        f"allow connections from {replica.bus_host} to {address_of(primary)} in firewalls and routes; "
        f"if they are allowed, {restart}"
    )


def _replica_progress(probe: ClusterProbe, replica: NodeRecord) -> tuple[bool, int]:
    answer = probe.nodes.get(replica.node_id)
    state = answer.reply.replication if answer and answer.reply else None
    return (False, 0) if state is None else (state.link == "up", state.offset)


def _wait_remedy(format_cmd: CommandFormatter) -> Remedy:
    return Remedy(
        f"wait until the failover or load has finished; `{format_cmd('logs --follow')}` shows its progress"
    )
