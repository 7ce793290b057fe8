"""The handshake with the primary that precedes a change of the in-sync replicas on other hosts.

One of these replicas has each answered deletion and granted lock, and in replicated mode each answered write.
A change must preserve that:

1. The coordinator proposes the new set to the primary.
2. The primary waits for both sets from then on, and reports when the new one has every answered write.
3. The coordinator commits the new set.

The primary accepts one proposal per version of the shard's entry, because that proposal's commit may be in
flight. Only a later version withdraws it.

An empty set needs no write, but the primary's reply proves that it has outlived its replicas. Without that
proof, the loss of the primary's host could remove the replicas that the failover needs.
"""

from pycluster.cluster.map.changes import ChangeInSyncSet, PromotePrimary
from pycluster.cluster.map.cluster_map import ClusterMap, Incarnation, ShardRecord, remote_replicas
from pycluster.cluster.messages.incarnations import NodeDirective, ReplicationState, SetProposal


def next_handshake_step(
    shard: ShardRecord,
    desired: tuple[Incarnation, ...],
    cluster_map: ClusterMap,
    primary_state: ReplicationState,
) -> ChangeInSyncSet | PromotePrimary | NodeDirective | None:
    """Return the next step towards the in-sync set `desired`, or None if there is none."""
    assert shard.primary is not None, "the primary has reported"
    current, wanted = (proposal_of(shard, each, cluster_map) for each in (shard.in_sync_set, desired))
    change = ChangeInSyncSet(shard_id=shard.shard_id, entry_version=shard.entry_version, in_sync_set=desired)
    accepted = primary_state.proposal if primary_state.entry_version == shard.entry_version else None
    if wanted == current:
        if desired != shard.in_sync_set:
            return change
        if accepted is None:
            return None
    elif accepted in (None, wanted):
        if accepted is not None and primary_state.is_proposal_confirmed:
            return change
        return NodeDirective(incarnation=shard.primary, proposal=wanted)
    # The primary would wait forever for a replica that is no longer about to join.
    return PromotePrimary.of(shard, shard.primary, shard.in_sync_set)


def proposal_of(
    shard: ShardRecord, in_sync_set: tuple[Incarnation, ...], cluster_map: ClusterMap
) -> SetProposal:
    """Return the proposal of an in-sync set for the current version of a shard's entry."""
    remote = remote_replicas(shard, in_sync_set, cluster_map.members_by_shard[shard.shard_id])
    return SetProposal(entry_version=shard.entry_version, run_ids=tuple(each.run_id for each in remote))
