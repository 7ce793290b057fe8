"""Records the memory limits that the nodes report in the cluster map."""

from pycluster.cluster.controller.incarnation_table import IncarnationTable
from pycluster.cluster.map.cluster_map import ClusterMap
from pycluster.cluster.map.memory_limits import SetMemoryLimits, sets_limit_of
from pycluster.cluster.view import NodeId

SETTLE_MS = 10_000
"""Under a cluster-wide `maxmemory`, a node must keep a new or lower limit this long before it is recorded.

Its host may not have applied the setting yet, and the outdated limit would make the primary evict keys.
"""


class LimitRecorder:
    """Compares the reported limits with the cluster map after either has changed."""

    def __init__(self) -> None:
        self.may_differ = False
        """Set this after a change of the map, of the reported limits or of the hosts' reachability."""
        self._due_ms: dict[tuple[NodeId, int], int] = {}
        """When each limit that is still settling will be recorded."""

    def reconcile(
        self, cluster_map: ClusterMap, incarnations: IncarnationTable, *, now_ms: int
    ) -> list[SetMemoryLimits]:
        """Return the change to propose, if any."""
        if not self.may_differ and all(now_ms < due_ms for due_ms in self._due_ms.values()):
            return []
        due_ms, self._due_ms, self.may_differ = self._due_ms, {}, False
        setting_names = {each.name for each in cluster_map.settings.entries}
        changed = {}
        for node_id, limit in _wanted_limits(cluster_map, incarnations).items():
            member = cluster_map.members_by_id[node_id]
            if limit == member.maxmemory_bytes:
                continue
            is_lower = limit > 0 and not 0 < member.maxmemory_bytes < limit
            must_settle = is_lower and sets_limit_of(cluster_map.shards_by_id[member.shard_id], setting_names)
            if must_settle and (settled_ms := due_ms.get((node_id, limit), now_ms + SETTLE_MS)) > now_ms:
                self._due_ms[node_id, limit] = settled_ms
            else:
                changed[node_id] = limit
        return [SetMemoryLimits(changed)] if changed else []

    def next_deadline_ms(self) -> int | None:
        """Return when :meth:`reconcile` must next be called, or None if no timer is pending."""
        return min(self._due_ms.values(), default=None)


def _wanted_limits(cluster_map: ClusterMap, incarnations: IncarnationTable) -> dict[NodeId, int]:
    """Return the limits of the running members."""
    if any(incarnations.awaits_first_report(host.host_id) for host in cluster_map.hosts):
        return {}
    limits = ((member.node_id, incarnations.limit_of(member.node_id)) for member in cluster_map.members)
    return {node_id: limit for node_id, limit in limits if limit is not None}
