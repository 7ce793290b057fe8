"""The coordinator's table of all incarnations, built from host reports and the hosts' lease state."""

from collections.abc import Iterable

import attrs

from pycluster.cluster.charter.charter import HostId, Incarnation, MemberRecord, ShardRecord
from pycluster.cluster.copies import counts
from pycluster.cluster.messages.peers import HostReport
from pycluster.cluster.messages.runs import IncarnationReport, RunEnd
from pycluster.cluster.rules import Rules
from pycluster.cluster.view import NodeId


@attrs.define
class _HostRuns:
    number: int
    incarnations: dict[NodeId, IncarnationReport]
    ended: frozenset[Incarnation]
    ack_replicas: int | None = None
    files_first: bool | None = None


class IncarnationTable:
    """The latest report from every host, indexed by node."""

    def __init__(self) -> None:
        self._hosts: dict[HostId, _HostRuns] = {}
        self._by_node: dict[NodeId, tuple[HostId, IncarnationReport]] = {}
        self._primary_reports: dict[NodeId, IncarnationReport] = {}
        """Each node's last report as a primary, which lists its up-to-date replicas."""
        self._ends: dict[NodeId, RunEnd] = {}
        """The last final position reported for each node. It is kept here because a restarted bus
        forgets it.
        """
        self.over: frozenset[HostId] = frozenset()
        """Fenced hosts whose last lease has expired, so that their primaries can no longer accept writes."""
        self.silent: frozenset[HostId] = frozenset()
        """Hosts that a quorum of voters has had no contact with for the node timeout."""

    def handle_report(self, host_id: HostId, report: HostReport) -> set[NodeId]:
        """Record a host's report unless it is stale. Return the nodes whose state it changes."""
        known = self._hosts.get(host_id, _HostRuns(-1, {}, frozenset()))
        if report.number <= known.number:
            return set()
        incarnations = {each.incarnation.node_id: each for each in report.incarnations}
        ended = frozenset(report.ended)
        for node_id in known.incarnations.keys() - incarnations.keys():
            self._by_node.pop(node_id, None)
        self._hosts[host_id] = _HostRuns(
            report.number,
            incarnations,
            ended,
            ack_replicas=report.ack_replicas,
            files_first=report.files_first,
        )
        self._ends.update({end.incarnation.node_id: end for end in report.ends})
        self._primary_reports.update(
            {
                node_id: each
                for node_id, each in incarnations.items()
                if each.data and each.data.counting is not None
            }
        )
        self._by_node.update({node_id: (host_id, each) for node_id, each in incarnations.items()})
        nodes = known.incarnations.keys() | incarnations.keys()
        changed = {
            node_id for node_id in nodes if known.incarnations.get(node_id) != incarnations.get(node_id)
        }
        return changed | {incarnation.node_id for incarnation in ended ^ known.ended}

    def newest_report(self, host_id: HostId) -> int:
        """Return the highest sequence number among this host's reports."""
        return self._hosts[host_id].number

    def get(self, node_id: NodeId) -> IncarnationReport | None:
        """Return the report on a node's current incarnation, or None if there is none or its host is
        unreachable.
        """
        host_id, report = self._by_node.get(node_id, ("", None))
        return None if self.is_gone(host_id) else report

    def rules_of(self, host_id: HostId, rules: Rules) -> Rules:
        """Return `rules` with the host's own durability settings substituted, if the host has reported
        them.
        """
        known = self._hosts.get(host_id)
        if known is None or known.ack_replicas is None or known.files_first is None:
            return rules
        return attrs.evolve(rules, ack_replicas=known.ack_replicas, files_first=known.files_first)

    def live(self, incarnation: Incarnation) -> IncarnationReport | None:
        """Return the report on exactly this incarnation, if it is alive and connected to its bus."""
        report = self.get(incarnation.node_id)
        return (
            report
            if report is not None and report.incarnation == incarnation and report.is_connected
            else None
        )

    def up_to_date_replicas(
        self, shard: ShardRecord, members: Iterable[MemberRecord]
    ) -> list[IncarnationReport]:
        """Return the replicas among `members` that are currently up to date."""
        primary = self.get(shard.primary_id)
        reports = (self.get(member.node_id) for member in members if member.node_id != shard.primary_id)
        return [each for each in reports if each is not None and counts(each, shard.leader, primary)]

    def end_of(self, incarnation: Incarnation) -> RunEnd | None:
        """Return an incarnation's final stream position, or None if it is alive or the position is
        unknown.
        """
        end = self._ends.get(incarnation.node_id)
        return end if end is not None and end.incarnation == incarnation else None

    def counted_last(self, replica: Incarnation, primary: Incarnation) -> bool:
        """Whether a replica was up to date in the last report of a primary, whose host may since have been
        lost.
        """
        said = self._primary_reports.get(primary.node_id)
        counting = (
            said.data.counting if said is not None and said.incarnation == primary and said.data else None
        )
        return counting is None or replica.run_id in counting

    def can_write(self, incarnation: Incarnation, host_id: HostId) -> bool:
        """Whether an incarnation may still accept writes: it is not known to have exited, and its host's
        lease is not known to have expired.
        """
        return host_id not in self.over and self.may_live(incarnation, host_id)

    def is_heard(self, host_id: HostId) -> bool:
        """Whether a host has sent a report and is reachable."""
        return host_id in self._hosts and not self.is_gone(host_id)

    def is_gone(self, host_id: HostId) -> bool:
        """Whether a host is unreachable, or is fenced with an expired lease."""
        return host_id in self.silent or host_id in self.over

    def may_live(self, incarnation: Incarnation, host_id: HostId) -> bool:
        """Whether an incarnation may still hold its data in memory, because it is not known to have
        exited.
        """
        known = self._hosts.get(host_id)
        if known is None:
            return True
        present = known.incarnations.get(incarnation.node_id)
        return incarnation not in known.ended and (present is None or present.incarnation == incarnation)
