"""The coordinator's table of all incarnations, built from host reports and the hosts' lease state."""

from collections.abc import Iterable, Mapping

import attrs

from pycluster.cluster.map.cluster_map import HostId, Incarnation, MemberRecord, RunId, ShardRecord
from pycluster.cluster.messages.constants import SEQ_NUMBERS_PER_INCARNATION
from pycluster.cluster.messages.incarnations import FinalPosition, IncarnationReport
from pycluster.cluster.messages.local import NodeMemory
from pycluster.cluster.messages.peers import HostReport
from pycluster.cluster.rules import FailoverRules
from pycluster.cluster.view import NodeId


@attrs.define
class _HostEntry:
    seq: int
    incarnations: dict[NodeId, IncarnationReport]
    exited: frozenset[Incarnation]
    ack_replicas: int | None = None
    fsync_always: bool | None = None
    zone: str | None = None
    memory: Mapping[NodeId, NodeMemory] = attrs.field(factory=dict)
    limits: Mapping[NodeId, int] | None = None


class IncarnationTable:
    """The latest report from every host, indexed by node."""

    def __init__(self) -> None:
        self._hosts: dict[HostId, _HostEntry] = {}
        self._by_node: dict[NodeId, tuple[HostId, IncarnationReport]] = {}
        self._last_up_to_date: dict[NodeId, tuple[Incarnation, tuple[RunId, ...]]] = {}
        """The replicas that each node last reported as up to date, with the incarnation that reported."""
        self._final_positions: dict[NodeId, FinalPosition] = {}
        """The last final position reported for each node. It is kept here because a restarted bus
        forgets it.
        """
        self.lease_expired: frozenset[HostId] = frozenset()
        """Fenced hosts whose last lease has expired, so that their primaries can no longer accept writes."""
        self.unreachable: frozenset[HostId] = frozenset()
        """Hosts that a quorum of voters has had no contact with for the node timeout."""
        self.silent_hosts: frozenset[HostId] = frozenset()
        """Hosts that have not responded to the coordinator for a second, so their reports may be stale."""

    def handle_report(self, host_id: HostId, report: HostReport) -> set[NodeId]:
        """Record a host's report unless it is stale. Return the nodes whose state has changed."""
        known = self._hosts.get(host_id, _HostEntry(-1, {}, frozenset()))
        if report.seq <= known.seq:
            return set()
        incarnations = {each.incarnation.node_id: each for each in report.incarnations}
        exited = frozenset(report.exited)
        for node_id in known.incarnations.keys() - incarnations.keys():
            self._by_node.pop(node_id, None)
        self._hosts[host_id] = _HostEntry(
            report.seq,
            incarnations,
            exited,
            ack_replicas=report.ack_replicas,
            fsync_always=report.fsync_always,
            zone=report.zone,
            memory=report.memory or {},
            limits=report.limits,
        )
        self._final_positions.update({end.incarnation.node_id: end for end in report.final_positions})
        self.record_up_to_date_replicas(
            {
                each.incarnation: each.data.up_to_date_replicas or ()
                for each in report.incarnations
                if each.data is not None
            }
        )
        self._by_node.update({node_id: (host_id, each) for node_id, each in incarnations.items()})
        nodes = known.incarnations.keys() | incarnations.keys()
        changed = {
            node_id for node_id in nodes if known.incarnations.get(node_id) != incarnations.get(node_id)
        }
        return changed | {incarnation.node_id for incarnation in exited ^ known.exited}

    def record_up_to_date_replicas(self, replicas: Mapping[Incarnation, tuple[RunId, ...]]) -> None:
        """Record the replicas that each of these incarnations regards as up to date."""
        for primary, run_ids in replicas.items():
            self._last_up_to_date[primary.node_id] = primary, run_ids

    def forget(self, host_ids: Iterable[HostId], node_ids: Iterable[NodeId]) -> None:
        """Drop the reports of hosts and nodes that have left the cluster."""
        for host_id in host_ids:
            self._hosts.pop(host_id, None)
            self._by_node = {key: each for key, each in self._by_node.items() if each[0] != host_id}
        for node_id in node_ids:
            self._last_up_to_date.pop(node_id, None)
            self._final_positions.pop(node_id, None)

    def bus_incarnation(self, host_id: HostId) -> int | None:
        """Return a number that changes when a host's bus restarts, or None if the host has not reported."""
        known = self._hosts.get(host_id)
        return None if known is None else known.seq // SEQ_NUMBERS_PER_INCARNATION

    def latest_seq(self, host_id: HostId) -> int:
        """Return the highest sequence number among this host's reports."""
        return self._hosts[host_id].seq

    def get(self, node_id: NodeId) -> IncarnationReport | None:
        """Return the report on a node's current incarnation, or None if there is none or its host is
        unreachable.
        """
        host_id, report = self._by_node.get(node_id, ("", None))
        return None if self.is_host_down(host_id) else report

    def failover_rules_for_host(self, host_id: HostId, rules: FailoverRules) -> FailoverRules:
        """Return `rules` with the host's own durability settings substituted, if the host has reported
        them.
        """
        known = self._hosts.get(host_id)
        if known is None or known.ack_replicas is None or known.fsync_always is None:
            return rules
        return attrs.evolve(rules, ack_replicas=known.ack_replicas, fsync_always=known.fsync_always)

    def reported_zone(self, host_id: HostId) -> str | None:
        """Return the zone that a host has reported. None if it has not reported."""
        known = self._hosts.get(host_id)
        return None if known is None else known.zone

    def memory_of(self, node_id: NodeId) -> NodeMemory | None:
        """Return the memory of a running node. It is only reported while placement is automatic."""
        host_id, report = self._by_node.get(node_id, ("", None))
        return None if report is None else self._hosts[host_id].memory.get(node_id)

    def reported_limits(self, host_id: HostId) -> Mapping[NodeId, int] | None:
        """Return the `limits` of a host's last report, or None if there is no report."""
        known = self._hosts.get(host_id)
        return None if known is None else known.limits

    def limit_of(self, node_id: NodeId) -> int | None:
        """Return the `maxmemory` of a running node on a reachable host, or None if it is unknown."""
        host_id, _report = self._by_node.get(node_id, ("", None))
        return None if self.is_host_down(host_id) else (self.reported_limits(host_id) or {}).get(node_id)

    def live_report(self, incarnation: Incarnation) -> IncarnationReport | None:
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
        return [each for each in reports if each is not None and is_up_to_date(each, shard.primary, primary)]

    def final_position_of(self, incarnation: Incarnation) -> FinalPosition | None:
        """Return an incarnation's final stream position, or None if it is alive or the position is
        unknown.
        """
        end = self._final_positions.get(incarnation.node_id)
        return end if end is not None and end.incarnation == incarnation else None

    def was_up_to_date_at_last_report(self, replica: Incarnation, primary: Incarnation) -> bool:
        """Whether the last report of a primary lists a replica as up to date. False if there is none."""
        reporter, run_ids = self._last_up_to_date.get(primary.node_id, (None, ()))
        return reporter == primary and replica.run_id in run_ids

    def may_accept_writes(self, incarnation: Incarnation, host_id: HostId) -> bool:
        """Whether an incarnation may still accept writes: it is not known to have exited, and its host's
        lease is not known to have expired.
        """
        return host_id not in self.lease_expired and self.may_be_alive(incarnation, host_id)

    def is_reporting(self, host_id: HostId) -> bool:
        """Whether a host has sent a report and is reachable."""
        return host_id in self._hosts and not self.is_host_down(host_id)

    def awaits_first_report(self, host_id: HostId) -> bool:
        """Whether a host that is not known to be down has yet to report, as is usual after an election."""
        return host_id not in self._hosts and not self.is_host_down(host_id)

    def is_host_down(self, host_id: HostId) -> bool:
        """Whether a host is unreachable, or is fenced with an expired lease."""
        return host_id in self.unreachable or host_id in self.lease_expired

    def may_be_alive(self, incarnation: Incarnation, host_id: HostId) -> bool:
        """Whether an incarnation may still hold its data in memory, because it is not known to have
        exited.
        """
        known = self._hosts.get(host_id)
        if known is None:
            return True
        current = known.incarnations.get(incarnation.node_id)
        return incarnation not in known.exited and (current is None or current.incarnation == incarnation)

    def is_departing(self, incarnation: Incarnation, host_id: HostId) -> bool:
        """Whether an incarnation has exited, or is a replica that is shutting down."""
        report = self.live_report(incarnation)
        is_stopping = report is not None and report.data is not None and report.data.is_stopping
        return is_stopping or not self.may_be_alive(incarnation, host_id)


def is_up_to_date(
    replica: IncarnationReport | None,
    primary: Incarnation | None,
    primary_report: IncarnationReport | None,
) -> bool:
    """Whether a replica is up to date: it replicates from the current primary, and that primary confirms that
    the replica keeps up.

    Args:
        replica: The report on the replica's current incarnation, or None if there is none.
        primary: The shard's primary incarnation. If None, no replica is up to date.
        primary_report: The report on the primary. Without its replication state, the lag is unknown and no
            replica is up to date.
    """
    if replica is None or not replica.is_connected or replica.data is None:
        return False
    if primary_report is None or primary_report.incarnation != primary or primary_report.data is None:
        return False
    if replica.data.upstream_run_id != primary_report.incarnation.run_id:
        return False
    return replica.incarnation.run_id in (primary_report.data.up_to_date_replicas or ())
