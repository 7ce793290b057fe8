"""Cluster map changes of automatic placement: its mode, the draining hosts, the goals and the spares."""

import hashlib

import attrs
import cbor2

from pycluster.cluster.map.changes import ChangeRejectedError
from pycluster.cluster.map.cluster_map import DIGEST_BYTES, ClusterMap, HostId, ShardRecord
from pycluster.cluster.map.placement import MANUAL_PLACEMENT, Goals
from pycluster.cluster.view import NodeId, ShardId

MANUAL_PLACEMENT_ERROR = "the cluster's placement is manual"


@attrs.frozen(kw_only=True)
class SetPlacement:
    """Turn automatic placement on or off. Turning it on starts a plan, even if it was already on."""

    is_auto: bool
    replicas: int = 0

    def apply(self, draft: ClusterMap) -> ClusterMap:
        if not self.is_auto:
            return attrs.evolve(draft, placement=MANUAL_PLACEMENT)
        placement = attrs.evolve(draft.placement, is_auto=True, replicas=self.replicas, planned_for=b"")
        return attrs.evolve(draft, placement=placement)


@attrs.frozen(kw_only=True)
class SetDraining:
    """Start or cancel the drain of hosts. With `is_lost`, their data is gone for good."""

    host_ids: tuple[HostId, ...]
    is_draining: bool = True
    is_lost: bool = False

    def apply(self, draft: ClusterMap) -> ClusterMap:
        if not draft.placement.is_auto:
            raise ChangeRejectedError(MANUAL_PLACEMENT_ERROR)
        if unknown := {*self.host_ids} - draft.hosts_by_id.keys():
            raise ChangeRejectedError(f"host {min(unknown):.8} is not part of the cluster")
        before = draft.draining_hosts
        draining = before.union(self.host_ids) if self.is_draining else before.difference(self.host_ids)
        if all(member.host_id in draining for member in draft.members):
            raise ChangeRejectedError("no other host has nodes")
        lost = draining & {*draft.placement.lost, *(self.host_ids if self.is_lost else ())}
        placement = attrs.evolve(draft.placement, draining=tuple(sorted(draining)), lost=tuple(sorted(lost)))
        return attrs.evolve(draft, placement=placement)


@attrs.frozen(kw_only=True)
class SetGoals:
    """Record the goals of a plan, or with None its completion. `planned_for` is the map's fingerprint."""

    planned_for: bytes
    goals: Goals | None

    def apply(self, draft: ClusterMap) -> ClusterMap:
        if not draft.placement.is_auto or fingerprint(draft) != self.planned_for:
            raise ChangeRejectedError("the hosts, nodes or placement were changed concurrently")
        placement = attrs.evolve(draft.placement, planned_for=self.planned_for, goals=self.goals)
        return attrs.evolve(draft, placement=placement)


@attrs.frozen(kw_only=True)
class DisbandShard:
    """Make each replica of a shard without data the primary of a new shard without slots."""

    shard_id: ShardId

    def apply(self, draft: ClusterMap) -> ClusterMap:
        shard = draft.shards_by_id.get(self.shard_id)
        if shard is None or shard.holds_data:
            raise ChangeRejectedError(f"shard {self.shard_id} does not exist, or holds data")
        new_ids = {
            member.node_id: spare_shard_id(member.node_id, draft.version)
            for member in draft.members_by_shard[self.shard_id]
            if member.node_id != shard.primary_id
        }
        spares = (
            ShardRecord(
                shard_id=shard_id,
                slots=(),
                config_epoch=draft.version,
                entry_version=draft.version,
                primary_id=node_id,
                is_new=True,
            )
            for node_id, shard_id in new_ids.items()
        )
        alone = attrs.evolve(shard, entry_version=draft.version, in_sync_set=())
        members = (
            attrs.evolve(each, shard_id=new_ids[each.node_id]) if each.node_id in new_ids else each
            for each in draft.members
        )
        shards = (*(alone if each is shard else each for each in draft.shards), *spares)
        return attrs.evolve(draft, members=tuple(members), shards=shards)


def fingerprint(cluster_map: ClusterMap) -> bytes:
    """Return a digest of the inputs whose change starts a plan."""
    nodes = [
        (member.node_id, cluster_map.zone_of(member.node_id))
        for member in cluster_map.members
        if member.host_id not in cluster_map.draining_hosts
    ]
    inputs = cbor2.dumps((cluster_map.placement.replicas, nodes))
    return hashlib.blake2b(inputs, digest_size=DIGEST_BYTES).digest()


def current_goals(cluster_map: ClusterMap) -> Goals | None:
    """Return the goals of the plan in progress, or None if there is none or it is outdated."""
    placement = cluster_map.placement
    return placement.goals if placement.goals and placement.planned_for == fingerprint(cluster_map) else None


def is_placement_pending(cluster_map: ClusterMap) -> bool:
    """Whether automatic placement has a plan to make or to finish."""
    placement = cluster_map.placement
    return placement.is_auto and (
        placement.goals is not None or placement.planned_for != fingerprint(cluster_map)
    )


def spare_shard_id(node_id: NodeId, version: int) -> ShardId:
    """Return an unused id for the shard of a node that becomes a spare at this map version."""
    return hashlib.blake2b(f"{node_id} {version}".encode(), digest_size=len(node_id) // 2).hexdigest()
