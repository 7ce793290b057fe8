"""Finds shards that cannot accept writes or whose replication has stalled. No I/O."""

import shlex
from collections.abc import Iterator, Sequence

from pycluster.cluster.controller.failover_waits import START_WAIT
from pycluster.cluster.messages.failures import without_firewall_advice
from pycluster.cluster.messages.findings import Finding, Remedy
from pycluster.cluster.messages.local import ReplicationStall, ShardWait
from pycluster.cluster.view import NodeRecord, Role
from pycluster.supervisor.diagnostics.checks.context import CheckContext, address_of
from pycluster.supervisor.diagnostics.checks.remedies import redis_cli_command
from pycluster.supervisor.diagnostics.slot_ranges import format_slots
from pycluster.supervisor.monitoring.node_problems import SyncFault
from pycluster.supervisor.monitoring.sample import on_same_host


def check_replication(cluster: CheckContext) -> Iterator[Finding]:
    """Report each shard's fault once. A replica's own report outranks those of the bus and its primary."""
    reported: set[str] = set()
    for wait in cluster.bus.waits if cluster.bus else ():
        shard, lacks_acks = _affected_shard_nodes(cluster, wait), "NOACK" in wait.waits_for
        reported.update(node.shard_id for node in shard)
        is_broken = lacks_acks or _unreachable_nodes(cluster, shard)
        remedy = _replication_remedy(cluster, shard) if is_broken else _wait_remedy(cluster)
        problem = f"cannot accept writes: waiting for {without_firewall_advice(wait.waits_for)}"
        problem += _give_up_advice(cluster, shard) if wait.waits_for.endswith(START_WAIT) else ""
        ids = tuple(node.node_id for node in shard)
        affects = cluster.impact(*ids, operations="writes" if lacks_acks else "reads and writes")
        yield Finding("waits", _name(wait), problem, remedy, affects, symptom_of=ids)
    links = [
        (node, reply.problems.link)
        for node in cluster.view.nodes
        if (reply := cluster.replies.get(node.node_id))
        and reply.problems.link
        and node.shard_id not in reported
    ]
    for node, problem in links:
        if node.role is Role.REPLICA:
            reported.add(node.shard_id)
            yield _stall(
                cluster, cluster.node_name(node), problem, [cluster.view.shard(node.shard_id)[0], node]
            )
    for stall in cluster.bus.stalls if cluster.bus else ():
        if (shard := _affected_shard_nodes(cluster, stall)) and shard[0].shard_id not in reported:
            reported.add(shard[0].shard_id)
            named = [node for node in shard[1:] if address_of(node) in stall.problem] or shard[1:]
            yield _stall(cluster, _name(stall), stall.problem.partition("; ")[0], [shard[0], *named])
    for node, problem in links:
        if node.shard_id not in reported:
            # The replica that a primary reports may be a server outside the cluster.
            remedy = Remedy(
                f"if that replica's host is up and can reach {address_of(node)}, restart the replica"
            )
            ids = tuple(each.node_id for each in cluster.view.shard(node.shard_id))
            yield Finding("replication", cluster.node_name(node), problem, remedy, symptom_of=ids)


def _give_up_advice(cluster: CheckContext, shard: Sequence[NodeRecord]) -> str:
    """Return the command that continues without the nodes that do not start, if a node is running."""
    if not (running := [node for node in shard if node.node_id in cluster.replies]):
        return ""
    best = max(running, key=lambda node: cluster.replies[node.node_id].offset)
    host = shlex.quote(address_of(best).rpartition(":")[0].strip("[]"))
    command = f"{redis_cli_command(cluster.config.settings)} -h {host} -p {best.port} cluster failover force"
    return f" (if it cannot start, `{command}` gives up its data)"


def _name(fault: ShardWait | ReplicationStall) -> str:
    return f"port {fault.plain_port}" if fault.plain_port else format_slots(fault.slots)


def _stall(cluster: CheckContext, where: str, problem: str, nodes: Sequence[NodeRecord]) -> Finding:
    ids = tuple(node.node_id for node in nodes)
    remedy = _replication_remedy(cluster, nodes)
    return Finding("replication", where, problem, remedy, cluster.impact(*ids[1:]), symptom_of=ids)


def _affected_shard_nodes(cluster: CheckContext, fault: ShardWait | ReplicationStall) -> Sequence[NodeRecord]:
    """The nodes of the faulty shard, primary first; empty if its slots have changed in the meantime."""
    for node in cluster.view.nodes:
        if node.role is Role.PRIMARY and (node.slots, node.plain_port) == (fault.slots, fault.plain_port):
            return cluster.view.shard(node.shard_id)
    return []


def _unreachable_nodes(cluster: CheckContext, shard: Sequence[NodeRecord]) -> list[NodeRecord]:
    return [node for node in shard if node.node_id not in cluster.replies]


def _replication_remedy(cluster: CheckContext, shard: Sequence[NodeRecord]) -> Remedy:
    """The remedy for broken replication between the nodes of `shard`, whose primary comes first."""
    if unreachable := _unreachable_nodes(cluster, shard):
        return cluster.recovery_remedy(unreachable[0])
    if not shard:
        return _wait_remedy(cluster)
    primary, *replicas = shard
    if len(cluster.view.replicas_of(primary)) < max(cluster.config.ack_replicas, 1):
        return cluster.add_replica_remedy(primary)
    # The replica that lags most comes first, and disconnected replicas come before connected replicas.
    replies = cluster.replies
    replica = min(
        replicas, key=lambda node: (replies[node.node_id].link == "up", replies[node.node_id].offset)
    )
    if replies[replica.node_id].problems.sync_fault is SyncFault.PRIMARY_NOT_READY:
        return _wait_remedy(cluster)
    restart = cluster.restart_remedy(replica)
    if on_same_host(replica, primary):
        return restart
    return Remedy(
        f"allow connections from {replica.bus_host} to {address_of(primary)} in firewalls and routes; "
        f"if they are allowed, {restart}"
    )


def _wait_remedy(cluster: CheckContext) -> Remedy:
    logs = cluster.format_cmd("logs --follow")
    return Remedy(f"wait until the failover or load has finished; `{logs}` shows its progress")
