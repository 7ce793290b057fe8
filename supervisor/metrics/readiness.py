"""The readiness check for load balancers: whether this host can take clients, so that the next host can be
stopped.
"""

from collections.abc import Collection, Iterator, Mapping, Sequence

import trio

from pycluster.cluster.map.cluster_map import ClusterMap, HostId
from pycluster.cluster.map.replacement import (
    pending_redundancy,
    recover_command,
    replaced_hosts,
    shards_without_failover,
)
from pycluster.cluster.messages.readiness import Obstacle
from pycluster.cluster.view import Health, NodeId, NodeRecord, Role, ShardId
from pycluster.runtime import clock
from pycluster.supervisor.diagnostics.hosts import lease_problem
from pycluster.supervisor.directory.bus_state import load_persistent_state
from pycluster.supervisor.errors import translate_file_errors
from pycluster.supervisor.monitoring.host import HostState

CACHE_TTL_MS = 200
"""How long a result is cached. The endpoint is unauthenticated, so this limits the load on the bus."""


class Readiness:
    """Checks readiness by querying the host's bus, which already tracks the state of its nodes."""

    def __init__(self) -> None:
        self._lock = trio.Lock()
        self._problems: Sequence[str] = ("not checked yet",)
        self._checked_ms = -CACHE_TTL_MS
        self.has_lost_shard = False
        """Whether the latest check found `orphaned_replicas`."""

    async def problems(self, host: HostState) -> Sequence[str]:
        """Return the reasons why the host is not ready. Raises `SupervisorError` if a file is unreadable."""
        async with self._lock:
            if self._checked_ms + CACHE_TTL_MS <= clock.monotonic_ms():
                self._problems = await trio.to_thread.run_sync(_check, host, not self._problems)
                state = await trio.to_thread.run_sync(lambda: host.saved)
                self.has_lost_shard = bool(state and orphaned_replicas(state.committed_map, state.host_id))
                self._checked_ms = clock.monotonic_ms()
            return self._problems


def _check(host: HostState, was_ready: bool) -> list[str]:
    with translate_file_errors(f"cannot read {host.directory.path}"):
        if isolation := lease_problem(host.directory):
            return [isolation]
    # Read the map before the nodes' state, so that the state covers every replica that the map counts.
    state = host.state or load_persistent_state(host.directory)
    if problems := list(membership_problems(state.committed_map, state.host_id)):
        return problems
    if (bus := host.bus_status) is None:
        return ["the bus is not responding"]
    members = (each.node_id for each in state.committed_map.members if each.host_id == state.host_id)
    local_ids = dict.fromkeys((*(plan.node_id for plan in host.config.active_nodes), *members))
    nodes = {node.record.node_id: node.record for node in bus.nodes}
    # All hosts build a new index at the same time, and must not become unready together.
    new_indexes = {each.node_id for each in bus.backfills if not each.backfill.is_rebuild}
    unready = {each.node_id: each.obstacle for each in bus.unready if each.node_id not in new_indexes}
    if was_ready:
        # Likewise when the AOF is turned on. A full sync makes the host unready before the new AOF begins.
        unready = {key: each for key, each in unready.items() if each != Obstacle.INCOMPLETE_AOF.value}
    unserved = [f"the proxy does not serve port {port}" for port in host.unserved_proxy_ports]
    orphans = orphaned_replicas(state.committed_map, state.host_id)
    return [
        *readiness_problems(nodes, [each for each in local_ids if each not in orphans], unready),
        *unserved,
    ]


def orphaned_replicas(cluster_map: ClusterMap, host_id: HostId) -> set[NodeId]:
    """Return the replicas on a host whose primary is on another host that is fenced.

    No host can serve or sync their shards, so these replicas would make all hosts unready together.
    """
    fenced = {each.host_id for each in cluster_map.hosts if each.is_fenced} - {host_id}
    members = cluster_map.members_by_id
    lost = {each.shard_id for each in cluster_map.shards if members[each.primary_id].host_id in fenced}
    return {each.node_id for each in members.values() if each.host_id == host_id and each.shard_id in lost}


def membership_problems(cluster_map: ClusterMap, host_id: HostId) -> Iterator[str]:
    """Yield the reasons why a host that has joined with an empty disk does not provide redundancy yet."""
    for host in replaced_hosts(cluster_map, host_id):
        name = f"host {host.host_id:.8}, which had this address,"
        command = f"`{recover_command(cluster_map, host.host_id)}`"
        if shards := shards_without_failover(cluster_map, host.host_id):
            yield f"{name} may have the only copy of {shards[0]}: bring its disk back, or run {command}"
        elif host.host_id in cluster_map.lost_hosts:
            yield f"the replicas of {name} are being rebuilt"
        else:
            yield f"{name} is still a member: if its disk is lost, run {command}"
    yield from pending_redundancy(cluster_map, host_id)


def readiness_problems(
    nodes: Mapping[NodeId, NodeRecord], local_ids: Collection[NodeId], unready: Mapping[NodeId, str] = {}
) -> Iterator[str]:
    """Yield a problem for each local shard that has neither its primary nor an up-to-date replica on this
    host. The replicas in `unready` do not count; each has the obstacle to its promotion.
    """
    shards: dict[ShardId, list[NodeRecord]] = {}
    for node_id in local_ids:
        if node_id in nodes:
            shards.setdefault(nodes[node_id].shard_id, []).append(nodes[node_id])
        else:
            yield f"node {node_id:.8} has not joined yet"
    for members in shards.values():
        in_sync = [node for node in members if _is_ready(node)]
        if all(node.node_id in unready for node in in_sync):
            yield from (f"{node.port}: {unready[node.node_id]}" for node in in_sync)
        if not in_sync:
            problem = "is not in sync or" if len(members) == 1 else "are not in sync or"
            yield f"{' and '.join(str(node.port) for node in members)} {problem} not serving yet"


def _is_ready(node: NodeRecord) -> bool:
    is_primary = node.role is Role.PRIMARY and node.run_id is not None
    return node.health is Health.ONLINE and (is_primary or node.is_synced)
