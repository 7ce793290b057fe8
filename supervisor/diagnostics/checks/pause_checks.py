"""Checks this host's nodes for a lasting `CLIENT PAUSE WRITE`.

The pauses of switchovers, migrations and shutdowns do not appear in INFO. `CLIENT PAUSE ALL` also blocks
INFO, so `check_processes` reports such a node as not responding.
"""

from collections.abc import Iterator

from pycluster.cluster.messages.findings import Finding, Remedy
from pycluster.runtime.polling import poll
from pycluster.supervisor.configuration.cluster_config import NodePlan
from pycluster.supervisor.diagnostics.checks.context import CheckContext
from pycluster.supervisor.diagnostics.checks.remedies import redis_cli_for_node
from pycluster.supervisor.monitoring.collector import query_nodes
from pycluster.supervisor.monitoring.node_info import NodeInfo
from pycluster.supervisor.monitoring.queries import HEALTH_QUERY
from pycluster.supervisor.monitoring.sample import local_nodes

PAUSE_GRACE_S = 2.0
"""How long a pause must last to be reported. `import` asks for a long pause, but normally ends it at once."""
POLL_INTERVAL_S = 0.2


def check_client_pauses(cluster: CheckContext) -> Iterator[Finding]:
    """Report the nodes that stay paused. Blocks while one is paused, as INFO lacks the age of a pause."""
    paused = [(plan, reply) for plan, reply in cluster.local_replies if _is_paused(reply)]
    for _ in poll(PAUSE_GRACE_S, POLL_INTERVAL_S):
        if not paused:
            return
        answers = query_nodes(local_nodes(cluster.config, [plan for plan, _reply in paused]), HEALTH_QUERY)
        latest = ((plan, each.reply or reply) for (plan, reply), each in zip(paused, answers, strict=True))
        paused = [(plan, reply) for plan, reply in latest if _is_paused(reply)]
    yield from (_pause_finding(cluster, plan, reply) for plan, reply in paused)


def _is_paused(reply: NodeInfo) -> bool:
    return reply.info.get("paused_reason") == "client_pause"


def _pause_finding(cluster: CheckContext, plan: NodePlan, reply: NodeInfo) -> Finding:
    left_s = reply.number("paused_timeout_milliseconds") / 1_000
    problem = f"CLIENT PAUSE blocks its writes for another {left_s:.0f} s"
    remedy = Remedy(
        "unless `import --cut-over` or another tool still needs the pause, end it",
        f"{redis_cli_for_node(cluster.config, plan)} client unpause",
    )
    affects = cluster.impact(plan.node_id, operations="writes")
    # A paused replica keeps replicating, so writes would wait only after its promotion.
    return Finding("paused", plan.name, problem, remedy, affects, is_fault=reply.role == "primary")
