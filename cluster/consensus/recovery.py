"""Disaster recovery after a loss of quorum: forces a new cluster map without the permanently lost hosts.

An operator must have confirmed that these hosts are off. Data stored only on these hosts is lost. The map
version and the ballot jump far above anything that the lost hosts can have reached. If a lost host returns
anyway, it learns that it no longer belongs to the cluster, and its nodes redirect their clients to the
remaining hosts.

The new map makes the surviving host the only voter, aborts all slot imports, and drops the shards that
existed only on the lost hosts.
"""

from collections.abc import Collection

import attrs

from pycluster.cluster.consensus.acceptor import AcceptorState
from pycluster.cluster.consensus.persistent_state import PersistentState
from pycluster.cluster.map.cluster_map import ClusterMap, HostId
from pycluster.cluster.map.lost_hosts import without_nodes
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


def _surviving_map(cluster_map: ClusterMap, host_id: HostId, lost: Collection[HostId]) -> ClusterMap:
    version = cluster_map.version + RECOVERY_VERSION_JUMP
    node_ids = {member.node_id for member in cluster_map.members if member.host_id in lost}
    return attrs.evolve(
        without_nodes(attrs.evolve(cluster_map, version=version), node_ids),
        voters=(host_id,),
        previous_voters=(host_id,),
        voters_version=version,
        hosts=tuple(host for host in cluster_map.hosts if host.host_id not in lost),
    )
