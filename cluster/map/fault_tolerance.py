"""Predicts the effect of losing a zone or a host, from the cluster map alone."""

import enum
from collections.abc import Set

import attrs

from pycluster.cluster.map.cluster_map import ClusterMap, HostId, ShardRecord
from pycluster.cluster.view import NodeId


class ShardRisk(enum.Enum):
    """The reason why a shard would stop accepting writes."""

    NO_REPLICA = enum.auto()
    """No node of the shard would remain."""
    NOT_IN_SYNC = enum.auto()
    """Replicas would remain, but too few of them are in the in-sync set for an automatic failover."""
    NO_ACKS = enum.auto()
    """The data would survive, but too few replicas would remain to acknowledge writes."""


@attrs.frozen(kw_only=True)
class LossEffect:
    """The effect of losing some hosts, in addition to those that are fenced already."""

    has_quorum: bool
    shards: tuple[tuple[ShardRecord, ShardRisk], ...]

    @property
    def is_tolerated(self) -> bool:
        """Whether all shards would accept writes again without an operator."""
        return self.has_quorum and not self.shards


def hosts_by_zone(cluster_map: ClusterMap) -> dict[str, set[HostId]]:
    """Return the hosts of each zone, in the order of the zones' names. Hosts without a label are under ""."""
    zones: dict[str, set[HostId]] = {}
    for host in sorted(cluster_map.hosts, key=lambda host: host.zone):
        zones.setdefault(host.zone, set()).add(host.host_id)
    return zones


def effect_of_losing(
    cluster_map: ClusterMap, lost: Set[HostId], ack_replicas: int, failed: Set[NodeId] = frozenset()
) -> LossEffect:
    """Return the effect of losing the hosts in `lost` at once. Only shards with a node on them are
    considered. `ack_replicas` is 0 in eventual mode. The `failed` nodes do not count as survivors.
    """
    remaining = {host.host_id for host in cluster_map.hosts if not host.is_fenced} - lost
    affected = {member.shard_id for member in cluster_map.members if member.host_id in lost}
    risks = (
        (shard, _risk(cluster_map, shard, remaining, shard.ack_replicas(ack_replicas), failed))
        for shard in cluster_map.shards
        if shard.holds_data and shard.shard_id in affected
    )
    return LossEffect(
        has_quorum=cluster_map.has_quorum(remaining),
        shards=tuple((shard, risk) for shard, risk in risks if risk is not None),
    )


def _risk(
    cluster_map: ClusterMap,
    shard: ShardRecord,
    remaining: Set[HostId],
    ack_replicas: int,
    failed: Set[NodeId],
) -> ShardRisk | None:
    members = cluster_map.members_by_shard[shard.shard_id]
    survivors = {member.node_id for member in members if member.host_id in remaining} - failed
    if not survivors:
        return ShardRisk.NO_REPLICA
    if shard.primary_id not in survivors:
        # If k members confirm each write, a failover needs the offsets of all but k - 1 members.
        confirming = 1 if shard.is_replicated else ack_replicas
        needed = max(len(shard.in_sync_set) - confirming + 1, 1) if confirming else 1
        if sum(each.node_id in survivors for each in shard.in_sync_set) < needed:
            return ShardRisk.NOT_IN_SYNC
    return ShardRisk.NO_ACKS if len(survivors) <= ack_replicas else None
