"""Fails over from a live primary that its replicas cannot reach, in acknowledged mode.

A firewall rule or a routing fault can block replication while the buses stay connected. The primary's host
then keeps its lease, and no write is acknowledged. The coordinator recovers in three steps:

1. While too few replicas are in sync, it has the shard's nodes probe each other's ports. A slow or syncing
   replica still reaches the primary, so it never causes a failover.
2. If the probes show for a node timeout that the primary is unreachable and that a replica is reachable, it
   fences the replicas. Their offsets show which replicas have every acknowledged write, as after a crash.
3. It fences the primary with the pause of a switchover, and promotes one of these replicas. The primary's
   unacknowledged writes are discarded.
"""

from collections.abc import Mapping, Sequence

import attrs

from pycluster.cluster.controller.candidates import collect_candidates, incarnations_with_acked_writes
from pycluster.cluster.controller.failover import Decision
from pycluster.cluster.controller.failover_waits import PAUSE_WAIT, describe_awaited_nodes
from pycluster.cluster.controller.incarnation_table import IncarnationTable
from pycluster.cluster.map.changes import PromotePrimary
from pycluster.cluster.map.cluster_map import Incarnation, MemberRecord, ShardRecord
from pycluster.cluster.messages.incarnations import NodeDirective, ProbeReport, ReplicationState
from pycluster.cluster.rules import FailoverRules
from pycluster.runtime.backoff import ExponentialBackoff

PROBE_INTERVAL_MS = 500
"""The interval between probe rounds, and the delay before the first round: after a failover, replicas need a
moment to reconnect.
"""
PROBE_AGE_MS_MAX = 3_000
"""Results of older probe rounds are ignored, so a delayed coordinator does not act on stale evidence."""
ATTEMPT_TIMEOUT_MS = 5_000
"""The time limit for fencing the replicas and the primary. After this time, the old primary is committed
again.
"""
BACKOFF_INITIAL_MS = 10_000
BACKOFF_MAX_MS = 300_000
"""The bounds of the exponential backoff between attempts on one shard."""


@attrs.frozen(kw_only=True)
class _Attempt:
    """A failover in progress. It ends with any later version of the shard's entry."""

    entry_version: int
    targets: frozenset[Incarnation]
    began_ms: int


class PartitionFailover:
    """Detects that the primary of one shard is partitioned from its replicas, and replaces the primary."""

    def __init__(self) -> None:
        self._attempt: _Attempt | None = None
        self._probe_ms: int | None = None
        self._partitioned_since: tuple[Incarnation | None, int] | None = None
        self._not_before_ms = 0
        self._backoff = ExponentialBackoff(BACKOFF_INITIAL_MS, BACKOFF_MAX_MS)

    def started_at_ms(self, shard: ShardRecord) -> int | None:
        """When the failover in progress began; None if there is none."""
        attempt = self._attempt
        return attempt.began_ms if attempt and attempt.entry_version == shard.entry_version else None

    def evaluate_probes(
        self,
        shard: ShardRecord,
        members: Sequence[MemberRecord],
        incarnations: IncarnationTable,
        rules: FailoverRules,
        *,
        now_ms: int,
    ) -> tuple[NodeDirective, ...]:
        """Evaluate the probes and begin a failover if one is due. Returns the probes to send now."""
        nodes = _responsive_incarnations(members, incarnations)
        in_sync = {report.incarnation for report in incarnations.up_to_date_replicas(shard, members)}
        if not _lacks_replicas(shard, members, nodes, in_sync, rules):
            self._probe_ms = self._partitioned_since = None
            return ()
        if self._probe_ms is None:
            self._probe_ms = now_ms + PROBE_INTERVAL_MS
        targets = _promotion_candidates(shard, nodes, in_sync, incarnations, rules, now_ms)
        if not targets:
            self._partitioned_since = None
        elif self._partitioned_since is None or self._partitioned_since[0] != shard.primary:
            self._partitioned_since = shard.primary, now_ms
        elif now_ms >= max(self._partitioned_since[1] + rules.node_timeout_ms, self._not_before_ms):
            self._begin(shard, targets, now_ms)
            return ()
        if now_ms < self._probe_ms:
            return ()
        self._probe_ms = now_ms + PROBE_INTERVAL_MS
        return tuple(NodeDirective(incarnation=incarnation, probe=now_ms) for incarnation in nodes)

    def next_deadline_ms(self) -> int | None:
        """Return when :meth:`evaluate_probes` must next be called."""
        return self._probe_ms

    def decide(
        self,
        shard: ShardRecord,
        members: Sequence[MemberRecord],
        incarnations: IncarnationTable,
        rules: FailoverRules,
        *,
        now_ms: int,
    ) -> Decision:
        """Advance the failover in progress by one step."""
        attempt, primary, version = self._attempt, shard.primary, shard.entry_version
        assert attempt is not None, "a failover is in progress"
        assert primary is not None, "the shard's entry is unchanged since the failover began"
        deadline_ms = attempt.began_ms + ATTEMPT_TIMEOUT_MS
        replicas = [member for member in members if member.node_id != shard.primary_id]
        candidates = collect_candidates(shard, replicas, incarnations, rules)
        candidates = attrs.evolve(
            candidates, eligible=(candidates.eligible & attempt.targets) - candidates.barred
        )
        if now_ms >= deadline_ms or not (candidates.eligible or candidates.pending):
            # A later version of the entry releases the fenced replicas and resumes the primary.
            return Decision(change=PromotePrimary.of(shard, primary, shard.in_sync_set))
        directives = tuple(
            NodeDirective(incarnation=report.incarnation, fence_version=version)
            for report in candidates.pending
        )
        if not candidates.eligible:
            pending = {report.incarnation.node_id for report in candidates.pending}
            waits_for = describe_awaited_nodes(shard, members, candidates, incarnations, pending)
            return Decision(directives=directives, wake_ms=deadline_ms, waits_for=waits_for)
        if not _is_fenced(primary, version, incarnations):
            return Decision(
                directives=(*directives, NodeDirective(incarnation=primary, pause_version=version)),
                wake_ms=deadline_ms,
                waits_for=PAUSE_WAIT,
            )
        best = candidates.best(shard)
        # The old primary is left out of the in-sync set: its history may have diverged.
        change = PromotePrimary.of(shard, best, candidates.initial_in_sync_set(best, rules))
        return Decision(
            change=change,
            offsets={incarnation.node_id: data.offset for incarnation, data in candidates.reported.items()},
        )

    def _begin(self, shard: ShardRecord, targets: frozenset[Incarnation], now_ms: int) -> None:
        if now_ms >= self._not_before_ms + BACKOFF_MAX_MS:
            self._backoff.reset()
        self._attempt = _Attempt(entry_version=shard.entry_version, targets=targets, began_ms=now_ms)
        self._not_before_ms = now_ms + self._backoff.next_delay()
        self._probe_ms = self._partitioned_since = None


def _responsive_incarnations(
    members: Sequence[MemberRecord], incarnations: IncarnationTable
) -> dict[Incarnation, ReplicationState]:
    """The incarnations of `members` that have loaded their files and do not hang."""
    reports = (incarnations.get(member.node_id) for member in members)
    return {
        each.incarnation: each.data
        for each in reports
        if each is not None and each.is_connected and not each.is_unresponsive and each.data is not None
    }


def _lacks_replicas(
    shard: ShardRecord,
    members: Sequence[MemberRecord],
    nodes: Mapping[Incarnation, ReplicationState],
    in_sync: set[Incarnation],
    rules: FailoverRules,
) -> bool:
    """Whether a responsive primary cannot acknowledge writes while a replica on another host is out of
    sync."""
    if len(in_sync) >= rules.ack_replicas or shard.primary not in nodes or not shard.holds_data:
        return False
    hosts = {member.node_id: member.host_id for member in members}
    return any(
        hosts[incarnation.node_id] != hosts[shard.primary_id] for incarnation in nodes.keys() - in_sync
    )


def _promotion_candidates(
    shard: ShardRecord,
    nodes: Mapping[Incarnation, ReplicationState],
    in_sync: set[Incarnation],
    incarnations: IncarnationTable,
    rules: FailoverRules,
    now_ms: int,
) -> frozenset[Incarnation]:
    """The replicas whose promotion would restore writes; empty unless the primary is unreachable."""
    probes = {
        incarnation: data.probe
        for incarnation, data in nodes.items()
        if data.probe is not None and 0 <= now_ms - data.probe.round <= PROBE_AGE_MS_MAX
    }
    if not _is_partitioned(shard, probes, in_sync, rules):
        return frozenset()
    replicas = {incarnation: data for incarnation, data in nodes.items() if incarnation != shard.primary}
    # Only a forecast, as the replicas are not fenced yet. It avoids attempts that cannot succeed.
    complete = incarnations_with_acked_writes(shard, replicas, incarnations, rules)
    return frozenset(
        incarnation
        for incarnation in complete
        if not (replicas[incarnation].write_error or replicas[incarnation].no_failover)
        and sum(incarnation.node_id in probe.reachable for probe in probes.values()) >= rules.ack_replicas
    )


def _is_partitioned(
    shard: ShardRecord,
    probes: Mapping[Incarnation, ProbeReport],
    in_sync: set[Incarnation],
    rules: FailoverRules,
) -> bool:
    """Whether a replica has failed to connect to the primary, and too few replicas can connect."""
    connected = in_sync | {
        incarnation for incarnation, probe in probes.items() if shard.primary_id in probe.reachable
    }
    has_failed = any(
        shard.primary_id in probes[incarnation].unreachable for incarnation in probes.keys() - connected
    )
    return has_failed and len(connected) < rules.ack_replicas


def _is_fenced(primary: Incarnation, entry_version: int, incarnations: IncarnationTable) -> bool:
    report = incarnations.live_report(primary)
    return report is not None and report.data is not None and report.data.pause_version == entry_version
