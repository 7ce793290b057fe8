"""The controller's top level: reconciles every shard and its members with the cluster map."""

from collections.abc import Collection, Iterable, Iterator, Sequence

import attrs

from pycluster.cluster.controller.failover_waits import WaitLog
from pycluster.cluster.controller.incarnation_table import IncarnationTable
from pycluster.cluster.controller.limit_recorder import LimitRecorder
from pycluster.cluster.controller.migration import Migration
from pycluster.cluster.controller.migration_scheduler import MigrationScheduler
from pycluster.cluster.controller.quorum_probe import QuorumProbe
from pycluster.cluster.controller.replica_balancer import ReplicaBalancer
from pycluster.cluster.controller.replica_move import ReplicaMove
from pycluster.cluster.controller.shard_controller import ShardController
from pycluster.cluster.controller.switchover import Switchover
from pycluster.cluster.map.changes import Change, ChangeMemberAddress
from pycluster.cluster.map.cluster_map import ClusterMap, HostId, ShardRecord
from pycluster.cluster.map.host_changes import SetHostZone
from pycluster.cluster.messages.constants import COORDINATOR_CHANGED_ERROR
from pycluster.cluster.messages.incarnations import ExportDirective, NodeDirective
from pycluster.cluster.messages.peers import HostReport
from pycluster.cluster.rules import FailoverRules
from pycluster.cluster.slots import SlotRange
from pycluster.cluster.view import NodeId, ShardId


class Controller:
    """Runs on the coordinator and reconciles each shard whose state has changed or whose timer has
    expired.

    Args:
        rules: The failover rules.
        election_ms: How long the cluster had no coordinator before this host was elected.
    """

    def __init__(self, rules: FailoverRules, *, election_ms: int = 0) -> None:
        self._rules = rules
        self._election_ms = election_ms
        self._shard_controllers: dict[ShardId, ShardController] = {}
        self._dirty_shards: set[ShardId] = set()
        self._wake_ms: dict[ShardId, int] = {}
        """The pending timers of the shards. An idle shard has none, and so costs nothing per event."""
        self._changed_nodes: set[NodeId] = set()
        self._zones_may_differ = False
        self._limits = LimitRecorder()
        self._cluster_map: ClusterMap | None = None
        self._replica_balancer = ReplicaBalancer()
        self._migrations = MigrationScheduler()
        self._quorum = QuorumProbe()
        self.incarnations = IncarnationTable()

    def handle_cluster_map(self, cluster_map: ClusterMap) -> None:
        """Adopt a newly committed cluster map, and mark the shards that it changes for reconciliation."""
        before, self._cluster_map = self._cluster_map, cluster_map
        if before is not None:
            self.incarnations.forget(
                before.hosts_by_id.keys() - cluster_map.hosts_by_id.keys(),
                before.members_by_id.keys() - cluster_map.members_by_id.keys(),
            )
        self._zones_may_differ = self._limits.may_differ = True
        known = {} if before is None or _affects_all_shards(before, cluster_map) else before.shards_by_id
        for shard in cluster_map.shards:
            if known.get(shard.shard_id) != shard:
                self._dirty_shards.add(shard.shard_id)
        for shard in cluster_map.shards:
            self._handle_new_primary(shard, before)
            if shard.shard_id not in self._shard_controllers:
                waits = WaitLog(self._election_ms if before is None else 0)
                self._shard_controllers[shard.shard_id] = ShardController(waits=waits)
            self._shard_controllers[shard.shard_id].handle_cluster_map(cluster_map)
        for shard_id in self._shard_controllers.keys() - cluster_map.shards_by_id.keys():
            self._shard_controllers[shard_id].abort_requests()
            self._wake_ms.pop(shard_id, None)
        self._shard_controllers = {
            shard.shard_id: self._shard_controllers[shard.shard_id] for shard in cluster_map.shards
        }

    def handle_report(self, host_id: HostId, report: HostReport) -> int:
        """Record a host's report on its incarnations. Return the highest sequence number seen from that
        host.
        """
        bus_incarnation = self.incarnations.bus_incarnation(host_id)
        self._zones_may_differ |= report.zone != self.incarnations.reported_zone(host_id)
        self._limits.may_differ |= bus_incarnation is None
        self._limits.may_differ |= report.limits != self.incarnations.reported_limits(host_id)
        changed = self.incarnations.handle_report(host_id, report)
        if self.incarnations.bus_incarnation(host_id) != bus_incarnation:
            self._mark_hosts_dirty({host_id})
        self._changed_nodes |= changed
        self._mark_dirty(changed)
        return self.incarnations.latest_seq(host_id)

    def handle_host_verdict(
        self, *, unreachable: frozenset[HostId], lease_expired: frozenset[HostId]
    ) -> None:
        """Record the quorum's verdict: which hosts are unreachable, and which fenced hosts' leases have
        expired.
        """
        changed = (unreachable ^ self.incarnations.unreachable) | (
            lease_expired ^ self.incarnations.lease_expired
        )
        self.incarnations.unreachable, self.incarnations.lease_expired = unreachable, lease_expired
        self._limits.may_differ |= bool(changed)
        self._mark_hosts_dirty(changed)

    def begin_switchover(
        self, shard_id: ShardId, target: NodeId | None, *, is_forced: bool = False, now_ms: int
    ) -> Switchover:
        """Start a switchover of a shard, or return the one that is already in progress."""
        shard = None if self._cluster_map is None else self._cluster_map.shards_by_id.get(shard_id)
        self._dirty_shards.add(shard_id)
        return self._shard_controllers[shard_id].begin_switchover(
            shard, target, is_forced=is_forced, now_ms=now_ms
        )

    def begin_replica_move(self, node_id: NodeId, shard_id: ShardId | None, *, now_ms: int) -> ReplicaMove:
        """Start moving a replica to another shard or out of the cluster. Only one replica can leave a shard
        at a time.
        """
        assert self._cluster_map is not None, "the coordinator always has a cluster map"
        source_shard_id = self._cluster_map.members_by_id[node_id].shard_id
        self._dirty_shards.add(source_shard_id)
        return self._shard_controllers[source_shard_id].begin_replica_move(node_id, shard_id, now_ms=now_ms)

    def begin_migration(
        self, source: ShardId, target: ShardId, slots: Sequence[SlotRange], *, now_ms: int
    ) -> Migration:
        """Start migrating slots and their keys from `source` to `target`."""
        return self._migrations.begin(source, target, slots, now_ms=now_ms)

    def abort_requests(self) -> None:
        """Fail all pending requests because this host is no longer the coordinator."""
        self._migrations.abort_all(COORDINATOR_CHANGED_ERROR)
        for shard_controller in self._shard_controllers.values():
            shard_controller.abort_requests()

    def operations(self) -> list[Switchover | ReplicaMove | Migration]:
        """Return the switchovers, replica moves and migrations in progress."""
        shards = self._shard_controllers.values()
        in_shards = (each for shard in shards for each in (shard.switchover, shard.move) if each is not None)
        return [*in_shards, *self._migrations.migrations]

    def shard_wait_reasons(self) -> dict[ShardId, str]:
        """Return the shards that cannot accept writes, each with a description of what it is waiting for."""
        return {
            shard_id: shard_controller.waits_for
            for shard_id, shard_controller in self._shard_controllers.items()
            if shard_controller.waits_for
        }

    def reconcile(self, *, now_ms: int) -> tuple[list[Change], list[NodeDirective | ExportDirective]]:
        """Reconcile all dirty or due shards. Return the map changes to propose and the directives to send."""
        if self._cluster_map is None:
            return [], []
        due = {shard_id for shard_id, wake_ms in self._wake_ms.items() if wake_ms <= now_ms}
        is_probe_committed = self._quorum.observe(self._cluster_map.version, now_ms=now_ms)
        if is_probe_committed:
            due |= {shard_id for shard_id, each in self._shard_controllers.items() if each.switchover}
        changes: list[Change] = list(self._update_addresses(self._cluster_map))
        changes += self._update_zones(self._cluster_map)
        changes += self._limits.reconcile(self._cluster_map, self.incarnations, now_ms=now_ms)
        directives: list[NodeDirective | ExportDirective] = []
        for shard_id in sorted(self._dirty_shards | due):
            shard = self._cluster_map.shards_by_id.get(shard_id)
            if shard is None:
                continue
            shard_controller = self._shard_controllers[shard_id]
            shard_changes, shard_directives = shard_controller.reconcile(
                shard, self._cluster_map, self.incarnations, self._rules, self._quorum, now_ms=now_ms
            )
            if shard_controller.wake_ms is None:
                self._wake_ms.pop(shard_id, None)
            else:
                self._wake_ms[shard_id] = shard_controller.wake_ms
            changes += shard_changes
            directives += shard_directives
        has_changes = bool(self._dirty_shards or due or is_probe_committed)
        self._dirty_shards.clear()
        if has_changes or _is_due(self._migrations.next_deadline_ms(), now_ms):
            moves, exports = self._migrations.reconcile(
                self._cluster_map, self.incarnations, self._is_stable, self._quorum, now_ms=now_ms
            )
            changes += moves
            directives += exports
        if self._cluster_map.placement.is_auto:
            # The planner assigns the replicas, and an outage must not move any.
            self._replica_balancer = ReplicaBalancer()
        elif has_changes or _is_due(self._replica_balancer.next_deadline_ms(), now_ms):
            reassignment = self._replica_balancer.decide(
                self._cluster_map,
                self.incarnations,
                min_replicas_kept=self._rules.min_replicas_kept,
                now_ms=now_ms,
            )
            if reassignment is not None:
                self.begin_replica_move(reassignment.node_id, reassignment.shard_id, now_ms=now_ms)
        return [*changes, *self._quorum.take_changes()], directives

    def next_deadline_ms(self) -> int | None:
        """Return when :meth:`reconcile` must next be called, or None if no timer is pending."""
        if self._dirty_shards:
            return 0
        deadlines = [
            *self._wake_ms.values(),
            self._replica_balancer.next_deadline_ms(),
            self._migrations.next_deadline_ms(),
            self._limits.next_deadline_ms(),
        ]
        return min((each for each in deadlines if each is not None), default=None)

    def _update_addresses(self, cluster_map: ClusterMap) -> Iterator[Change]:
        """Yield a change for each member whose reported address differs from the one in the cluster map."""
        for node_id in sorted(self._changed_nodes):
            member, report = cluster_map.members_by_id.get(node_id), self.incarnations.get(node_id)
            if member is None or report is None or not report.port:
                continue
            if (member.host, member.port) != (report.host, report.port):
                yield ChangeMemberAddress(member=attrs.evolve(member, host=report.host, port=report.port))
        self._changed_nodes.clear()

    def _update_zones(self, cluster_map: ClusterMap) -> list[SetHostZone]:
        """Return a change for each host whose reported zone differs from the one in the cluster map."""
        if not self._zones_may_differ:
            return []
        self._zones_may_differ = False
        zones = {host.host_id: self.incarnations.reported_zone(host.host_id) for host in cluster_map.hosts}
        return [
            SetHostZone(host_id=host_id, zone=zone)
            for host_id, zone in zones.items()
            if zone is not None and zone != cluster_map.hosts_by_id[host_id].zone
        ]

    def _handle_new_primary(self, shard: ShardRecord, before: ClusterMap | None) -> None:
        known = None if before is None else before.shards_by_id.get(shard.shard_id)
        shard_controller = self._shard_controllers.get(shard.shard_id)
        if known is not None and shard_controller is not None and known.primary != shard.primary:
            shard_controller.handle_new_primary()

    def _is_stable(self, shard_id: ShardId) -> bool:
        """Whether a shard has a primary and no failover or switchover in progress."""
        shard_controller = self._shard_controllers.get(shard_id)
        return shard_controller is not None and shard_controller.is_stable

    def _mark_hosts_dirty(self, hosts: Collection[HostId]) -> None:
        if hosts and self._cluster_map is not None:
            self._mark_dirty(each.node_id for each in self._cluster_map.members if each.host_id in hosts)

    def _mark_dirty(self, nodes: Iterable[NodeId]) -> None:
        if self._cluster_map is not None:
            for node_id in nodes:
                if (shard := self._cluster_map.shard_of(node_id)) is not None:
                    self._dirty_shards.add(shard.shard_id)


def _affects_all_shards(before: ClusterMap, after: ClusterMap) -> bool:
    """Whether the zones, on which in-sync sets depend, or the lost hosts, which failovers skip, differ."""
    return _zones(before) != _zones(after) or before.lost_hosts != after.lost_hosts


def _zones(cluster_map: ClusterMap) -> dict[HostId, str]:
    return {host.host_id: host.zone for host in cluster_map.hosts if host.zone}


def _is_due(deadline_ms: int | None, now_ms: int) -> bool:
    return deadline_ms is not None and deadline_ms <= now_ms
