"""Maintains a shard's in-sync set while its primary is alive.

In eventual mode, a replica joins the set when it is up to date. It is removed after it has lagged for a
while, but only if the primary was healthy throughout: a hung primary also loses its replication links, and
that is exactly when the replicas are needed. Deletions and locks wait for the members on other hosts, so
these change through `set_handshake`, and leave at once if they stop or their host is lost.

In acknowledged mode, a replica is removed only once enough of the other replicas have every acknowledged
write. The primary reports when that is the case, and until then requires acknowledgements from both the old
and the new set. Only members of the set acknowledge writes, so replicas on the primary's host are excluded
while other hosts have enough replicas. Acknowledged writes then survive the loss of a host.

Likewise, while another zone has a replica, the set has at most `ack_replicas - 1` members in the primary's
zone. Every write is then confirmed in another zone, and the members outside the primary's zone are a quorum
for the failover.

Replicated mode chooses the members as acknowledged mode does for one acknowledgement, but its set may become
empty. Writes wait for the members, so one that has exited or is stopping leaves at once (`set_handshake`).
"""

from collections.abc import Collection, Mapping

import attrs

from pycluster.cluster.controller.incarnation_table import IncarnationTable
from pycluster.cluster.controller.set_handshake import next_handshake_step
from pycluster.cluster.map.changes import ChangeInSyncSet, PromotePrimary
from pycluster.cluster.map.cluster_map import ClusterMap, HostId, Incarnation, MemberRecord, ShardRecord
from pycluster.cluster.messages.incarnations import NodeDirective
from pycluster.cluster.view import NodeId


class InSyncSetTracker:
    """Tracks which replicas of one shard are lagging, and computes changes to its in-sync set."""

    def __init__(self) -> None:
        self._lagging_since_ms: dict[Incarnation, int] = {}

    def decide(
        self,
        shard: ShardRecord,
        incarnations: IncarnationTable,
        cluster_map: ClusterMap,
        *,
        ack_replicas: int,
        lag_timeout_ms: int,
        now_ms: int,
        leaving: NodeId | None = None,
    ) -> ChangeInSyncSet | PromotePrimary | NodeDirective | None:
        """Return the next change or directive needed to bring the in-sync set up to date, if any.

        Args:
            shard: The shard's entry in the latest cluster map. Its primary must be alive.
            incarnations: The reported state of all incarnations.
            cluster_map: The latest cluster map.
            ack_replicas: The number of replicas that confirm a write; 0 in eventual mode.
            lag_timeout_ms: How long a replica may lag or be disconnected before it is removed.
            now_ms: The monotonic time.
            leaving: A node to remove from the set as soon as that is safe.
        """
        primary_report = None if shard.primary is None else incarnations.live_report(shard.primary)
        if primary_report is None or (primary_state := primary_report.data) is None:
            # Only the primary knows the lag of its replicas.
            self._lagging_since_ms.clear()
            return None
        members = cluster_map.members_by_shard[shard.shard_id]
        hosts = {member.node_id: member.host_id for member in members}
        up_to_date = {report.incarnation for report in incarnations.up_to_date_replicas(shard, members)}
        dropped = _departing_remote_replicas(shard, {*up_to_date, *shard.in_sync_set}, hosts, incarnations)
        uses_handshake = shard.is_replicated or not ack_replicas
        if uses_handshake and not incarnations.is_host_down(hosts[shard.primary_id]):
            dropped |= {each for each in shard.in_sync_set if incarnations.is_host_down(hosts[each.node_id])}
        if shard.is_replicated:
            # A member keeps confirming writes while its own bus restarts or reconnects.
            confirming = primary_state.up_to_date_replicas or ()
            up_to_date |= {each for each in shard.in_sync_set if each.run_id in confirming}
        up_to_date = {each for each in up_to_date - dropped if each.node_id != leaving}
        lagging = [incarnation for incarnation in shard.in_sync_set if incarnation not in up_to_date]
        if primary_report.is_unresponsive or hosts[shard.primary_id] in incarnations.silent_hosts:
            self._lagging_since_ms.clear()
        awaits_zones = ack_replicas and not shard.is_replicated
        remote = _running_in_other_zones(cluster_map, shard.primary_id, incarnations) if awaits_zones else []
        awaited = (
            [] if up_to_date.intersection(remote) else [each for each in remote if each.node_id != leaving]
        )
        self._lagging_since_ms = {
            incarnation: self._lagging_since_ms.get(incarnation, now_ms)
            for incarnation in (*lagging, *awaited)
        }
        replaced = {incarnation.node_id for incarnation in up_to_date}
        retained = {
            incarnation
            for incarnation in lagging
            if incarnation.node_id not in (*replaced, leaving)
            and now_ms - self._lagging_since_ms[incarnation] < lag_timeout_ms
        }
        if ack_replicas and len(up_to_date) >= ack_replicas:
            # An exited incarnation cannot acknowledge writes, and enough other replicas remain.
            retained = {
                incarnation
                for incarnation in retained
                if incarnations.may_be_alive(incarnation, hosts[incarnation.node_id])
                # A member in a lost zone would keep the replicas in the primary's zone out of the set.
                and not (cluster_map.has_zones and incarnations.is_host_down(hosts[incarnation.node_id]))
            }
        if uses_handshake:
            retained -= dropped
        eligible = up_to_date | retained
        # After a change of primary, a replica in the same zone may reconnect first. Wait for the other zones
        # as for a lagging member, unless the set already does without them.
        is_waiting = any(now_ms - self._lagging_since_ms[each] < lag_timeout_ms for each in awaited)
        if ack_replicas and (
            _in_other_zones(cluster_map, shard.primary_id, eligible)
            or (is_waiting and confirms_in_another_zone(cluster_map, shard, ack_replicas))
        ):
            preferred = sorted(
                eligible, key=lambda each: (each not in up_to_date, each not in shard.in_sync_set, each)
            )
            eligible = _limit_primary_zone(cluster_map, shard.primary_id, preferred, ack_replicas)
        desired = tuple(sorted(_prefer_remote_replicas(eligible, hosts, shard, ack_replicas)))
        if uses_handshake:
            return next_handshake_step(shard, desired, cluster_map, primary_state)
        if desired == shard.in_sync_set:
            return None
        change = ChangeInSyncSet(
            shard_id=shard.shard_id, entry_version=shard.entry_version, in_sync_set=desired
        )
        if leaving is not None and not shard.holds_data:
            # The shard has no acknowledged write to protect, so the set may shrink below `ack_replicas`.
            staying = tuple(
                incarnation for incarnation in shard.in_sync_set if incarnation.node_id != leaving
            )
            return None if staying == shard.in_sync_set else attrs.evolve(change, in_sync_set=staying)
        # A set too small to acknowledge writes may belong to a new primary that holds the only copy of
        # earlier acknowledged writes. A replica must receive those writes before it joins.
        is_enough = len(shard.in_sync_set) >= ack_replicas
        if is_enough and set(desired) >= set(shard.in_sync_set):
            return change
        if len(desired) < ack_replicas or shard.primary is None:
            return None
        proposed_ids = tuple(incarnation.run_id for incarnation in desired)
        if primary_state.caught_up_set == proposed_ids and primary_state.entry_version == shard.entry_version:
            return change
        return NodeDirective(incarnation=shard.primary, proposed_in_sync_set=proposed_ids)

    def next_deadline_ms(self, lag_timeout_ms: int) -> int | None:
        """Return when the first lagging replica becomes due for removal."""
        first_ms = min(self._lagging_since_ms.values(), default=None)
        return None if first_ms is None else first_ms + lag_timeout_ms


def with_zone_limit(
    change: PromotePrimary, cluster_map: ClusterMap, incarnations: IncarnationTable, ack_replicas: int
) -> PromotePrimary:
    """Return a promotion whose initial in-sync set cannot confirm a write within the new primary's zone,
    provided that a replica is running in another zone.
    """
    primary_id = change.incarnation.node_id
    if not ack_replicas or not _running_in_other_zones(cluster_map, primary_id, incarnations):
        return change
    limited = _limit_primary_zone(cluster_map, primary_id, change.in_sync_set, ack_replicas)
    return attrs.evolve(change, in_sync_set=tuple(sorted(limited)))


def confirms_in_another_zone(cluster_map: ClusterMap, shard: ShardRecord, ack_replicas: int) -> bool:
    """Whether the in-sync replicas in the primary's zone are too few to acknowledge a write."""
    remote = _in_other_zones(cluster_map, shard.primary_id, shard.in_sync_set)
    return len(shard.in_sync_set) - len(remote) < ack_replicas


def is_colocated_standby(cluster_map: ClusterMap, member: MemberRecord) -> bool:
    """Whether a member may be up to date yet excluded from the in-sync set, because it shares the primary's
    host and replicas on other hosts acknowledge the writes.
    """
    shard = cluster_map.shards_by_id[member.shard_id]
    hosts = {cluster_map.members_by_id[incarnation.node_id].host_id for incarnation in shard.in_sync_set}
    primary_host = cluster_map.members_by_id[shard.primary_id].host_id
    return bool(hosts) and member.host_id == primary_host not in hosts


def _departing_remote_replicas(
    shard: ShardRecord,
    replicas: Collection[Incarnation],
    hosts: Mapping[NodeId, HostId],
    incarnations: IncarnationTable,
) -> set[Incarnation]:
    """Return the `replicas` outside the primary's host that have exited or are stopping."""
    return {
        each
        for each in replicas
        if (host_id := hosts[each.node_id]) != hosts[shard.primary_id]
        and incarnations.is_departing(each, host_id)
    }


def _in_other_zones(
    cluster_map: ClusterMap, primary_id: NodeId, replicas: Collection[Incarnation]
) -> list[Incarnation]:
    zone = cluster_map.zone_of(primary_id)
    return [each for each in replicas if cluster_map.zone_of(each.node_id) != zone]


def _running_in_other_zones(
    cluster_map: ClusterMap, primary_id: NodeId, incarnations: IncarnationTable
) -> list[Incarnation]:
    """Return the replicas outside a primary's zone that are up to date or can be soon: they respond, and are
    neither loading files nor in a full sync.
    """
    members = cluster_map.members_by_shard[cluster_map.members_by_id[primary_id].shard_id]
    running = [
        report.incarnation
        for report in (incarnations.get(member.node_id) for member in members)
        if report is not None
        and report.is_connected
        and not report.is_unresponsive
        and report.data is not None
        and not report.data.is_syncing
    ]
    return _in_other_zones(cluster_map, primary_id, running)


def _limit_primary_zone(
    cluster_map: ClusterMap, primary_id: NodeId, replicas: Collection[Incarnation], ack_replicas: int
) -> set[Incarnation]:
    """Return the `replicas` in other zones, and the first `ack_replicas - 1` in the primary's zone. Replicas
    on the primary's host come last.
    """
    remote, members = _in_other_zones(cluster_map, primary_id, replicas), cluster_map.members_by_id
    local = sorted(
        (each for each in replicas if each not in remote),
        key=lambda each: members[each.node_id].host_id == members[primary_id].host_id,
    )
    return {*remote, *local[: ack_replicas - 1]}


def _prefer_remote_replicas(
    incarnations: set[Incarnation], hosts: Mapping[NodeId, HostId], shard: ShardRecord, ack_replicas: int
) -> set[Incarnation]:
    """Return the incarnations that should acknowledge writes: those outside the primary's host, if there are
    enough of them.
    """
    others = {
        incarnation for incarnation in incarnations if hosts[incarnation.node_id] != hosts[shard.primary_id]
    }
    return others if ack_replicas and len(others) >= ack_replicas else incarnations
