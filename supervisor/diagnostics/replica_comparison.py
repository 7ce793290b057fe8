"""Compares each replica's data with a sample that its primary sends through the replication stream."""

import secrets
import time
from collections.abc import Iterator
from functools import partial

from pycluster.cluster.messages.findings import Finding, Remedy
from pycluster.cluster.view import NodeRecord, Role
from pycluster.supervisor.diagnostics.checks.context import CheckContext
from pycluster.supervisor.diagnostics.checks.remedies import remote_host_remedy
from pycluster.supervisor.monitoring.connections.exchange import ProbeError, Query
from pycluster.supervisor.monitoring.connections.probe import map_concurrently, query_blocking
from pycluster.supervisor.monitoring.sample import locate_node

DIVERGED_KIND = "diverged"
SAMPLE_TIMEOUT_S = 2.0
"""How long a sample may take to reach a replica. An in-sync replica lags by at most one second."""
POLL_INTERVAL_S = 0.05

_REASONS = {
    "pending": "it lags, or runs another release than its primary",
    "disconnected": "its replication link is not up",
}
"""The reason why a replica was not compared, by the last reply."""


def check_replica_data(cluster: CheckContext) -> Iterator[Finding]:
    """Report the replicas that differ from their primaries, and note those that were not compared. Blocks.

    Unresponsive nodes are skipped, because other checks report them.
    """
    primaries = [
        node for node in cluster.view.nodes if node.role is Role.PRIMARY and node.node_id in cluster.replies
    ]
    for findings in map_concurrently(partial(_check_shard, cluster), primaries):
        yield from findings


def _check_shard(cluster: CheckContext, primary: NodeRecord) -> list[Finding]:
    replicas = [node for node in cluster.view.replicas_of(primary) if node.node_id in cluster.replies]
    comparison_id = str(secrets.randbits(63))
    poll = partial(_send_replconf, cluster, "pycluster-compare", comparison_id)
    # The first poll registers the comparison, so it must precede the sample.
    states = [poll(node) for node in replicas]
    if "pending" in states:
        reply = _send_replconf(cluster, "pycluster-sample", comparison_id, primary)
        if reply != "OK":
            reason = f"its primary sent no sample: {reply}"
            states = [reason if state == "pending" else state for state in states]
    deadline_s = time.monotonic() + SAMPLE_TIMEOUT_S
    while "pending" in states and time.monotonic() < deadline_s:
        time.sleep(POLL_INTERVAL_S)
        states = [
            poll(node) if state == "pending" else state for node, state in zip(replicas, states, strict=True)
        ]
    return [
        _describe(cluster, primary, node, state)
        for node, state in zip(replicas, states, strict=True)
        if state != "equal"
    ]


def _send_replconf(cluster: CheckContext, option: str, value: str, node: NodeRecord) -> str:
    """Return the text of the node's reply, or of the connection's error."""
    command = ("REPLCONF", option, value)
    target = locate_node(cluster.config, node, node.plain_port).target
    try:
        return query_blocking(target, Query([command], lambda replies: str(replies[command])))
    except ProbeError as exc:
        return f"the request failed: {exc}"


def _describe(cluster: CheckContext, primary: NodeRecord, replica: NodeRecord, state: str) -> Finding:
    where, primary_name = cluster.node_name(replica), cluster.node_name(primary)
    verdict, _, difference = state.partition(" ")
    if verdict == "different":
        problem = f"its data differs from that of its primary {primary_name}: {difference}"
        remedy = _resync_remedy(cluster, replica)
        return Finding(DIVERGED_KIND, where, problem, remedy, cluster.impact(replica.node_id))
    return Finding(
        "not-compared",
        where,
        f"its data was not compared with that of its primary {primary_name}: {_REASONS.get(state, state)}",
        Remedy("repeat this check when both nodes are in sync and run this release"),
        symptom_of=(replica.node_id, primary.node_id),
        is_note=True,
    )


def _resync_remedy(cluster: CheckContext, replica: NodeRecord) -> Remedy:
    if name := cluster.names.get(replica.node_id):
        command = cluster.format_cmd(f"restart {name} --resync")
        action = "compare the keys, and if the primary's values are right, give the replica a full sync"
        return Remedy(action, command, needs_supervisor=True)
    return remote_host_remedy(replica.bus_host, f"restart {replica.port} --resync")
