"""Disaster recovery after a loss of quorum: forces a new cluster map without the permanently lost hosts.

An operator must have confirmed that these hosts are off. Data stored only on these hosts is lost. The map
version and the ballot jump far above anything that the lost hosts can have reached. If a lost host returns
anyway, it learns that it no longer belongs to the cluster, and its nodes redirect their clients to the
remaining hosts.

The new map makes the surviving host the only voter, cancels all slot migrations, and drops the shards that
existed only on the lost hosts.
"""

from collections.abc import Collection

import attrs

from pycluster.cluster.consensus.acceptor import AcceptorState
from pycluster.cluster.consensus.persistent_state import PersistentState
from pycluster.cluster.map.cluster_map import ClusterMap, HostId, ShardRecord
from pycluster.cluster.messages.peers import Ballot

RECOVERY_VERSION_JUMP = 2**20
"""The jump in version and ballot number: more than a host can use up while it is partitioned."""


def state_without_lost_hosts(state: PersistentState, lost: Collection[HostId]) -> PersistentState:
    """Return the persistent state that makes this host the sole voter and removes the `lost` hosts.

    Args:
        state: The state of a host whose bus is not running.
        lost: The hosts to remove. Shards that existed only on them are dropped, and their slots become
            unassigned.
    """
    cluster_map = _surviving_map(state.committed_map, state.host_id, lost)
    ballot = Ballot(
        number=state.acceptor_state.promised.number + RECOVERY_VERSION_JUMP, host_id=state.host_id
    )
    return attrs.evolve(
        state,
        acceptor_state=AcceptorState(promised=ballot, accepted_ballot=ballot, accepted=cluster_map),
        cluster_map=None,
    )


def lost_shards(cluster_map: ClusterMap, lost: Collection[HostId]) -> list[ShardRecord]:
    """Return the shards whose nodes are all on `lost` hosts."""
    return [
        shard
        for shard in cluster_map.shards
        if all(member.host_id in lost for member in cluster_map.members_by_shard[shard.shard_id])
    ]


def _surviving_map(cluster_map: ClusterMap, host_id: HostId, lost: Collection[HostId]) -> ClusterMap:
    version = cluster_map.version + RECOVERY_VERSION_JUMP
    lost_shard_ids = {shard.shard_id for shard in lost_shards(cluster_map, lost)}
    members = tuple(member for member in cluster_map.members if member.host_id not in lost)
    nodes = {member.node_id for member in members}
    shards = []
    for shard in cluster_map.shards:
        if shard.shard_id in lost_shard_ids:
            continue
        if shard.imports or shard.open_slots:
            # Abort all migrations; the slots stay with their current owners.
            shard = attrs.evolve(shard, entry_version=version, imports=(), open_slots=())
        if not nodes.issuperset(
            (shard.primary_id, *(incarnation.node_id for incarnation in shard.in_sync_set))
        ):
            shard = _with_surviving_nodes(shard, cluster_map, nodes, version)
        shards.append(shard)
    return attrs.evolve(
        cluster_map,
        version=version,
        voters=(host_id,),
        previous_voters=(host_id,),
        voters_version=version,
        hosts=tuple(host for host in cluster_map.hosts if host.host_id not in lost),
        members=members,
        shards=tuple(shards),
    )


def _with_surviving_nodes(
    shard: ShardRecord, cluster_map: ClusterMap, nodes: Collection[str], version: int
) -> ShardRecord:
    """Return the shard's entry restricted to the surviving `nodes`."""
    in_sync = tuple(incarnation for incarnation in shard.in_sync_set if incarnation.node_id in nodes)
    if shard.primary_id in nodes:
        return attrs.evolve(shard, entry_version=version, in_sync_set=in_sync)
    # This primary is provisional. With no incarnation named, a failover compares all nodes and promotes the
    # one with the most data.
    candidates = [incarnation.node_id for incarnation in in_sync]
    candidates += [
        each.node_id for each in cluster_map.members_by_shard[shard.shard_id] if each.node_id in nodes
    ]
    return attrs.evolve(
        shard,
        entry_version=version,
        config_epoch=version,
        primary_id=candidates[0],
        primary_run_id=None,
        in_sync_set=(),
    )
