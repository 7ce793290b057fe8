"""Distributes committed cluster maps to the other hosts (the Paxos learners), as deltas where possible."""

from pycluster.cluster.charter.amendment import Amendment, amended, amendment_of
from pycluster.cluster.charter.charter import ClusterMap, HostId, HostRecord
from pycluster.cluster.messages.peers import CharterAmended, CharterMissing, CharterNews
from pycluster.cluster.votes.outbox import Outbox

KEPT_MAX = 8
"""The number of recent versions kept as delta bases. A host that is further behind gets the complete map."""


class Versions:
    """Keeps the current cluster map and a few earlier versions, from which it computes deltas for other
    hosts.

    Args:
        host_id: This host.
        cluster_map: The initial cluster map.
    """

    def __init__(self, host_id: HostId, cluster_map: ClusterMap, outbox: Outbox) -> None:
        self._host_id = host_id
        self._outbox = outbox
        self._kept: dict[int, ClusterMap] = {}
        self._amended: dict[int, CharterAmended] = {}
        self._followed: dict[HostId, int] = {}
        """The map version that each other host last reported having applied."""
        self.enter(cluster_map)

    def enter(self, cluster_map: ClusterMap) -> None:
        """Record a newer committed map as the current one."""
        self._kept[cluster_map.version] = cluster_map
        if len(self._kept) > KEPT_MAX:
            del self._kept[next(iter(self._kept))]
        # Messages are cached per version, so that one sent to many hosts is encoded only once.
        self._amended.clear()
        self._whole = CharterNews(cluster_map=cluster_map)

    def announce(self) -> None:
        """Send all hosts the delta from the previous version to the current one.

        A host that has missed earlier versions replies with `CharterMissing`, or reveals the gap in its next
        lease request.
        """
        if len(self._kept) > 1:
            before = list(self._kept)[-2]
            for host in self._whole.cluster_map.hosts:
                self.update(host.host_id, before)

    def handle_follower(self, host_id: HostId, version: int) -> None:
        """Record the version that another host has applied, and send it the current map if it is behind."""
        self._followed[host_id] = version
        self.update(host_id, version)

    def uninformed(self) -> tuple[HostRecord, ...]:
        """Return the unfenced hosts that have not yet confirmed the current version."""
        newest = self._whole.cluster_map
        return tuple(
            host
            for host in newest.hosts
            if host.host_id != self._host_id
            and not host.is_out
            and self._followed.get(host.host_id, 0) < newest.version
        )

    def update(self, host_id: HostId, version: int) -> None:
        """Send the current map to a host that has the older `version`. Version 0 forces the complete map."""
        newest = self._whole.cluster_map
        if version >= newest.version or host_id == self._host_id:
            return
        if version in self._kept and version not in self._amended:
            amendment = amendment_of(self._kept[version], newest)
            self._amended[version] = CharterAmended(amendment=amendment)
        self._outbox.send(host_id, self._amended.get(version, self._whole), otherwise=self._whole)

    def amended(self, sender: HostId, amendment: Amendment) -> ClusterMap | None:
        """Apply a delta from another host, and return the new map.

        Return None if the delta is stale or cannot be applied. In the second case, the missing data is
        requested from the sender.
        """
        newest = self._whole.cluster_map
        if amendment.version <= newest.version:
            return None
        cluster_map = amended(newest, amendment)
        if cluster_map is None:
            # If the delta failed although its base version matches, only the complete map can help (version
            # 0).
            version = 0 if amendment.since == newest.version else newest.version
            self._outbox.send(sender, CharterMissing(version=version))
        return cluster_map
