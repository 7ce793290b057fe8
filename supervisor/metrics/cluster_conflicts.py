"""The warnings about a second cluster that `/ready` adds for local clients. They never fail the check."""

from pycluster.cluster.messages.constants import OTHER_CLUSTER_ERROR
from pycluster.cluster.messages.versions import Versions, VersionsQuestion
from pycluster.supervisor.connections.bus_watchdog import BusUnresponsiveError, query_bus
from pycluster.supervisor.directory.layout import ClusterDirectory

BUS_TIMEOUT_S = 0.5


async def conflict_warnings(directory: ClusterDirectory) -> list[str]:
    """Describe each bus address that both this cluster and another one use."""
    try:
        links = await query_bus(directory.bus_socket, VersionsQuestion(), Versions, timeout_s=BUS_TIMEOUT_S)
    except BusUnresponsiveError:
        # The readiness check itself reports an unresponsive bus.
        return []
    warnings = [
        f"host {host_id:.8} is {problem}"
        for host_id, problem in links.problems.items()
        if OTHER_CLUSTER_ERROR in problem
    ]
    if links.claimant:
        warnings.append(f"{links.claimant} expects one of its hosts at this address")
    return warnings
