"""Reports the clients that keep sending a cache port commands that need a Redis port. No I/O."""

from collections.abc import Mapping
from typing import Any

from pycluster.supervisor.diagnostics.findings import Finding
from pycluster.supervisor.diagnostics.remedies import CommandFormatter, Remedy
from pycluster.supervisor.wording import join_truncated

REFUSALS_MIN = 3
"""Fewer refusals may come from a person at a prompt, or from a library that probes for a feature.
A job queue is reported at its first refusal, after which its worker may exit.
"""


def check_refused_clients(
    stats_by_port: Mapping[int, Mapping[str, Any]], format_cmd: CommandFormatter
) -> list[Finding]:
    """Return a finding for each cache port that keeps refusing commands."""
    remedy = Remedy(
        "connect these programs to a Redis port; if the cluster has none, add one with "
        f"`{format_cmd('up --detach --redis-port PORT')}`"
    )
    return [
        Finding(kind="refused-clients", where=f"cache port {port}", problem=problem, remedy=remedy)
        for port, stats in stats_by_port.items()
        if (problem := describe_refused_clients(stats))
    ]


def describe_refused_clients(stats: Mapping[str, Any]) -> str:
    """Describe the clients that a port with these proxy stats keeps refusing; empty if there are none."""
    clients = [
        each for each in stats.get("refused_clients", ()) if each["is_queue"] or each["count"] >= REFUSALS_MIN
    ]
    if not clients:
        return ""
    return f"refuses commands that need --redis-port: {join_truncated([*map(_describe, clients)])}"


def _describe(client: Mapping[str, Any]) -> str:
    labels = [f"{field} {client[field]}" for field in ("name", "library") if client[field]]
    frequency = "once" if client["count"] == 1 else f"{client['count']} times"
    details = [*labels, frequency, f"last {client['age_s']} s ago"]
    return f"{client['command'].replace('|', ' ').upper()} from {client['address']} ({', '.join(details)})"
