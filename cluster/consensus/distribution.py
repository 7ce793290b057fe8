"""Distributes committed cluster maps to the other hosts (the Paxos learners), as deltas where possible."""

import attrs

from pycluster.cluster.consensus.outbox import Outbox
from pycluster.cluster.map.cluster_map import ClusterMap, HostId, HostRecord
from pycluster.cluster.map.delta import MapDelta, apply_delta, compute_delta
from pycluster.cluster.messages.peers import CommittedDelta, CommittedMap, MapRequest

RETAINED_VERSIONS_MAX = 64
"""The number of recent versions kept as delta bases, which covers several seconds of automatic placement. A
host that is further behind gets the complete map from every voter, which slows it down further.
"""
CATCH_UP_INTERVAL_MS = 900
"""The time that a lagging host gets to apply the maps that were already sent to it, before the next one."""


@attrs.define
class _Learner:
    """The map version that another host last reported, when it did so, and when it may get a catch-up."""

    version: int
    reported_ms: int
    next_catch_up_ms: int


class MapDistributor:
    """Keeps the current cluster map and a few earlier versions, from which it computes deltas for other
    hosts.

    Args:
        host_id: This host.
        cluster_map: The initial cluster map.
    """

    def __init__(self, host_id: HostId, cluster_map: ClusterMap, outbox: Outbox) -> None:
        self._host_id = host_id
        self._outbox = outbox
        self._retained: dict[int, ClusterMap] = {}
        self._deltas: dict[int, CommittedDelta] = {}
        self._learners: dict[HostId, _Learner] = {}
        self.record(cluster_map)

    def record(self, cluster_map: ClusterMap) -> None:
        """Record a newer committed map as the current one."""
        self._retained[cluster_map.version] = cluster_map
        if len(self._retained) > RETAINED_VERSIONS_MAX:
            del self._retained[next(iter(self._retained))]
        for host_id in self._learners.keys() - cluster_map.hosts_by_id.keys():
            del self._learners[host_id]
        # Messages are cached per version, so that a message sent to many hosts is encoded only once.
        self._deltas.clear()
        self._has_reported_gap = False
        self._full_message = CommittedMap(cluster_map=cluster_map)

    def broadcast(self) -> None:
        """Send all hosts the delta from the previous version to the current one.

        A host that has missed earlier versions replies with `MapRequest`, or reveals the gap in its next
        lease request.
        """
        if len(self._retained) > 1:
            before = list(self._retained)[-2]
            for host in self._full_message.cluster_map.hosts:
                self.send_catch_up(host.host_id, before)

    def handle_host_version(self, host_id: HostId, version: int, *, now_ms: int) -> None:
        """Record the version that another host has applied, and send it the current map if it is stuck.

        A host that is behind but advancing has the broadcasts in its backlog. More maps would slow it down.
        """
        learner = self._learners.get(host_id)
        if learner is None:
            self._learners[host_id] = learner = _Learner(version, now_ms, now_ms)
        is_advancing = version > learner.version and now_ms - learner.reported_ms < CATCH_UP_INTERVAL_MS
        learner.version, learner.reported_ms = version, now_ms
        if version >= self._full_message.cluster_map.version:
            learner.next_catch_up_ms = now_ms
        elif not is_advancing and now_ms >= learner.next_catch_up_ms:
            learner.next_catch_up_ms = now_ms + CATCH_UP_INTERVAL_MS
            self.send_catch_up(host_id, version)

    def outdated_hosts(self) -> tuple[HostRecord, ...]:
        """Return the unfenced hosts that have not yet confirmed the current version."""
        current = self._full_message.cluster_map
        return tuple(
            host
            for host in current.hosts
            if host.host_id != self._host_id
            and not host.is_fenced
            and ((learner := self._learners.get(host.host_id)) is None or learner.version < current.version)
        )

    def send_catch_up(self, host_id: HostId, version: int) -> None:
        """Send the current map to a host that has the older `version`. Version 0 forces the complete map."""
        current = self._full_message.cluster_map
        if version >= current.version or host_id == self._host_id:
            return
        if version in self._retained and version not in self._deltas:
            delta = compute_delta(self._retained[version], current)
            self._deltas[version] = CommittedDelta(delta=delta)
        self._outbox.send(host_id, self._deltas.get(version, self._full_message))

    def handle_delta(self, sender: HostId, delta: MapDelta) -> ClusterMap | None:
        """Apply a delta from another host, and return the new map.

        Return None if the delta is stale or cannot be applied. In the second case, the missing data is
        requested from the sender.
        """
        current = self._full_message.cluster_map
        if delta.version <= current.version:
            return None
        cluster_map = apply_delta(current, delta)
        # One request covers all deltas after a gap. If it is lost, the lease requests reveal the gap.
        is_after_gap = delta.base_version > current.version
        if cluster_map is None and not (is_after_gap and self._has_reported_gap):
            self._has_reported_gap |= is_after_gap
            # If the delta failed although its base version matches, only the complete map can help (version
            # 0).
            version = 0 if delta.base_version == current.version else current.version
            self._outbox.send(sender, MapRequest(version=version))
        return cluster_map
