"""Finds the hosts and nodes that lag behind the cluster-wide settings, for `status` and `doctor`."""

from contextlib import suppress

import attrs
import trio

from pycluster.bus.runner.shared_lease import host_display_name
from pycluster.cluster.map.cluster_map import ClusterMap, HostRecord
from pycluster.cluster.messages.settings import AwaitSettings, NodeSettingsReport, SettingsReply
from pycluster.supervisor.connections.bus_watchdog import BusUnresponsiveError, query_bus
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.report.report import HostSettings

BUS_TIMEOUT_S = 2.0


@attrs.frozen
class SettingsProgress:
    """The reports of the hosts that have replied, and of their nodes by node id."""

    hosts: tuple[HostSettings, ...] = ()
    nodes: dict[str, NodeSettingsReport] = attrs.field(factory=dict)


def query_settings_progress(directory: ClusterDirectory, cluster_map: ClusterMap) -> SettingsProgress:
    """Query the hosts that are not fenced, unless no cluster-wide setting has ever been set. Blocks."""
    version = cluster_map.settings.version
    replies: dict[HostRecord, SettingsReply] = {}

    async def query_host(host: HostRecord) -> None:
        request = AwaitSettings(host_id=host.host_id, base_version=version - 1, wants_report=True)
        # Other checks report a bus or a host that is not responding.
        with suppress(BusUnresponsiveError):
            reply = await query_bus(directory.bus_socket, request, SettingsReply, timeout_s=BUS_TIMEOUT_S)
            if not reply.is_unreachable and (reply.report or reply.problem):
                replies[host] = reply

    async def query_all() -> None:
        async with trio.open_nursery() as tasks:
            for host in cluster_map.hosts:
                if not host.is_fenced:
                    tasks.start_soon(query_host, host)

    if version:
        trio.run(query_all)
    return SettingsProgress(
        tuple(_summarize(host, replies[host], version) for host in cluster_map.hosts if host in replies),
        {node.node_id: node for each in replies.values() if each.report for node in each.report.nodes},
    )


def _summarize(host: HostRecord, reply: SettingsReply, wanted: int) -> HostSettings:
    name, report = host_display_name(host), reply.report
    if report is None:
        problem = f"may lag behind the cluster-wide settings: {reply.problem}"
        return HostSettings(name=name, version=None, problem=problem, has_failed=reply.is_failure)
    problem = ""
    if report.problem or report.version < wanted:
        reason = report.problem or "its supervisor is starting or busy with another change"
        problem = f"lags behind version {wanted} of the cluster-wide settings: {reason}"
    version = report.version if report.version >= 0 else None
    return HostSettings(name=name, version=version, problem=problem, has_failed=reply.is_failure)
