"""Finds the hosts whose nodes failed to apply the cluster-wide settings."""

from contextlib import suppress

import trio

from pycluster.cluster.map.cluster_map import ClusterMap, HostId
from pycluster.cluster.messages.settings import AwaitSettings, SettingsReply
from pycluster.supervisor.connections.bus_watchdog import BusUnresponsiveError, query_bus
from pycluster.supervisor.directory.layout import ClusterDirectory

BUS_TIMEOUT_S = 10.0
"""Timeout for the local bus; longer than the bus's own timeout for a query to another host."""


async def hosts_rejecting_settings(directory: ClusterDirectory, cluster_map: ClusterMap) -> set[HostId]:
    """Return the hosts whose supervisor reports that the last change failed. Unreachable hosts are not
    included.
    """
    rejecting: set[HostId] = set()

    async def query_host(host_id: HostId) -> None:
        request = AwaitSettings(host_id=host_id, base_version=max(cluster_map.settings.version - 1, 0))
        with suppress(BusUnresponsiveError):
            answer = await query_bus(directory.bus_socket, request, SettingsReply, timeout_s=BUS_TIMEOUT_S)
            if answer.is_failure:
                rejecting.add(host_id)

    async with trio.open_nursery() as tasks:
        for host in cluster_map.hosts:
            tasks.start_soon(query_host, host.host_id)
    return rejecting
