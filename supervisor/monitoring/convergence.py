"""Waits until a committed change has taken full effect, so that the next command can rely on it.

The change has already succeeded. Each wait is therefore bounded, skips failed nodes and raises no error.
"""

import logging
from collections import Counter
from collections.abc import Collection, Sequence

import click
import trio

from pycluster.cluster.consensus.leases import LEASE_DURATION_MS
from pycluster.cluster.map.cluster_map import ClusterMap
from pycluster.cluster.messages.local import BusStatus, BusStatusRequest
from pycluster.cluster.shard_mode import required_replicas
from pycluster.cluster.view import Health, NodeId, NodeRecord, Role
from pycluster.runtime import clock
from pycluster.runtime.parsing.info import parse_info_fields
from pycluster.runtime.polling import poll
from pycluster.shared_state.lease_page import read_page
from pycluster.supervisor.configuration.cluster_config import ClusterConfig
from pycluster.supervisor.directory.bus_state import load_cluster_map
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.monitoring.collector import BUS_TIMEOUT_S, query_nodes
from pycluster.supervisor.monitoring.connections.bus_watchdog import (
    BusUnresponsiveError,
    query_bus_status,
    try_query_bus,
)
from pycluster.supervisor.monitoring.connections.exchange import ProbeError, Query, Replies
from pycluster.supervisor.monitoring.queries import CLUSTER_INFO
from pycluster.supervisor.monitoring.sample import locate_node, on_same_host
from pycluster.supervisor.wording import join_truncated

log = logging.getLogger(__name__)

FIRST_SYNC_TIMEOUT_S = 10.0
"""A longer sync continues in the background."""
PORT_REPLICA_TIMEOUT_S = 30.0
VIEW_TIMEOUT_S = 5.0
LEASE_TIMEOUT_S = 3.0
POLL_INTERVAL_S = 0.02
POLL_INTERVAL_PER_NODE_S = 0.001
"""The cost of a bus status grows with the number of nodes."""
_FAILED = (Health.PFAIL, Health.FAIL)


async def wait_for_first_sync(
    directory: ClusterDirectory, config: ClusterConfig, node_ids: Collection[NodeId]
) -> None:
    """Wait until the replicas among these local nodes can be promoted, or log the replicas that cannot."""
    names, ack_replicas = ["the replicas"], config.ack_replicas
    with trio.move_on_after(FIRST_SYNC_TIMEOUT_S):
        while True:
            try:
                status = await query_bus_status(
                    directory.bus_socket, with_nodes=True, timeout_s=BUS_TIMEOUT_S
                )
            except BusUnresponsiveError as exc:
                log.warning("cannot check whether the replicas are in sync: %s", exc)
                return
            records = [each.record for each in status.nodes]
            if not (names := [each.name for each in syncing_replicas(records, node_ids, ack_replicas)]):
                return
            await trio.sleep(POLL_INTERVAL_S + POLL_INTERVAL_PER_NODE_S * len(records))
    log.warning("not yet in sync after %.0f s: %s", FIRST_SYNC_TIMEOUT_S, join_truncated(names))


def wait_for_port_replicas(directory: ClusterDirectory, ports: Collection[int]) -> list[str]:
    """Wait until automatic placement has given new ports an in-sync replica on another host. Blocks.

    Returns a warning for each port that still has none.
    """
    for _ in poll(PORT_REPLICA_TIMEOUT_S):
        if not (ports := ports and _unreplicated_ports(load_cluster_map(directory), ports)):
            break
    return [
        f"port {port} has no in-sync replica on another host yet, so the loss of this host would lose its "
        "data; check with `status`"
        for port in ports
    ]


def _unreplicated_ports(cluster_map: ClusterMap, ports: Collection[int]) -> list[int]:
    """Return the `ports` that still lack the replica on another host that automatic placement can add."""
    hosts = {each.host_id for each in cluster_map.members}
    usable = hosts - cluster_map.fenced_hosts - cluster_map.draining_hosts
    if not (cluster_map.placement.is_auto and cluster_map.placement.replicas) or len(usable) < 2:
        return []
    shards = (each for each in cluster_map.shards if each.plain_port in ports)
    return [each.plain_port for each in shards if not cluster_map.remote_in_sync(each)]


def syncing_replicas(
    records: Sequence[NodeRecord], node_ids: Collection[NodeId], ack_replicas: int
) -> list[NodeRecord]:
    """Return the replicas among `node_ids` that are expected to join their in-sync sets."""
    primaries = {each.shard_id: each for each in records if each.role is Role.PRIMARY}
    replicas = [each for each in records if each.role is Role.REPLICA and each.shard_id in primaries]
    running = [each for each in replicas if each.health not in _FAILED]
    # An in-sync set is formed only by enough replicas to acknowledge writes.
    counts = Counter(each.shard_id for each in running)
    required = {each.shard_id: required_replicas(each.consistency, ack_replicas) for each in replicas}
    confirmed = {each.shard_id for each in replicas if required[each.shard_id] or each.is_replicated}
    # Except in eventual mode, replicas on other hosts keep those on the primary's host out of the set.
    replicated_elsewhere = {
        each.shard_id
        for each in replicas
        if each.shard_id in confirmed and each.is_in_sync and not on_same_host(each, primaries[each.shard_id])
    }
    return [
        each
        for each in running
        if each.node_id in node_ids
        and not (each.is_in_sync or (each.shard_id in confirmed and each.is_standby))
        and (primary := primaries[each.shard_id]).health not in _FAILED
        and counts[each.shard_id] >= required[each.shard_id]
        and not (each.shard_id in replicated_elsewhere and on_same_host(each, primary))
    ]


def lease_end_ms(directory: ClusterDirectory) -> int | None:
    """Return the expiry of this host's lease, or None if the host has no valid lease or needs none."""
    try:
        until_ms, _text = read_page(directory.path)
    except OSError as exc:
        log.warning("cannot read this host's lease: %s", exc)
        return None
    return until_ms if until_ms is not None and until_ms > clock.boottime_ms() else None


async def wait_for_lease_renewal(directory: ClusterDirectory) -> None:
    """Wait until a restarted bus has renewed the lease, without which this host's primaries reject writes."""
    inherited_ms = lease_end_ms(directory)
    with trio.move_on_after(LEASE_TIMEOUT_S):
        while lease_end_ms(directory) in (None, inherited_ms):  # noqa: ASYNC110 - shared memory
            await trio.sleep(POLL_INTERVAL_S)


async def has_quorum(directory: ClusterDirectory, *, timeout_s: float) -> bool:
    """Return whether a quorum renews this host's lease in time, or the host needs no lease.

    A valid lease does not prove a quorum, because it stays valid after its voters have failed.

    Raises:
        OSError: the lease page cannot be read.
    """
    renewed_until_ms = clock.boottime_ms() + LEASE_DURATION_MS
    with trio.move_on_after(timeout_s):
        while True:
            until_ms, _text = read_page(directory.path)
            if until_ms is None or until_ms > renewed_until_ms:
                return True
            await trio.sleep(POLL_INTERVAL_S)
    return False


def wait_for_view(directory: ClusterDirectory, config: ClusterConfig) -> None:
    """Wait until every responsive node of the sharded keyspace has applied the newest cluster map. Blocks.

    A warning on standard error names the responsive nodes that have not applied it in time.
    """
    request = BusStatusRequest(with_nodes=True)
    if (bus := try_query_bus(directory.bus_socket, request, BusStatus, timeout_s=BUS_TIMEOUT_S)) is None:
        return
    records = (each.record for each in bus.nodes)
    nodes = [
        locate_node(config, each, 0) for each in records if not each.plain_port and each.health not in _FAILED
    ]
    version = None
    for _ in poll(VIEW_TIMEOUT_S, POLL_INTERVAL_S):
        replies = [
            (node, node.reply) for node in query_nodes(nodes, _VERSION_QUERY) if node.reply is not None
        ]
        if version is None:
            # A node on another host may know of the change before the local bus does.
            version = max([bus.current_epoch, *(applied for _node, applied in replies)])
        if not (nodes := [node for node, applied in replies if applied < version]):
            return
    names = join_truncated([node.name for node in nodes])
    click.echo(f"the change is committed, but not yet applied by {names}", err=True)


def _parse_version(replies: Replies) -> int:
    [reply] = replies.values()
    if not (text := parse_info_fields(str(reply)).get("cluster_current_epoch", "")).isdecimal():
        raise ProbeError(f"unexpected reply {reply!r:.200}")
    return int(text)


_VERSION_QUERY = Query((CLUSTER_INFO,), _parse_version)
