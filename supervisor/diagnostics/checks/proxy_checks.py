"""Checks the stats of the proxy's ports for client limits, panics, saturation and misuse. No I/O."""

from collections.abc import Iterator, Mapping
from typing import Any

from pycluster.cluster.messages.findings import Finding, Remedy
from pycluster.node.proxy.spec import WORKERS_MAX
from pycluster.supervisor.configuration.ports import PER_SHARD, TRANSACTIONS_DEFAULTS
from pycluster.supervisor.diagnostics.checks.context import CheckContext
from pycluster.supervisor.diagnostics.checks.remedies import CommandFormatter
from pycluster.supervisor.diagnostics.checks.resource_checks import (
    client_limit_finding,
    configured_maxclients,
)
from pycluster.supervisor.monitoring.node_problems import RECENT_REFUSAL_S
from pycluster.supervisor.wording import join_truncated, pluralize

UTILIZATION_MAX = 0.85
REFUSALS_MIN = 3
"""Fewer refusals may come from a person at a prompt, or from a library that probes for a feature.
A job queue is reported at its first refusal, after which its worker may exit.
"""


def check_proxy_ports(
    cluster: CheckContext, stats_by_port: Mapping[int, Mapping[str, Any]], cores_count: int
) -> Iterator[Finding]:
    """Report the problems of the ports that the proxy serves."""
    format_cmd = cluster.format_cmd
    targets = {each.number: each.plain_port for each in cluster.config.proxy_ports}
    yield from _check_transactions(cluster)
    counts = {port: stats.get("connected_clients", 0) for port, stats in stats_by_port.items()}
    total = sum(counts.values())
    for port, stats in stats_by_port.items():
        where, limit = f"port {port}", configured_maxclients(cluster.config, targets.get(port, 0))
        is_proxy_full = 0 < stats.get("clients_max", 0) <= total
        if counts[port] >= limit:
            yield client_limit_finding(cluster, where, limit, f"new clients of {where}", is_lowered=False)
        elif is_proxy_full and port == max(counts, key=counts.__getitem__):
            affects = f"new clients of all ports of the proxy; {where} has {counts[port]} of its connections"
            yield client_limit_finding(cluster, where, total, affects, is_lowered=True)
        elif stats.get("rejection_age_s", RECENT_REFUSAL_S) < RECENT_REFUSAL_S and not is_proxy_full:
            is_lowered = 0 < stats.get("clients_max", 0) < limit
            limit, affects = stats["clients_max"] if is_lowered else limit, f"new clients of {where}"
            yield client_limit_finding(
                cluster, where, limit, affects, is_lowered=is_lowered, is_reached=False
            )
        if count := stats.get("panics", 0):
            problem = (
                f"has closed {pluralize(count, 'connection')} after an internal error (panic) in the proxy"
            )
            yield Finding("proxy-panic", where, problem, proxy_bug_remedy(format_cmd), f"clients of {where}")
        if (utilization := stats.get("utilization", 0)) > UTILIZATION_MAX:
            problem = f"a proxy thread uses {100 * min(utilization, 1):.0f} % of a core, so requests queue up"
            remedy = _load_remedy(stats, min(cores_count - 1, WORKERS_MAX), format_cmd)
            yield Finding("proxy-saturated", where, problem, remedy, f"the latency of {where}")
        refused = stats.get("refused_clients", ())
        if clients := [
            _describe(each) for each in refused if each["is_queue"] or each["count"] >= REFUSALS_MIN
        ]:
            problem = f"refuses commands that need --redis-port: {join_truncated(clients)}"
            add = format_cmd("up --detach --redis-port PORT")
            action = f"connect these programs to a Redis port; if the cluster has none, add one with `{add}`"
            yield Finding("refused-clients", f"cache {where}", problem, Remedy(action))


def proxy_bug_remedy(format_cmd: CommandFormatter) -> Remedy:
    """Return the remedy for a panic or a crash. The restart clears the finding."""
    action = f"report the error that `{format_cmd('logs proxy')}` shows as a bug, then restart the proxy"
    return Remedy(action, format_cmd("restart proxy"), needs_supervisor=True)


def _check_transactions(cluster: CheckContext) -> Iterator[Finding]:
    """Report each cache port with `transactions=per-shard`, which a port from release 0.9.0 keeps."""
    problem = f"has transactions={PER_SHARD}, so a transaction across slots is not atomic"
    for port in cluster.config.open_ports:
        if port.kind == "cache" and port.splits_transactions:
            option = f"{port.option} {port},transactions={TRANSACTIONS_DEFAULTS[port.kind]}"
            action = "once your programs send only batches across slots, refuse other such transactions"
            remedy = Remedy(action, cluster.format_cmd(f"up --detach {option}"))
            yield Finding("split-transactions", f"cache port {port}", problem, remedy, is_note=True)


def _load_remedy(stats: Mapping[str, Any], workers_max: int, format_cmd: CommandFormatter) -> Remedy:
    if stats["connected_clients"] <= stats["workers"]:
        return Remedy("spread the requests over more connections, because one thread serves each connection")
    if stats["workers"] >= workers_max:
        return Remedy("add cores for more proxy threads, or spread the clients over more hosts")
    workers = min(2 * stats["workers"], workers_max)
    return Remedy("add proxy threads", format_cmd(f"up --detach --proxy-workers {workers}"))


def _describe(client: Mapping[str, Any]) -> str:
    labels = [f"{field} {client[field]}" for field in ("name", "library") if client[field]]
    frequency = "once" if client["count"] == 1 else f"{client['count']} times"
    details = [*labels, frequency, f"last {client['age_s']} s ago"]
    return f"{client['command'].replace('|', ' ').upper()} from {client['address']} ({', '.join(details)})"
