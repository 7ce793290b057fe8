"""Detects broken replication at the primaries of one host. Gossip carries the result to every host.

The result only informs people and monitoring: no change of the cluster map depends on it.
"""

from collections.abc import Iterator, Mapping

from pycluster.cluster.care.health import NodeHealth, NodeLife
from pycluster.cluster.charter.charter import ClusterMap, Incarnation, ShardRecord
from pycluster.cluster.messages.peers import NodeNews, ReplicationFault
from pycluster.cluster.view import Health, NodeId

GRACE_MS = 2_000
"""How long a condition has to last before it is reported: replicas need a moment after every failover."""

Lives = Mapping[NodeId, NodeLife | NodeNews]
_Condition = tuple[Incarnation, NodeId | None]
"""A primary with one of its stalled replicas, or with None if it cannot acknowledge writes."""


class ReplicationHealth:
    """Maintains `NodeLife.replication_fault` for the nodes of one host.

    Args:
        ack_replicas: How many replicas a write needs; 0 in eventual mode.
    """

    def __init__(self, ack_replicas: int) -> None:
        self._ack_replicas = ack_replicas
        self._since_ms: dict[_Condition, int] = {}
        self._checked: tuple[int, int] | None = None
        self._has_faults = False

    def needs_check(self, nodes: NodeHealth, cluster_map: ClusterMap) -> bool:
        """Whether a reported fault may have ended since the last :meth:`check`."""
        return self._has_faults and self._checked != (nodes.changes, cluster_map.version)

    def check(self, nodes: NodeHealth, cluster_map: ClusterMap, lives: Lives, *, now_ms: int) -> None:
        """Update the faults of `nodes`. `lives` is the health of the nodes of all hosts."""
        conditions = (
            each for life in nodes.lives.values() for each in self._conditions(life, cluster_map, lives)
        )
        self._since_ms = {each: self._since_ms.get(each, now_ms) for each in conditions}
        lasting: dict[NodeId, list[NodeId | None]] = {}
        for (primary, replica), since_ms in self._since_ms.items():
            if now_ms - since_ms >= GRACE_MS:
                lasting.setdefault(primary.node_id, []).append(replica)
        nodes.set_replication_faults(
            {
                node_id: ReplicationFault(stalled=tuple(filter(None, found)), blocks_writes=None in found)
                for node_id, found in lasting.items()
            }
        )
        self._has_faults, self._checked = bool(lasting), (nodes.changes, cluster_map.version)

    def _conditions(self, life: NodeLife, cluster_map: ClusterMap, lives: Lives) -> Iterator[_Condition]:
        shard = cluster_map.shard_of(life.node_id)
        if shard is None or shard.leader is None or shard.leader.run_id != life.run_id:
            return
        if life.data is None or life.data.counting is None or not shard.holds_data:
            return
        in_sync = life.data.counting
        for node_id in _stalled(shard, in_sync, cluster_map, lives):
            yield shard.leader, node_id
        if sum(incarnation.run_id in in_sync for incarnation in shard.in_sync_set) < self._ack_replicas:
            yield shard.leader, None


def _stalled(
    shard: ShardRecord, in_sync: tuple[str, ...], cluster_map: ClusterMap, lives: Lives
) -> Iterator[NodeId]:
    """The replicas that are online, but neither in sync nor loading data."""
    for member in cluster_map.members_by_shard[shard.shard_id]:
        life = lives.get(member.node_id)
        if member.node_id == shard.primary_id or life is None or life.health is not Health.ONLINE:
            continue
        if life.run_id not in in_sync and not life.is_loading:
            yield member.node_id
