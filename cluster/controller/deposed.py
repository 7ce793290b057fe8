"""Tracks deposed primaries: incarnations that were replaced while their host was unreachable, and that may
still believe they are primary.
"""

from typing import Protocol

from pycluster.cluster.controller.node_health import LocalNodeState, NodeHealth
from pycluster.cluster.map.cluster_map import ClusterMap, Incarnation
from pycluster.cluster.view import LinkState, NodeId


class HostState(Protocol):
    """The part of a host's state that `DeposedPrimaries` reads: the committed cluster map and the local
    nodes.
    """

    cluster_map: ClusterMap
    nodes: NodeHealth


class DeposedPrimaries:
    """The deposed primaries of one host. While a host has a deposed primary, the host must not renew its
    lease, or that primary would resume accepting writes.

    A host that was frozen learns of the failover when it resumes. Its nodes are informed one by one, and a
    hung node is informed only when it runs again. A freshly started bus does not know which map version the
    previous bus delivered, so every node process that predates the bus must first report its version. The
    exceptions are the primary and the in-sync replicas of the current map: none of them can be a deposed
    primary, and a hung one may have to be kept alive for its data.
    """

    def __init__(self) -> None:
        self._cluster_map: ClusterMap | None = None
        self._deposed_at: dict[Incarnation, int] = {}
        """For each deposed incarnation, the first shard entry version in which it is no longer the
        primary.
        """
        self._unreported: set[NodeId] = set()
        """Nodes that have not reported their shard entry version since the bus started."""

    def has_any(self, host: HostState) -> bool:
        """Whether this host has a deposed primary. Must be called after every event."""
        before, self._cluster_map = self._cluster_map, host.cluster_map
        if before is None:
            self._unreported = set(host.nodes.node_states)
        elif before is not host.cluster_map:
            self._record_deposed(before, host)
        if self._deposed_at:
            self._deposed_at = {
                incarnation: version
                for incarnation, version in self._deposed_at.items()
                if not _has_stepped_down(incarnation, version, host.nodes)
                and not _is_primary_or_in_sync(incarnation, host.cluster_map)
            }
        return bool(self._deposed_at) or (bool(self._unreported) and self._any_may_be_stale(host))

    def _any_may_be_stale(self, host: HostState) -> bool:
        """Whether a node process that predates the bus may still be acting on an older cluster map."""
        node_states = {node_id: host.nodes.node_states.get(node_id) for node_id in self._unreported}
        staleness = {
            node_id: _is_stale(node_state, host.cluster_map) for node_id, node_state in node_states.items()
        }
        self._unreported = {node_id for node_id, is_stale in staleness.items() if is_stale is not False}
        return any(staleness.values())

    def _record_deposed(self, before: ClusterMap, host: HostState) -> None:
        """Record the local incarnations that were primaries in `before` but are not in the current map."""
        primaries = {shard.primary for shard in host.cluster_map.shards}
        for shard in before.shards:
            primary = shard.primary
            if primary is None or primary in primaries or primary.node_id not in host.nodes.node_states:
                continue
            current_shard = host.cluster_map.shard_of(primary.node_id)
            if current_shard is not None:
                self._deposed_at.setdefault(primary, current_shard.entry_version)


def _has_stepped_down(incarnation: Incarnation, version: int, nodes: NodeHealth) -> bool:
    """Whether a deposed incarnation is guaranteed to accept no more writes, even with a valid lease."""
    node_state = nodes.node_states.get(incarnation.node_id)
    if node_state is None or node_state.incarnation != incarnation:
        # The incarnation has exited: the supervisor reports every live incarnation.
        return True
    if node_state.data is None:
        return False
    # A node that has applied no entry yet reports version 0.
    return (
        bool(node_state.data.pause_version)
        or not node_state.data.entry_version
        or node_state.data.entry_version >= version
    )


def _is_stale(node_state: LocalNodeState | None, cluster_map: ClusterMap) -> bool | None:
    """Whether a node may be acting on an outdated shard entry. None if it does no harm now, but must be
    checked again.
    """
    if node_state is None or node_state.exited_run_ids:
        # A newly started process owns nothing until it receives a view.
        return False
    if (incarnation := node_state.incarnation) is None:
        return None
    if node_state.link is not LinkState.CONNECTED:
        return None if _is_primary_or_in_sync(incarnation, cluster_map) else True
    shard = cluster_map.shard_of(node_state.node_id)
    if node_state.data is None or shard is None:
        return None
    known_version = node_state.data.entry_version
    return bool(known_version) and known_version < shard.entry_version and not node_state.data.pause_version


def _is_primary_or_in_sync(incarnation: Incarnation, cluster_map: ClusterMap) -> bool:
    """Whether the map names this incarnation. A former primary joins the in-sync set only after it has paused
    for a switchover, or has replicated from the new primary.
    """
    shard = cluster_map.shard_of(incarnation.node_id)
    return shard is not None and incarnation in (shard.primary, *shard.in_sync_set)
