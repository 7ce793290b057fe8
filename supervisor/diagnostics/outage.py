"""Detects that this host cannot serve although its processes run: it has no lease, or it was removed."""

from collections.abc import Callable
from typing import TYPE_CHECKING

import attrs

from pycluster.cluster.messages.failures import cause_of_expired_lease
from pycluster.runtime import clock
from pycluster.runtime.polling import poll
from pycluster.shared_state.lease_page import read_page
from pycluster.supervisor.diagnostics.hosts import (
    REMOVED_MESSAGE,
    is_removed,
    lease_problem,
    recover_subcommand,
)
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.directory.records import is_locked
from pycluster.supervisor.hints import program_name
from pycluster.supervisor.monitoring.report.report import (
    CUT_OFF,
    REMOVED,
    SERVING,
    UNKNOWN,
    ClusterReport,
    NodeReport,
)

if TYPE_CHECKING:
    from pycluster.supervisor.monitoring.host import HostState

RENEWAL_GRACE_MS = 2_000
"""How long after its expiry a lease may still be renewed, as it is after a stall or a restart of the bus."""
POLL_INTERVAL_S = 0.05
DISCOVERY_TIMEOUT_S = 5.0


@attrs.frozen
class Outage:
    """The reason why a host cannot serve, and the state that reports show for its running nodes."""

    reason: str
    node_state: str = CUT_OFF

    def with_recover_command(self, host: HostState, format_cmd: Callable[[str], str]) -> Outage:
        """Name the unreachable hosts in the advice, once they account for the loss of the quorum. Blocks.

        A bus that is down cannot reach any host, so its last message would blame healthy hosts.
        """
        if (cause := cause_of_expired_lease(self.reason)) is None:
            return self
        if _is_bus_down(host):
            return BUS_DOWN
        if host.state is None or host.versions is None:
            return self
        cluster_map, disconnected = host.state.committed_map, host.versions.problems
        if cluster_map.has_quorum(cluster_map.hosts_by_id.keys() - disconnected):
            return self
        recover = recover_subcommand(cluster_map, disconnected)
        if host.config.nodes:
            action = f"run `{format_cmd(recover)}`"
        else:
            action = f"run `{program_name()} {recover}` on a host with nodes"
        return attrs.evolve(self, reason=f"{cause}If all unreachable hosts are permanently lost, {action}")

    def applied_to(self, report: ClusterReport) -> ClusterReport:
        """Return the report without any serving node. The host's view of other hosts is out of date."""
        is_running_witness = not report.nodes and report.bus.state == SERVING
        return attrs.evolve(
            report,
            outage=self.reason,
            bus=attrs.evolve(report.bus, state=self.node_state) if is_running_witness else report.bus,
            nodes=without_serving_state(report.nodes, self.node_state),
            elsewhere=without_serving_state(report.elsewhere, UNKNOWN),
        )


REMOVAL = Outage(REMOVED_MESSAGE, REMOVED)
BUS_DOWN = Outage("this host has no write lease, because its bus is stopped or suspended")


def find_outage(directory: ClusterDirectory, *, waits_for_renewal: bool = True) -> Outage | None:
    """Return the outage of a running host, or None if the host is a member and may accept writes. Blocks.

    With `waits_for_renewal`, a lease that has just expired counts only if it is not renewed within
    `RENEWAL_GRACE_MS`.
    """
    if is_removed(directory):
        return REMOVAL
    for _ in poll(_remaining_grace_s(directory) if waits_for_renewal else 0, POLL_INTERVAL_S):
        if not (problem := lease_problem(directory)):
            return None
    return Outage(problem)


def wait_for_discovery(directory: ClusterDirectory) -> None:
    """Wait for a running host without a lease to find the other hosts through `--join`. Blocks."""
    for _ in poll(DISCOVERY_TIMEOUT_S, POLL_INTERVAL_S):
        if not lease_problem(directory):
            return


def without_serving_state(nodes: tuple[NodeReport, ...], state: str) -> tuple[NodeReport, ...]:
    """Return the nodes with `state` in place of `serving`."""
    return tuple(attrs.evolve(node, state=state) if node.state == SERVING else node for node in nodes)


def _is_bus_down(host: HostState) -> bool:
    # A bus in another PID namespace is invisible, but holds its lock.
    return host.bus.is_suspended() if host.bus else not is_locked(host.directory.bus_pid_file)


def _remaining_grace_s(directory: ClusterDirectory) -> float:
    until_ms, _text = read_page(directory.path)
    # A host that has never had a lease may just have joined.
    expired_for_ms = max(clock.boottime_ms() - until_ms, 0) if until_ms else 0
    return (RENEWAL_GRACE_MS - expired_for_ms) / 1_000
