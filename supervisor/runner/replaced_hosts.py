"""Removes the lost host that this host has replaced at the same address.

This is correct only if an address identifies a host, as the name of a StatefulSet's pod does. IP addresses
can pass from one host to another, so the removal is opt-in.
"""

import logging
import os

import trio

from pycluster.cluster.map.cluster_map import ClusterMap, HostId
from pycluster.cluster.map.replacement import recover_command, replaced_hosts, shards_without_failover
from pycluster.cluster.messages.membership import MembershipReply, RemoveHostRequest
from pycluster.supervisor.directory.bus_state import load_persistent_state
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.errors import SupervisorError
from pycluster.supervisor.monitoring.connections.bus_watchdog import BusUnresponsiveError, query_bus

log = logging.getLogger(__name__)

REPLACE_ENV_VAR = "PYCLUSTER_REPLACE_LOST_HOST"
REPLY_TIMEOUT_S = 30.0
RETRY_DELAY_S, RETRY_DELAY_MAX_S = 1.0, 30.0


async def remove_replaced_hosts(directory: ClusterDirectory) -> None:
    """If `REPLACE_ENV_VAR` is 1, remove each replaced host as soon as that discards no data."""
    if os.environ.get(REPLACE_ENV_VAR) != "1":
        return
    delay_s = RETRY_DELAY_S
    while True:
        try:
            state = await trio.to_thread.run_sync(load_persistent_state, directory)
            for host in replaced_hosts(state.committed_map, state.host_id):
                await _remove(directory, state.committed_map, host.host_id)
        except (SupervisorError, BusUnresponsiveError) as exc:
            log.warning("cannot remove the previous host at this address yet: %s", exc)
        else:
            return
        await trio.sleep(delay_s)
        delay_s = min(2 * delay_s, RETRY_DELAY_MAX_S)


async def _remove(directory: ClusterDirectory, cluster_map: ClusterMap, host_id: HostId) -> None:
    if shards := shards_without_failover(cluster_map, host_id):
        raise SupervisorError(
            f"its disk may hold the only copy of {shards[0]}; bring that disk back, or accept the loss with "
            f"`{recover_command(cluster_map, host_id)}`"
        )
    request = RemoveHostRequest(host_id=host_id)
    reply = await query_bus(directory.bus_socket, request, MembershipReply, timeout_s=REPLY_TIMEOUT_S)
    if reply.problem:
        raise SupervisorError(reply.problem)
    log.info("declared host %.8s lost, because this host has replaced it at the same address", host_id)
