"""Removes the nodes of permanently lost hosts from their shards, and finds new owners for lost slots."""

from collections.abc import Collection, Sequence

import attrs

from pycluster.cluster.map.changes import ChangeRejectedError
from pycluster.cluster.map.cluster_map import ClusterMap, HostId, MemberRecord, ShardRecord
from pycluster.cluster.map.slot_changes import AssignSlots
from pycluster.cluster.slots import SlotRange, compress_to_ranges
from pycluster.cluster.view import NodeId, ShardId


@attrs.frozen(kw_only=True)
class AbandonNodes:
    """Apply `without_nodes` to the nodes that lost hosts have in these shards.

    An operator must have accepted the loss of their data, and the hosts' leases must have expired.
    """

    host_ids: tuple[HostId, ...]
    shard_ids: tuple[ShardId, ...]

    def apply(self, draft: ClusterMap) -> ClusterMap:
        for host in draft.hosts:
            if host.host_id in self.host_ids and not host.is_fenced:
                raise ChangeRejectedError(
                    f"host {host.host_id:.8} is not lost: it was reachable a moment ago"
                )
        node_ids = {
            member.node_id
            for member in draft.members
            if member.host_id in self.host_ids and member.shard_id in self.shard_ids
        }
        if all(member.host_id in self.host_ids for member in draft.members):
            raise ChangeRejectedError("no other host has nodes")
        return without_nodes(draft, node_ids) if node_ids else draft


def surviving_members(
    cluster_map: ClusterMap, shard: ShardRecord, lost: Collection[HostId]
) -> list[MemberRecord]:
    """Return the nodes of a shard that are not on `lost` hosts."""
    return [each for each in cluster_map.members_by_shard[shard.shard_id] if each.host_id not in lost]


def lost_shards(cluster_map: ClusterMap, lost: Collection[HostId]) -> list[ShardRecord]:
    """Return the shards whose nodes are all on `lost` hosts."""
    return [shard for shard in cluster_map.shards if not surviving_members(cluster_map, shard, lost)]


def without_nodes(draft: ClusterMap, node_ids: Collection[NodeId]) -> ClusterMap:
    """Return the next map version `draft` without these nodes, whatever data they hold.

    A shard that has no other node is dropped, and its slots become unassigned. All imports are aborted, and
    automatic placement makes a new plan.
    """
    members = tuple(member for member in draft.members if member.node_id not in node_ids)
    staying = {member.shard_id for member in members}
    dropped = {member.node_id for member in draft.members if member.shard_id not in staying}
    shards = []
    for shard in draft.shards:
        if shard.shard_id not in staying:
            continue
        # Closing a slot deletes the importer's keys, so migrations between surviving shards stay open.
        open_slots = tuple(each for each in shard.open_slots if each.peer_id not in dropped)
        if shard.imports or open_slots != shard.open_slots:
            shard = attrs.evolve(shard, entry_version=draft.version, imports=(), open_slots=open_slots)
        before = [member.node_id for member in draft.members_by_shard[shard.shard_id]]
        after = [node_id for node_id in before if node_id not in node_ids]
        shards.append(shard if after == before else _restricted_to(shard, after, draft.version))
    placement = attrs.evolve(draft.placement, planned_for=b"", goals=None)
    return attrs.evolve(draft, members=members, shards=tuple(shards), placement=placement)


def _restricted_to(shard: ShardRecord, node_ids: Sequence[NodeId], version: int) -> ShardRecord:
    in_sync = tuple(each for each in shard.in_sync_set if each.node_id in node_ids)
    if shard.primary_id in node_ids:
        return attrs.evolve(shard, entry_version=version, in_sync_set=in_sync)
    # This primary is provisional. With no incarnation named, a failover compares all nodes and promotes the
    # one with the most data.
    return attrs.evolve(
        shard,
        entry_version=version,
        config_epoch=version,
        primary_id=in_sync[0].node_id if in_sync else node_ids[0],
        primary_run_id=None,
        in_sync_set=(),
    )


def slot_recipients(cluster_map: ClusterMap) -> list[ShardRecord]:
    """Return the shards that receive lost slots.

    Shards with slots are preferred, because only they are certain to have replicas and function libraries.
    """
    reachable = [
        shard
        for shard in cluster_map.shards
        if not shard.plain_port
        and not cluster_map.hosts_by_id[cluster_map.members_by_id[shard.primary_id].host_id].is_fenced
    ]
    return [shard for shard in reachable if shard.slots] or reachable


def spread_slots(ranges: Sequence[SlotRange], shards: Sequence[ShardRecord]) -> tuple[AssignSlots, ...]:
    """Return the changes that divide unassigned slots evenly among `shards`."""
    slots = [slot for each in ranges for slot in each]
    return tuple(
        AssignSlots(shard_id=shard.shard_id, slots=compress_to_ranges(share))
        for index, shard in enumerate(shards)
        if (share := slots[len(slots) * index // len(shards) : len(slots) * (index + 1) // len(shards)])
    )
