"""Reports the ports whose proxy threads are saturated. No I/O."""

from collections.abc import Mapping
from typing import Any

from pycluster.node.proxy.spec import WORKERS_MAX
from pycluster.supervisor.diagnostics.findings import Finding
from pycluster.supervisor.diagnostics.remedies import CommandFormatter, Remedy

UTILIZATION_MAX = 0.85


def check_proxy_load(
    stats_by_port: Mapping[int, Mapping[str, Any]], cores_count: int, format_cmd: CommandFormatter
) -> list[Finding]:
    """Return a finding for each port whose busiest thread uses nearly an entire core."""
    return [
        Finding(
            kind="proxy-saturated",
            where=f"port {port}",
            problem=f"a proxy thread uses {100 * min(utilization, 1):.0f} % of a core, so requests queue up",
            remedy=_remedy(stats, min(cores_count - 1, WORKERS_MAX), format_cmd),
        )
        for port, stats in stats_by_port.items()
        if (utilization := stats.get("utilization", 0)) > UTILIZATION_MAX
    ]


def _remedy(stats: Mapping[str, Any], workers_max: int, format_cmd: CommandFormatter) -> Remedy:
    if stats["connected_clients"] <= stats["workers"]:
        return Remedy("spread the requests over more connections, because one thread serves each connection")
    if stats["workers"] >= workers_max:
        return Remedy("add cores for more proxy threads, or spread the clients over more hosts")
    workers = min(2 * stats["workers"], workers_max)
    return Remedy("add proxy threads", format_cmd(f"up --detach --proxy-workers {workers}"))
