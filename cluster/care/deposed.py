"""Tracks deposed primaries: incarnations that were replaced while their host was unreachable, and that may
still believe they are primary.
"""

from typing import Protocol

from pycluster.cluster.care.health import NodeHealth, NodeLife
from pycluster.cluster.charter.charter import ClusterMap, Incarnation
from pycluster.cluster.view import LinkState, NodeId


class Following(Protocol):
    """The part of a host's state that `Deposed` reads: the committed cluster map and the local nodes."""

    cluster_map: ClusterMap
    nodes: NodeHealth


class Deposed:
    """The deposed primaries of one host. While one exists, the host must not renew its lease, or that node
    would resume accepting writes.

    A host that was frozen learns of the failover when it resumes. Its nodes are informed one by one, and a
    hung node only when it runs again. A freshly started bus does not know which map version the previous bus
    delivered, so every node process that predates the bus must first report its version.
    """

    def __init__(self) -> None:
        self._cluster_map: ClusterMap | None = None
        self._heard_from: dict[Incarnation, int] = {}
        """For each deposed incarnation, the first shard entry version in which it is no longer the
        primary.
        """
        self._unheard: set[NodeId] = set()
        """Nodes that have not reported their shard entry version since the bus started."""

    def are_any(self, host: Following) -> bool:
        """Whether this host has a deposed primary. Must be called after every event."""
        before, self._cluster_map = self._cluster_map, host.cluster_map
        if before is None:
            self._unheard = set(host.nodes.lives)
        elif before is not host.cluster_map:
            self._note(before, host)
        if self._heard_from:
            self._heard_from = {
                incarnation: version
                for incarnation, version in self._heard_from.items()
                if not _knows(incarnation, version, host.nodes)
            }
        return bool(self._heard_from) or (bool(self._unheard) and self._may_one_be_behind(host))

    def _may_one_be_behind(self, host: Following) -> bool:
        """Whether a node process that predates the bus may still be acting on an older cluster map."""
        lives = {node_id: host.nodes.lives.get(node_id) for node_id in self._unheard}
        behind = {node_id: _is_behind(life, host.cluster_map) for node_id, life in lives.items()}
        self._unheard = {node_id for node_id, is_behind in behind.items() if is_behind is not False}
        return any(behind.values())

    def _note(self, before: ClusterMap, host: Following) -> None:
        """Record the local incarnations that were primaries in `before` but are not in the current map."""
        leaders = {shard.leader for shard in host.cluster_map.shards}
        for shard in before.shards:
            leader = shard.leader
            if leader is None or leader in leaders or leader.node_id not in host.nodes.lives:
                continue
            present = host.cluster_map.shard_of(leader.node_id)
            if present is not None:
                self._heard_from.setdefault(leader, present.entry_version)


def _knows(incarnation: Incarnation, version: int, nodes: NodeHealth) -> bool:
    """Whether a deposed incarnation is guaranteed to accept no more writes, even with a valid lease."""
    life = nodes.lives.get(incarnation.node_id)
    if life is None or life.incarnation != incarnation:
        # The incarnation has exited: the supervisor reports every live one.
        return True
    if life.data is None:
        return False
    # Earlier releases do not report their entry version (it is 0).
    return bool(life.data.pause) or not life.data.entry_version or life.data.entry_version >= version


def _is_behind(life: NodeLife | None, cluster_map: ClusterMap) -> bool | None:
    """Whether a node may be acting on an outdated shard entry. None if it has no process yet or is
    loading.
    """
    if life is None or life.ended_runs:
        # A newly started process owns nothing until it receives a view.
        return False
    if life.run_id is None:
        return None
    if life.link is not LinkState.CONNECTED:
        return True
    shard = cluster_map.shard_of(life.node_id)
    if life.data is None or shard is None:
        return None
    known = life.data.entry_version
    return bool(known) and known < shard.entry_version and not life.data.pause
