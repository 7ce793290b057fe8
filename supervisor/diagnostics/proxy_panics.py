"""Reports the ports at which the proxy has contained a panic. No I/O."""

from collections.abc import Mapping
from typing import Any

from pycluster.supervisor.diagnostics.findings import Finding
from pycluster.supervisor.diagnostics.remedies import CommandFormatter, Remedy
from pycluster.supervisor.wording import pluralize


def check_proxy_panics(
    stats_by_port: Mapping[int, Mapping[str, Any]], format_cmd: CommandFormatter
) -> list[Finding]:
    """Return a finding for each port that has had a panic since the proxy started."""
    action = f"report the panic that `{format_cmd('logs proxy')}` shows as a bug, then restart the proxy"
    remedy = Remedy(action, format_cmd("restart proxy"), needs_supervisor=True)
    return [
        Finding(kind="proxy-panic", where=f"port {port}", problem=problem, remedy=remedy)
        for port, stats in stats_by_port.items()
        if (problem := describe_panics(stats))
    ]


def describe_panics(stats: Mapping[str, Any]) -> str:
    """Describe the panics of a port with these proxy stats; empty if there were none."""
    if not (count := stats.get("panics", 0)):
        return ""
    return f"has closed {pluralize(count, 'connection')} after an internal error (panic) in the proxy"
