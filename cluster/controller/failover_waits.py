"""Describes and times what a change of primary waits for, for `status`, the history and the log."""

from collections.abc import Collection, Iterable, Sequence

from pycluster.cluster.controller.candidates import Candidates
from pycluster.cluster.controller.incarnation_table import IncarnationTable
from pycluster.cluster.map.cluster_map import (
    ClusterMap,
    Incarnation,
    MemberRecord,
    ShardRecord,
    display_names,
)
from pycluster.cluster.view import NodeId

ELECTION_WAIT = "a quorum to elect a coordinator"
PAUSE_WAIT = "the primary to pause writes"
COMMIT_WAIT = "a quorum to commit the change"
REPAIR_WAIT = "a repair of the damaged data files of"
"""Starts the wait of a shard without an intact copy. Supervisors match this text."""
START_WAIT = " to start"
"""Ends the wait for a node that is not running, although its host is. Supervisors match this text."""
_HUNG = "the hung replica {} to respond or exit"
_OFFSETS = "the replication offsets of {}"
_FILES = "the data files of {} to be loaded"
_HOST_WAIT_TEMPLATE = "the host of {} to respond"
_START = f"{{}}{START_WAIT}"
_REPAIR = f"{REPAIR_WAIT} {{}}"


class WaitLog:
    """The consecutive waits of one shard since its primary was last healthy.

    Args:
        election_ms: How long the cluster had no coordinator before this one was elected.
    """

    def __init__(self, election_ms: int = 0) -> None:
        self._totals_ms = {ELECTION_WAIT: election_ms}
        self._current: tuple[str, int] | None = None

    def record(self, reason: str, *, now_ms: int) -> None:
        """End the current wait, and begin one for `reason`, which completes the phrase "waiting for"."""
        if self._current is not None:
            previous, since_ms = self._current
            self._totals_ms[previous] = self._totals_ms.get(previous, 0) + now_ms - since_ms
        self._current = reason, now_ms

    def record_silent_primary(
        self,
        shard: ShardRecord,
        cluster_map: ClusterMap,
        incarnations: IncarnationTable,
        *,
        node_timeout_ms: int,
        now_ms: int,
    ) -> bool:
        """Record why a primary that does not respond cannot be replaced yet. Return False if it responds."""
        report = incarnations.get(shard.primary_id)
        if report is not None and report.is_connected and not report.is_unresponsive:
            return False
        name = display_names(cluster_map.members_by_shard[shard.shard_id])[shard.primary_id]
        host_id = cluster_map.members_by_id[shard.primary_id].host_id
        silent_host = _HOST_WAIT_TEMPLATE.format(name)
        if incarnations.is_host_down(host_id):
            # The voters declare a host unreachable after it has been silent for the node timeout.
            self._totals_ms.setdefault(silent_host, 0 if self._current else node_timeout_ms)
            reason = f"the lease of {name} to expire"
        elif incarnations.awaits_first_report(host_id):
            reason = silent_host
        else:
            reason = f"{name} to respond or exit"
        self.record(reason, now_ms=now_ms)
        return True

    def clear(self) -> None:
        """Forget all waits, because the shard has a healthy primary."""
        self._totals_ms, self._current = {}, None

    def totals_ms(self) -> dict[str, int]:
        """Return the duration of the finished waits by reason, in the order in which they began."""
        return {reason: total_ms for reason, total_ms in self._totals_ms.items() if total_ms > 0}


def describe_awaited_nodes(
    shard: ShardRecord,
    members: Sequence[MemberRecord],
    candidates: Candidates,
    incarnations: IncarnationTable,
    awaited: Collection[NodeId],
) -> str:
    """Describe the next thing that a failover needs from the `awaited` nodes, or from the old primary if
    there are none.
    """
    names, pending = display_names(members), {report.incarnation.node_id for report in candidates.pending}
    groups: dict[str, list[str]] = {
        template: [] for template in (_HUNG, _OFFSETS, _FILES, _HOST_WAIT_TEMPLATE, _START, _REPAIR)
    }
    for member in members:
        if member.node_id not in (awaited or {shard.primary_id}):
            continue
        report = incarnations.get(member.node_id)
        if not incarnations.is_reporting(member.host_id):
            template = _HOST_WAIT_TEMPLATE
        elif report is not None and report.is_unresponsive and report.incarnation in shard.in_sync_set:
            template = _HUNG
        elif member.node_id in candidates.damaged:
            template = _REPAIR
        elif member.node_id in pending:
            template = _OFFSETS
        else:
            template = _FILES if report is not None and report.is_connected else _START
        groups[template].append(names[member.node_id])
    return next(template.format(", ".join(group)) for template, group in groups.items() if group)


def describe_barred_replicas(
    shard: ShardRecord, members: Sequence[MemberRecord], barred: Iterable[Incarnation]
) -> str:
    """Describe the wait of a shard whose most advanced replicas are barred from automatic promotion."""
    names = display_names(members)
    barred_names = ", ".join(sorted(names[incarnation.node_id] for incarnation in barred))
    return (
        f"{names.get(shard.primary_id, 'its primary')}, because cluster-replica-no-failover "
        f"prevents promoting {barred_names}"
    )
