"""Finds shards that cannot accept writes or whose replication has stalled, for `doctor`. No I/O."""

from collections.abc import Iterator, Sequence

from pycluster.bus.spec import spec_fields_from_settings
from pycluster.cluster.messages.local import ReplicationStall, ShardWait
from pycluster.cluster.view import NodeId, NodeRecord, Role
from pycluster.supervisor.diagnostics.context import CheckContext, address_of, on_same_host
from pycluster.supervisor.diagnostics.findings import Finding
from pycluster.supervisor.diagnostics.remedies import Remedy
from pycluster.supervisor.diagnostics.slot_ranges import format_slots


def check_replication(cluster: CheckContext) -> Iterator[Finding]:
    """Report the faults that the bus has detected. For all other shards, report the faults that the nodes
    have detected.
    """
    reported: set[NodeId] = set()
    faults: list[ShardWait | ReplicationStall] = (
        [*cluster.bus.waits, *cluster.bus.stalls] if cluster.bus else []
    )
    for fault in faults:
        shard = _affected_shard_nodes(cluster, fault)
        reported.update(node.node_id for node in shard)
        where = f"port {fault.plain_port}" if fault.plain_port else format_slots(fault.slots)
        remedy = _replication_remedy(cluster, shard)
        if isinstance(fault, ShardWait):
            problem = f"cannot accept writes: waiting for {fault.waits_for}"
            if remedy is None or not ("NOACK" in fault.waits_for or _unreachable_nodes(cluster, shard)):
                remedy = _wait_remedy(cluster)
            yield Finding(kind="waits", where=where, problem=problem, remedy=remedy)
        else:
            # The bus appends its own advice after a semicolon.
            problem = fault.problem.partition("; ")[0]
            yield Finding(
                kind="replication", where=where, problem=problem, remedy=remedy or _wait_remedy(cluster)
            )
    # A replica's own report is more specific than that of its primary.
    for node in sorted(cluster.view.nodes, key=lambda node: node.role is Role.PRIMARY):
        reply = cluster.replies.get(node.node_id)
        if reply and node.node_id not in reported and (problem := reply.problems.link):
            shard = cluster.view.shard(node.shard_id)
            reported.add(shard[0].node_id)
            # The replica that a primary reports may be a server outside the cluster.
            remedy = _replication_remedy(cluster, [shard[0], node]) if node.role is Role.REPLICA else None
            remedy = remedy or Remedy(
                f"if that replica's host is up and can reach {address_of(node)}, restart the replica"
            )
            yield Finding(kind="replication", where=cluster.node_name(node), problem=problem, remedy=remedy)


def _affected_shard_nodes(cluster: CheckContext, fault: ShardWait | ReplicationStall) -> Sequence[NodeRecord]:
    """The nodes of the faulty shard, primary first; empty if its slots have changed in the meantime."""
    for node in cluster.view.nodes:
        if node.role is Role.PRIMARY and (node.slots, node.plain_port) == (fault.slots, fault.plain_port):
            return cluster.view.shard(node.shard_id)
    return []


def _unreachable_nodes(cluster: CheckContext, shard: Sequence[NodeRecord]) -> list[NodeRecord]:
    return [node for node in shard if node.node_id not in cluster.replies]


def _replication_remedy(cluster: CheckContext, shard: Sequence[NodeRecord]) -> Remedy | None:
    """The remedy for broken replication between the nodes of `shard`, whose primary comes first."""
    if unreachable := _unreachable_nodes(cluster, shard):
        return cluster.recovery_remedy(unreachable[0])
    if not shard:
        return None
    primary, *replicas = shard
    if len(cluster.view.replicas_of(primary)) < max(
        spec_fields_from_settings(cluster.config.settings)["ack_replicas"], 1
    ):
        return cluster.add_replica_remedy(primary)
    # The replica that lags most comes first, and disconnected replicas come before connected replicas.
    replica = min(replicas, key=lambda node: _replica_progress(cluster, node))
    restart = cluster.restart_remedy(replica)
    if on_same_host(replica, primary):
        return restart
    return Remedy(
        f"allow connections from {replica.bus_host} to {address_of(primary)} in firewalls and routes; "
        f"if they are allowed, {restart}"
    )


def _replica_progress(cluster: CheckContext, replica: NodeRecord) -> tuple[bool, int]:
    reply = cluster.replies.get(replica.node_id)
    return (False, 0) if reply is None else (reply.link == "up", reply.offset)


def _wait_remedy(cluster: CheckContext) -> Remedy:
    logs = cluster.format_cmd("logs --follow")
    return Remedy(f"wait until the failover or load has finished; `{logs}` shows its progress")
