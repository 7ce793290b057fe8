"""The failure detector for hosts: the coordinator derives their health from a quorum of voter reports."""

from collections.abc import Iterable

import attrs

from pycluster.cluster.map.changes import SetHostFenced
from pycluster.cluster.map.cluster_map import ClusterMap, HostId
from pycluster.cluster.messages.peers import VoterReport


@attrs.frozen(kw_only=True)
class HostVerdict:
    """The host health that a quorum of voters agrees on.

    Attributes:
        unreachable: Hosts that a quorum has had no contact with for the node timeout.
        lease_expired: Fenced hosts whose last lease has expired.
        changes: The map changes that fence unreachable hosts and unfence recovered ones.
    """

    unreachable: frozenset[HostId]
    lease_expired: frozenset[HostId]
    changes: tuple[SetHostFenced, ...]


class HostHealth:
    """Holds each voter's latest report and derives a `HostVerdict` from them."""

    def __init__(self) -> None:
        self._reports: dict[HostId, VoterReport] = {}
        self._cached_verdict: tuple[ClusterMap, HostVerdict] | None = None
        """The cached verdict, valid until the cluster map or a voter's report changes."""

    def handle_report(self, voter: HostId, report: VoterReport) -> None:
        """Record a voter's latest report."""
        if self._reports.get(voter) != report:
            self._reports[voter], self._cached_verdict = report, None

    def clear(self) -> None:
        """Discard all reports, because those received before this host became the coordinator may be
        stale.
        """
        self._reports.clear()
        self._cached_verdict = None

    def verdict(self, cluster_map: ClusterMap) -> HostVerdict:
        """Return the quorum's verdict on the hosts in the cluster map."""
        if self._cached_verdict is None or self._cached_verdict[0] is not cluster_map:
            self._cached_verdict = cluster_map, self._compute_verdict(cluster_map)
        return self._cached_verdict[1]

    def _compute_verdict(self, cluster_map: ClusterMap) -> HostVerdict:
        reports = {voter: each for voter, each in self._reports.items() if voter in cluster_map.voters}

        def has_quorum(voters: Iterable[HostId]) -> bool:
            return cluster_map.has_quorum(set(voters))

        unreachable = {
            host.host_id
            for host in cluster_map.hosts
            if has_quorum(voter for voter, each in reports.items() if host.host_id in each.unreachable)
        }
        lease_expired = {
            host.host_id
            for host in cluster_map.hosts
            if host.is_fenced
            and has_quorum(
                voter
                for voter, each in reports.items()
                if host.host_id in each.lease_expired and each.version >= host.fence_changed_version
            )
        }
        # Require a current report: a voter with an older map may omit a host without having had contact with
        # that host.
        reachable = {
            host.host_id
            for host in cluster_map.hosts
            if has_quorum(
                voter
                for voter, each in reports.items()
                if host.host_id not in each.unreachable and each.version >= host.fence_changed_version
            )
        }
        changes = tuple(
            SetHostFenced(host_id=host.host_id, is_fenced=not host.is_fenced)
            for host in cluster_map.hosts
            if host.host_id in (reachable if host.is_fenced else unreachable)
        )
        return HostVerdict(
            unreachable=frozenset(unreachable), lease_expired=frozenset(lease_expired), changes=changes
        )
