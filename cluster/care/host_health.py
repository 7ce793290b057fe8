"""The failure detector for hosts: the coordinator derives their health from a quorum of voter reports."""

from collections.abc import Iterable

import attrs

from pycluster.cluster.charter.changes import SetHostOut
from pycluster.cluster.charter.charter import ClusterMap, HostId
from pycluster.cluster.messages.peers import VoterReport


@attrs.frozen(kw_only=True)
class Verdict:
    """The host health that a quorum of voters agrees on.

    Attributes:
        silent: Hosts that a quorum has had no contact with for the node timeout.
        over: Fenced hosts whose last lease has expired.
        changes: The map changes that fence unreachable hosts and unfence recovered ones.
    """

    silent: frozenset[HostId]
    over: frozenset[HostId]
    changes: tuple[SetHostOut, ...]


class HostHealth:
    """Holds each voter's latest report and derives a `Verdict` from them."""

    def __init__(self) -> None:
        self._reports: dict[HostId, VoterReport] = {}
        self._judged: tuple[ClusterMap, Verdict] | None = None
        """The cached verdict, valid until the cluster map or a voter's report changes."""

    def handle_report(self, voter: HostId, report: VoterReport) -> None:
        """Record a voter's latest report."""
        if self._reports.get(voter) != report:
            self._reports[voter], self._judged = report, None

    def forget(self) -> None:
        """Discard all reports, because those received before this host became the coordinator may be
        stale.
        """
        self._reports.clear()
        self._judged = None

    def judge(self, cluster_map: ClusterMap) -> Verdict:
        """Return the quorum's verdict on the hosts in the cluster map."""
        if self._judged is None or self._judged[0] is not cluster_map:
            self._judged = cluster_map, self._judge(cluster_map)
        return self._judged[1]

    def _judge(self, cluster_map: ClusterMap) -> Verdict:
        reports = {voter: each for voter, each in self._reports.items() if voter in cluster_map.voters}

        def is_agreed(voters: Iterable[HostId]) -> bool:
            return cluster_map.has_majority(set(voters))

        silent = {
            host.host_id
            for host in cluster_map.hosts
            if is_agreed(voter for voter, each in reports.items() if host.host_id in each.silent)
        }
        over = {
            host.host_id
            for host in cluster_map.hosts
            if host.is_out
            and is_agreed(
                voter
                for voter, each in reports.items()
                if host.host_id in each.over and each.version >= host.changed_version
            )
        }
        # Require a current report: a voter with an older map may omit a host without having had contact with
        # it.
        heard = {
            host.host_id
            for host in cluster_map.hosts
            if is_agreed(
                voter
                for voter, each in reports.items()
                if host.host_id not in each.silent and each.version >= host.changed_version
            )
        }
        changes = tuple(
            SetHostOut(host_id=host.host_id, is_out=not host.is_out)
            for host in cluster_map.hosts
            if host.host_id in (heard if host.is_out else silent)
        )
        return Verdict(silent=frozenset(silent), over=frozenset(over), changes=changes)
