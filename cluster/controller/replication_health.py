"""Detects broken replication at the primaries of one host. Gossip carries the result to every host.

The result only informs people and monitoring: no change of the cluster map depends on it.
"""

from collections.abc import Iterator, Mapping

from pycluster.cluster.controller.node_health import LocalNodeState, NodeHealth
from pycluster.cluster.map.cluster_map import ClusterMap, Incarnation, ShardRecord
from pycluster.cluster.messages.peers import NodeGossip, ReplicationFault
from pycluster.cluster.view import Health, NodeId

GRACE_PERIOD_MS = 2_000
"""How long a condition has to last before it is reported: replicas need a moment after every failover."""

NodeStates = Mapping[NodeId, LocalNodeState | NodeGossip]
_Condition = tuple[Incarnation, NodeId | None]
"""A pair of a primary and one of its stalled replicas. The replica is None if the primary cannot acknowledge
writes.
"""


class ReplicationHealth:
    """Maintains `LocalNodeState.replication_fault` for the nodes of one host.

    Args:
        ack_replicas: How many replicas a write needs; 0 in eventual mode.
    """

    def __init__(self, ack_replicas: int) -> None:
        self._ack_replicas = ack_replicas
        self._since_ms: dict[_Condition, int] = {}
        self._checked: tuple[int, int] | None = None
        self._has_faults = False

    @property
    def is_healthy(self) -> bool:
        """Whether the last :meth:`check` found neither a fault nor an early sign of one."""
        return not self._since_ms

    def needs_check(self, nodes: NodeHealth, cluster_map: ClusterMap) -> bool:
        """Whether a reported fault may have ended since the last :meth:`check`."""
        return self._has_faults and self._checked != (nodes.change_count, cluster_map.version)

    def check(
        self, nodes: NodeHealth, cluster_map: ClusterMap, node_states: NodeStates, *, now_ms: int
    ) -> None:
        """Update the faults of `nodes`. `node_states` is the health of the nodes of all hosts."""
        conditions = (
            each
            for node_state in nodes.node_states.values()
            for each in self._detect_fault_conditions(node_state, cluster_map, node_states)
        )
        self._since_ms = {each: self._since_ms.get(each, now_ms) for each in conditions}
        persistent: dict[NodeId, list[NodeId | None]] = {}
        for (primary, replica), since_ms in self._since_ms.items():
            if now_ms - since_ms >= GRACE_PERIOD_MS:
                persistent.setdefault(primary.node_id, []).append(replica)
        nodes.set_replication_faults(
            {
                node_id: ReplicationFault(stalled=tuple(filter(None, found)), blocks_writes=None in found)
                for node_id, found in persistent.items()
            }
        )
        self._has_faults, self._checked = bool(persistent), (nodes.change_count, cluster_map.version)

    def _detect_fault_conditions(
        self, node_state: LocalNodeState, cluster_map: ClusterMap, node_states: NodeStates
    ) -> Iterator[_Condition]:
        shard = cluster_map.shard_of(node_state.node_id)
        if shard is None or shard.primary is None or shard.primary.run_id != node_state.run_id:
            return
        if node_state.data is None or node_state.data.up_to_date_replicas is None or not shard.holds_data:
            return
        # During an import, the primary replicates from another server and confirms none of its replicas.
        if node_state.data.is_syncing or node_state.data.upstream_run_id == node_state.run_id:
            return
        in_sync = node_state.data.up_to_date_replicas
        for node_id in _stalled_replicas(shard, in_sync, cluster_map, node_states):
            yield shard.primary, node_id
        in_sync_count = sum(incarnation.run_id in in_sync for incarnation in shard.in_sync_set)
        if in_sync_count < shard.ack_replicas(self._ack_replicas):
            yield shard.primary, None


def _stalled_replicas(
    shard: ShardRecord, in_sync: tuple[str, ...], cluster_map: ClusterMap, node_states: NodeStates
) -> Iterator[NodeId]:
    """The replicas that are online, but neither in sync nor loading data."""
    for member in cluster_map.members_by_shard[shard.shard_id]:
        node_state = node_states.get(member.node_id)
        if member.node_id == shard.primary_id or node_state is None or node_state.health is not Health.ONLINE:
            continue
        if node_state.run_id not in in_sync and not node_state.is_loading:
            yield member.node_id
