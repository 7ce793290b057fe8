"""Detects replaced hosts and missing redundancy after a host joins, using only the cluster map."""

from collections.abc import Iterator

from pycluster.cluster.map.cluster_map import ClusterMap, HostId, HostRecord, ShardRecord
from pycluster.cluster.map.placement_changes import is_placement_pending
from pycluster.cluster.view import NodeId

FAULT_TOLERANT_VOTERS_MIN = 3


def replaced_hosts(cluster_map: ClusterMap, host_id: HostId) -> list[HostRecord]:
    """Return the other hosts with this host's bus address. A host that rejoins with an empty disk gets a new
    id, so its old record is among them.
    """
    own = cluster_map.hosts_by_id.get(host_id)
    if own is None or not own.bus_port:
        return []
    address = own.bus_host, own.bus_port
    return [
        each for each in cluster_map.hosts if each is not own and (each.bus_host, each.bus_port) == address
    ]


def nodes_with_lost_data(cluster_map: ClusterMap, shard: ShardRecord) -> set[NodeId]:
    """Return a shard's nodes whose host was replaced, and its replicas whose host was declared lost."""
    return {
        each.node_id
        for each in cluster_map.members_by_shard[shard.shard_id]
        if _is_replaced(cluster_map, shard, each.host_id)
        or (each.host_id in cluster_map.lost_hosts and each.node_id != shard.primary_id)
    }


def _is_replaced(cluster_map: ClusterMap, shard: ShardRecord, host_id: HostId) -> bool:
    """Return whether a host has rejoined with an empty disk, so that its files are gone.

    Hosts can also swap addresses. A host at the same address is therefore not a replacement if it joined
    earlier, or if it has the shard's primary or an in-sync replica.
    """
    members = cluster_map.members_by_id
    old = cluster_map.hosts_by_id[host_id]
    in_sync_hosts = {members[each.node_id].host_id for each in shard.in_sync_set}
    in_sync_hosts.add(members[shard.primary_id].host_id)
    newer = cluster_map.hosts[cluster_map.hosts.index(old) + 1 :]
    same_address = replaced_hosts(cluster_map, old.host_id)
    return any(each in newer and each.host_id not in in_sync_hosts for each in same_address)


def shards_without_failover(cluster_map: ClusterMap, host_id: HostId) -> list[str]:
    """Return the names of a lost host's shards that have no primary on another reachable host. The lost
    host's disk may hold the only copy or the newest copy of these shards.
    """
    others = {each.host_id for each in cluster_map.hosts if not each.is_fenced} - {host_id}
    return [
        shard.display_name
        for shard in cluster_map.shards
        if shard.holds_data
        and any(member.host_id == host_id for member in cluster_map.members_by_shard[shard.shard_id])
        and (shard.primary is None or cluster_map.members_by_id[shard.primary_id].host_id not in others)
    ]


def recover_command(cluster_map: ClusterMap, host_id: HostId) -> str:
    """Return the `recover` command that removes a lost host and accepts the loss of its data.

    The command also names every other replaced host that blocks a failover. `recover` abandons a shard only
    if it removes all hosts that may have a copy.
    """
    blocking = {
        old.host_id
        for new in cluster_map.hosts
        if not new.is_fenced
        for old in replaced_hosts(cluster_map, new.host_id)
        if shards_without_failover(cluster_map, old.host_id)
    }
    return " ".join(["pycluster recover", *(f"--lost {each:.8}" for each in sorted({host_id, *blocking}))])


def pending_redundancy(cluster_map: ClusterMap, host_id: HostId) -> Iterator[str]:
    """Describe the replicas and voters that the cluster is about to add, if this host was the last to join.

    The result makes this host unready, which is enough for a Kubernetes disruption budget to block evictions.
    The other hosts report nothing, so they stay ready and keep their clients.
    """
    reachable = [
        each.host_id
        for each in cluster_map.hosts
        if not each.is_fenced and each.host_id not in cluster_map.draining_hosts
    ]
    with_nodes = {member.host_id for member in cluster_map.members}
    serving = [each for each in reachable if each in with_nodes]
    if len(serving) <= 1 or serving[-1] != host_id:
        return
    voters_count = min(len(cluster_map.voters), len(cluster_map.previous_voters))
    if voters_count < FAULT_TOLERANT_VOTERS_MIN <= len(reachable):
        yield "the cluster does not have three voters yet"
    if not is_placement_pending(cluster_map):
        return
    for shard in cluster_map.shards:
        members = cluster_map.members_by_shard[shard.shard_id]
        hosts = {member.host_id for member in members} - cluster_map.lost_hosts
        if shard.holds_data and len(hosts) < min(cluster_map.placement.replicas + 1, len(serving)):
            yield f"automatic placement has yet to add a replica of {shard.display_name}"
