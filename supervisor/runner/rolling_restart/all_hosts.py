"""Makes each host perform its own rolling restart in turn, for `restart --rolling --all-hosts`."""

import time
from collections.abc import Callable, Sequence

from pycluster.cluster.map.cluster_map import ClusterMap, HostId, HostRecord
from pycluster.cluster.messages.host_requests import RestartHost, RestartStatus, RestartStatusRequest
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.errors import SupervisorError
from pycluster.supervisor.monitoring.connections.bus_watchdog import try_query_bus

REPLY_TIMEOUT_S = 10.0
"""Timeout for this host's bus, which uses a shorter timeout for other hosts."""
POLL_INTERVAL_S = 0.5
UNRESPONSIVE_S_MAX = 60.0
"""How long a host may be unresponsive. Its bus restarts too, and other hosts' buses may as well."""

Report = Callable[[str], None]
Wait = Callable[[], object]
Send = Callable[[RestartHost | RestartStatusRequest], RestartStatus]


def other_hosts_in_restart_order(cluster_map: ClusterMap, own_id: HostId) -> list[HostRecord]:
    """Return all other hosts, ordered so that hosts without nodes come last."""
    with_nodes = {member.host_id for member in cluster_map.members}
    others = (host for host in cluster_map.hosts if host.host_id != own_id)
    return sorted(others, key=lambda host: host.host_id not in with_nodes)


def restart_hosts(hosts: Sequence[HostRecord], send: Send, wait_until_healthy: Wait, report: Report) -> None:
    """Restart hosts one at a time.

    Args:
        hosts: The hosts, in restart order.
        send: Sends a message to the host that the message names.
        wait_until_healthy: Blocks until the cluster can tolerate stopping another process.
        report: Receives progress messages.

    Raises:
        SupervisorError: a host fails to restart or stops responding. The remaining hosts are not restarted.
    """
    for number, host in enumerate(hosts):
        wait_until_healthy()
        report(f"host {host.display_name}:")
        try:
            _restart_host(host, send, lambda line: report(f"  {line}"))
        except SupervisorError as exc:
            remaining = ", ".join(each.display_name for each in hosts[number + 1 :])
            rest = f"; not restarted yet: {remaining}" if remaining else ""
            raise SupervisorError(f"host {host.display_name}: {exc}{rest}") from exc


def _restart_host(host: HostRecord, send: Send, report: Report) -> None:
    state = send(RestartHost(host_id=host.host_id))
    if state.problem:
        raise SupervisorError(state.problem)
    reported_count, last_reply_s = 0, time.monotonic()
    while True:
        if state.is_done or not state.problem:
            last_reply_s = time.monotonic()
        for line in state.lines[reported_count:]:
            report(line)
        reported_count = max(reported_count, len(state.lines))
        if state.is_done:
            break
        if time.monotonic() - last_reply_s > UNRESPONSIVE_S_MAX:
            raise SupervisorError(f"no response for {UNRESPONSIVE_S_MAX:.0f} s: {state.problem}")
        time.sleep(POLL_INTERVAL_S)
        state = send(RestartStatusRequest(host_id=host.host_id))
    if state.problem:
        raise SupervisorError(state.problem)


def send_via_bus(directory: ClusterDirectory, message: RestartHost | RestartStatusRequest) -> RestartStatus:
    """Send a message through this host's bus to the host that the message names."""
    status = try_query_bus(directory.bus_socket, message, RestartStatus, timeout_s=REPLY_TIMEOUT_S)
    return status or RestartStatus(problem="this host's bus is not responding")
