"""Finds the data that failovers have discarded since hosts were lost, for `recover`. No I/O.

With a quorum, a shard continues with the best remaining node, even if that node has restarted empty. The
cluster map then shows a healthy shard, and only the failover history shows the loss.
"""

from collections.abc import Collection, Iterable

from pycluster.cluster.history.loss import is_promoted_empty, is_promoted_out_of_sync
from pycluster.cluster.history.record import FailoverRecord
from pycluster.cluster.map.cluster_map import ClusterMap, HostId
from pycluster.supervisor.diagnostics.history import LOSS_REPORT_WINDOW_MS, plain_port_of
from pycluster.supervisor.diagnostics.keyspace_gaps import KeyspaceGaps
from pycluster.supervisor.diagnostics.slot_ranges import parse_slots


def lossy_failovers(
    failovers: Iterable[FailoverRecord], cluster_map: ClusterMap, lost: Collection[HostId], *, unix_ms: int
) -> list[FailoverRecord]:
    """Return the failovers that promoted an out-of-sync node while a node on a `lost` host was absent."""

    def lacked_lost_node(failover: FailoverRecord) -> bool:
        # A failover can precede the fencing of the host, and without a quorum the host is never fenced.
        is_recent = failover.unix_ms >= unix_ms - LOSS_REPORT_WINDOW_MS
        return any(
            is_recent or (host.is_fenced and failover.map_version >= host.fence_changed_version)
            for member in cluster_map.members_by_shard.get(failover.shard_id, ())
            if member.host_id in lost
            and cluster_map.display_names_by_id[member.node_id] not in failover.offsets
            for host in [cluster_map.hosts_by_id[member.host_id]]
        )

    return [
        each
        for each in failovers
        if is_promoted_out_of_sync(each)
        # A primary that has restarted from its own files would not have gained data from the lost host.
        and (each.before_id != each.after_id or is_promoted_empty(each))
        and gaps_of(each)
        and lacked_lost_node(each)
    ]


def gaps_of(failover: FailoverRecord) -> KeyspaceGaps:
    """Return the slots or the port that the shard served at the time of the failover."""
    if port := plain_port_of(failover):
        return KeyspaceGaps(ports=(port,))
    return KeyspaceGaps(() if failover.slots == "no slots" else parse_slots([failover.slots]))
