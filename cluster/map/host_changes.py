"""Cluster map changes that remove a host or update its address or zone."""

import attrs

from pycluster.cluster.map.changes import ChangeRejectedError
from pycluster.cluster.map.cluster_map import ClusterMap, HostId, is_zone
from pycluster.cluster.view import is_host, is_port


@attrs.frozen(kw_only=True)
class ChangeHostAddress:
    """Update the bus address of an existing host."""

    host_id: HostId
    bus_host: str = attrs.field(validator=is_host)
    bus_port: int = attrs.field(validator=is_port)

    def apply(self, draft: ClusterMap) -> ClusterMap:
        host = draft.hosts_by_id.get(self.host_id)
        if host is None:
            raise ChangeRejectedError(f"host {self.host_id} is not part of the cluster")
        moved = attrs.evolve(host, bus_host=self.bus_host, bus_port=self.bus_port)
        return attrs.evolve(draft, hosts=tuple(moved if each is host else each for each in draft.hosts))


@attrs.frozen(kw_only=True)
class SetHostZone:
    """Set a host's zone, or remove its label if `zone` is empty."""

    host_id: HostId
    zone: str = attrs.field(validator=is_zone)

    def apply(self, draft: ClusterMap) -> ClusterMap:
        host = draft.hosts_by_id.get(self.host_id)
        if host is None:
            raise ChangeRejectedError(f"host {self.host_id} is not part of the cluster")
        labelled = attrs.evolve(host, zone=self.zone)
        return attrs.evolve(draft, hosts=tuple(labelled if each is host else each for each in draft.hosts))


@attrs.frozen(kw_only=True)
class RemoveHost:
    """Permanently remove a fenced or drained host and its nodes."""

    host_id: HostId

    def apply(self, draft: ClusterMap) -> ClusterMap:
        host = draft.hosts_by_id.get(self.host_id)
        if host is None:
            raise ChangeRejectedError(f"host {self.host_id} is not part of the cluster")
        if not host.is_fenced and not is_drained(draft, self.host_id):
            raise ChangeRejectedError(f"host {self.host_id:.8} is not lost: it was reachable a moment ago")
        if self.host_id in (*draft.voters, *draft.previous_voters):
            raise ChangeRejectedError(f"host {self.host_id:.8} is still a voter")
        leaving = {member.node_id for member in draft.members if member.host_id == self.host_id}
        members = tuple(member for member in draft.members if member.node_id not in leaving)
        staying = {member.shard_id for member in members}
        shards = []
        for shard in draft.shards:
            if shard.shard_id not in staying:
                if shard.slots or shard.plain_port:
                    raise ChangeRejectedError(f"{shard.display_name}: no other host has this data")
                continue
            if leaving.intersection(
                (shard.primary_id, *(incarnation.node_id for incarnation in shard.in_sync_set))
            ):
                raise ChangeRejectedError(
                    f"{shard.display_name}: host {self.host_id:.8} still has the primary or an in-sync "
                    "replica, whose data may be needed"
                )
            loses_members = any(each.node_id in leaving for each in draft.members_by_shard[shard.shard_id])
            shards.append(attrs.evolve(shard, entry_version=draft.version) if loses_members else shard)
        if not shards:
            raise ChangeRejectedError("no other host has nodes")
        return attrs.evolve(
            draft,
            hosts=tuple(each for each in draft.hosts if each is not host),
            members=members,
            shards=tuple(shards),
        )


def is_drained(cluster_map: ClusterMap, host_id: HostId) -> bool:
    """Whether a host is draining, and each of its nodes is alone in a shard without data."""
    return host_id in cluster_map.draining_hosts and all(
        len(cluster_map.members_by_shard[member.shard_id]) == 1
        and not cluster_map.shards_by_id[member.shard_id].holds_data
        for member in cluster_map.members
        if member.host_id == host_id
    )
