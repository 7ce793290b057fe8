"""Failover: chooses a shard's new primary after the old one has failed.

Each replica is first fenced: once it has reported its offset, it accepts nothing more from the old primary.
If a replica was up to date when the primary failed, it is promoted at once. Otherwise the failover waits for
the old primary to restart and load its files, and then promotes the node with the most data.

The node timeout for that wait starts again when the bus of one of the shard's hosts restarts. A host that has
not reported is awaited until a quorum declares it unreachable. If the primary's whole host is lost, its last
report decides which replicas were up to date; a new coordinator knows that report from gossip. If the
remaining nodes have only their files, that host is awaited until it returns or an operator gives it up.
The same applies if they are empty, unless the shard is a cache, which may evict any key.

An AOF from before the shard's current epoch can be of any age: its node may have been promoted before it had
saved a full sync. The newest data may then be on any member, so the failover waits for all of them.

A node with damaged files is no candidate. It is awaited only if no intact copy can replace it. A repaired
copy is not intact, because the repair may have cut most of its data.
"""

from collections.abc import Container, Iterator, Mapping, Sequence

import attrs

from pycluster.cluster.controller.candidates import Candidates, collect_candidates, is_ahead
from pycluster.cluster.controller.failover_waits import describe_awaited_nodes, describe_barred_replicas
from pycluster.cluster.controller.hung_nodes import REPLICA_KILL_GRACE_TIMEOUTS
from pycluster.cluster.controller.incarnation_table import IncarnationTable
from pycluster.cluster.controller.leftover_data import (
    PersistenceHistory,
    is_blank,
    is_outdated_cache_replica,
    is_outdated_shutdown_file,
)
from pycluster.cluster.map.changes import PromotePrimary
from pycluster.cluster.map.cluster_map import Incarnation, MemberRecord, ShardRecord, display_names
from pycluster.cluster.messages.incarnations import NodeDirective
from pycluster.cluster.rules import FailoverRules
from pycluster.cluster.view import NodeId
from pycluster.runtime.backoff import backoff_delay

REPLICA_OFFSET_TIMEOUT_MS = 50
"""How long to wait for the offsets of the remaining in-sync replicas once one replica is eligible."""

EARLY_CRASH_WINDOW_MS = 3_000
BACKOFF_INITIAL_MS = 1_000
BACKOFF_MAX_MS = 30_000
"""The cap on the promotion backoff. A primary that dies within three seconds of its promotion is replaced
after one second, the next such primary after two seconds, and so on. This ensures that a command that crashes
the server cannot take down every replica at once.
"""


@attrs.frozen(kw_only=True)
class Decision:
    """The change to propose and the directives to send now, and the latest time for the next check.

    `waits_for` describes what blocks further progress. `offsets` are the candidates' offsets on which the
    choice of the new primary was based.
    """

    change: PromotePrimary | None = None
    directives: tuple[NodeDirective, ...] = ()
    wake_ms: int | None = None
    waits_for: str = ""
    offsets: Mapping[NodeId, int] = attrs.field(factory=dict)


@attrs.frozen
class _AwaitedNode:
    """A node that may have more data than any node that has reported. It is awaited until `until_ms` (None:
    forever).
    """

    node_id: NodeId
    until_ms: int | None = None


class Failover:
    """The failover state machine of one shard."""

    def __init__(self) -> None:
        self._primary: Incarnation | None = None
        self._promoted_ms = 0
        self._is_vacant = False
        self._vacant_since_ms = 0
        self._fence_sent_ms: int | None = None
        self._wait_start_ms: int | None = None
        """When the wait for candidates began, which is after any promotion backoff."""
        self._first_seen_ms: dict[Incarnation, int] = {}
        """When each incarnation that may hold data was first seen."""
        self._hung: frozenset[Incarnation] = frozenset()
        """Live in-sync replicas that have been unresponsive since the primary failed, and have not reported
        yet.
        """
        self._damaged: frozenset[NodeId] = frozenset()
        """The nodes that have reported damaged files, including those that have been repaired since."""
        self._bus_incarnations: tuple[int | None, ...] = ()
        """The bus incarnation of each member's host when the wait began."""
        self._early_crashes = 0

    def handle_primary_alive(self, shard: ShardRecord, *, now_ms: int) -> None:
        """Reset the failover state, because the shard has a primary that may accept writes."""
        if shard.primary != self._primary:
            # The backoff only applies to a primary promoted by a failover, not to a primary promoted by a
            # switchover or before this coordinator's term.
            began_ms = now_ms if self._is_vacant else now_ms - EARLY_CRASH_WINDOW_MS
            self._primary, self._promoted_ms = shard.primary, began_ms
        elif now_ms - self._promoted_ms >= EARLY_CRASH_WINDOW_MS:
            self._early_crashes = 0
        self._is_vacant, self._fence_sent_ms, self._wait_start_ms = False, None, None
        self._first_seen_ms.clear()
        self._hung, self._damaged = frozenset(), frozenset()

    def decide(
        self,
        shard: ShardRecord,
        members: Sequence[MemberRecord],
        incarnations: IncarnationTable,
        rules: FailoverRules,
        *,
        now_ms: int,
        lost_nodes: Container[NodeId],
        persistence: PersistenceHistory,
    ) -> Decision:
        """Advance the failover by one step. The old primary must already be unable to accept writes.

        `lost_nodes` are the nodes whose data is known to be lost.
        """
        if not self._is_vacant:
            self._is_vacant, self._vacant_since_ms = True, now_ms
            if self._primary is not None and now_ms - self._promoted_ms < EARLY_CRASH_WINDOW_MS:
                self._early_crashes += 1
        not_before_ms = self._vacant_since_ms + _backoff_ms(self._early_crashes)
        if now_ms < not_before_ms and _has_running_replicas(shard, members, incarnations):
            return Decision(
                wake_ms=not_before_ms,
                waits_for="a failover backoff, because the last primary died soon after its promotion",
            )
        bus_incarnations = tuple(incarnations.bus_incarnation(member.host_id) for member in members)
        if self._wait_start_ms is None or bus_incarnations != self._bus_incarnations:
            # A bus that has just started knows nothing about its nodes, so their timeouts start again.
            self._wait_start_ms, self._bus_incarnations = now_ms, bus_incarnations
            self._first_seen_ms.clear()
        if shard.is_new:
            # A new shard has no data, so only its designated primary needs to be considered.
            members = [member for member in members if member.node_id == shard.primary_id]
        candidates = collect_candidates(shard, members, incarnations, rules)
        repaired = {each.node_id for each, data in candidates.reported.items() if data.is_repaired}
        self._damaged |= candidates.damaged | repaired
        directives = tuple(
            NodeDirective(incarnation=report.incarnation, fence_version=shard.entry_version)
            for report in candidates.pending
        )
        if directives and self._fence_sent_ms is None:
            self._fence_sent_ms = now_ms
        if candidates.eligible - candidates.barred:
            offset_deadline_ms = (
                now_ms if self._fence_sent_ms is None else self._fence_sent_ms + REPLICA_OFFSET_TIMEOUT_MS
            )
            late = {
                report.incarnation.node_id
                for report in candidates.pending
                if report.incarnation in shard.in_sync_set
            }
            if now_ms < offset_deadline_ms and late:
                return Decision(
                    directives=directives,
                    wake_ms=offset_deadline_ms,
                    waits_for=describe_awaited_nodes(shard, members, candidates, incarnations, late),
                )
            if not rules.accepts_loss and _primary_saved_more(shard, candidates, incarnations):
                restart_deadline_ms = self._wait_start_ms + rules.node_timeout_ms
                restarted = incarnations.get(shard.primary_id)
                is_loading = restarted is not None and restarted.is_connected
                if is_loading or now_ms < restart_deadline_ms:
                    return Decision(
                        directives=directives,
                        wake_ms=None if is_loading else restart_deadline_ms,
                        waits_for=describe_awaited_nodes(
                            shard, members, candidates, incarnations, {shard.primary_id}
                        ),
                    )
            return _promote_best(shard, members, candidates, incarnations, rules)
        hung_before, self._hung = self._hung, _hung_replicas(shard, candidates, incarnations, self._hung)
        if hung_before - self._hung - candidates.reported.keys():
            # A hung replica was killed. Give its next incarnation as much time to start as the primary had.
            self._wait_start_ms = now_ms
        awaited = [
            each
            for each in self._awaited_nodes(
                shard, members, candidates, incarnations, rules, now_ms, self._wait_start_ms
            )
            if each.until_ms is None or now_ms < each.until_ms
        ]
        if not awaited and (suspects := persistence.suspects(shard, candidates.reported)):
            return _discard_leftovers(suspects, members, directives)
        holders = _absent_holders(shard, members, candidates, incarnations, persistence, self._damaged)
        if _may_have_newest_files(shard, members, candidates):
            holders.add(shard.primary_id)
        if _depends_on_old_aof(shard, candidates):
            holders |= {each.node_id for each in members} - {each.node_id for each in candidates.reported}
        awaited += (_AwaitedNode(each) for each in holders if each not in lost_nodes)
        # A node outside the in-sync set is promoted only if it has more data than a member of the set or the
        # old primary's files, or if it is empty and the shard has no files to wait for.
        has_no_files = (
            not rules.ack_replicas
            and persistence.has_only_empty_candidates(candidates.reported)
            and all(
                incarnations.is_host_down(each.host_id)
                for each in members
                if each.node_id in _primary_and_in_sync(shard)
            )
        )
        if not awaited and (has_no_files or _has_in_sync_candidate(shard, candidates)):
            if not (barred := _blocking_no_failover_replicas(shard, candidates, rules)):
                return _promote_best(shard, members, candidates, incarnations, rules)
            return Decision(directives=directives, waits_for=describe_barred_replicas(shard, members, barred))
        return Decision(
            directives=directives,
            wake_ms=min((each.until_ms for each in awaited if each.until_ms is not None), default=None),
            waits_for=describe_awaited_nodes(
                shard, members, candidates, incarnations, {each.node_id for each in awaited}
            ),
        )

    def _awaited_nodes(
        self,
        shard: ShardRecord,
        members: Sequence[MemberRecord],
        candidates: Candidates,
        incarnations: IncarnationTable,
        rules: FailoverRules,
        now_ms: int,
        wait_start_ms: int,
    ) -> Iterator[_AwaitedNode]:
        """Yield the nodes that may have more data than the nodes that have already reported."""
        end_ms = wait_start_ms + rules.node_timeout_ms
        in_map = _primary_and_in_sync(shard)
        end = None if shard.primary is None else incarnations.final_position_of(shard.primary)
        # Each acknowledged write is in the files of the primary that replied to it. That can be an earlier
        # primary, if the last one died right after its promotion.
        is_fsynced = end is not None and rules.ack_replicas > 0 and rules.fsync_always
        for member in members:
            node_id, report = member.node_id, incarnations.get(member.node_id)
            if report is not None and report.incarnation in candidates.reported:
                continue
            if node_id in candidates.damaged:
                # In this mode, only the primary's files are certain to have every acknowledged write.
                is_acknowledged = rules.ack_replicas and not rules.is_replicated
                if node_id == shard.primary_id and is_acknowledged and rules.fsync_always:
                    yield _AwaitedNode(node_id)
                continue
            # The failover waits for these files, however late their node starts.
            has_required_files = (
                is_fsynced and (node_id in in_map or not incarnations.is_host_down(member.host_id))
            ) or (end is not None and end.is_persisted and node_id == end.incarnation.node_id)
            if (
                has_required_files
                or incarnations.awaits_first_report(member.host_id)
                or _may_hold_unique_writes(member, in_map, candidates, incarnations, rules)
            ):
                yield _AwaitedNode(node_id)
            elif report is not None:
                began_ms = self._first_seen_ms.setdefault(report.incarnation, now_ms)
                is_loading = report.is_connected and report not in candidates.pending
                if report.incarnation in self._hung:
                    # The node's host kills the node before this deadline, unless the node is running and has
                    # only lost its bus connection.
                    yield _AwaitedNode(
                        node_id, began_ms + (REPLICA_KILL_GRACE_TIMEOUTS + 2) * rules.node_timeout_ms
                    )
                elif began_ms <= end_ms or not self._has_restarted(report.incarnation):
                    yield _AwaitedNode(node_id, None if is_loading else began_ms + rules.node_timeout_ms)
            elif node_id in in_map or not incarnations.is_host_down(member.host_id):
                yield _AwaitedNode(node_id, end_ms)

    def _has_restarted(self, incarnation: Incarnation) -> bool:
        """Whether this failover has already waited for another incarnation of the same node. A node that
        keeps crashing while it loads must not delay the failover forever.
        """
        return any(
            seen.node_id == incarnation.node_id and seen != incarnation for seen in self._first_seen_ms
        )


def _primary_saved_more(shard: ShardRecord, candidates: Candidates, incarnations: IncarnationTable) -> bool:
    """Whether the old primary saved writes that the best eligible replica lacks, and has yet to load them.

    This happens in acknowledged mode, where eligibility disregards the writes of connections that have chosen
    eventual consistency.
    """
    end = None if shard.primary is None else incarnations.final_position_of(shard.primary)
    if end is None or not end.is_persisted or shard.primary_id in candidates.damaged:
        return False
    if any(incarnation.node_id == shard.primary_id for incarnation in candidates.reported):
        return False
    # Offsets continue across promotions, so this also holds for a replica with the previous replication id.
    return candidates.reported[candidates.best(shard)].offset < end.offset


def _may_have_newest_files(
    shard: ShardRecord, members: Sequence[MemberRecord], candidates: Candidates
) -> bool:
    """Whether the old primary has not loaded its files, and a promotion could overwrite newer data in them.

    That is the case if they have every answered write, or if the candidates have only their own files, which
    can be of any age.
    """
    states = candidates.reported.values()
    # Only the incarnations that replicated from the old primary are fenced.
    have_only_files = not any(data.fence_version == shard.entry_version for data in states) and any(
        data.written_unix_ms is not None and not data.is_memory_only for data in states
    )
    return (
        shard.holds_data
        and shard.primary_id not in candidates.damaged
        and any(each.node_id == shard.primary_id for each in members)
        and not any(each.node_id == shard.primary_id for each in candidates.reported)
        and (have_only_files or any(data.logs_before_reply for data in states))
    )


def _depends_on_old_aof(shard: ShardRecord, candidates: Candidates) -> bool:
    """Whether the best candidate or the restarted primary has an AOF that predates the shard's epoch."""
    if shard.is_new or not shard.holds_data or not candidates.reported.keys() - candidates.barred:
        return False
    best = candidates.best(shard)
    return any(
        data.has_aof
        and data.data_version < shard.config_epoch
        # A primary that stopped cleanly has saved everything, even if it never learned of the epoch.
        and not (data.last_stop and data.last_stop.incarnation == shard.primary)
        for each, data in candidates.reported.items()
        if (each == best or each.node_id == shard.primary_id)
        and each not in (shard.primary, *shard.in_sync_set)
    )


def _absent_holders(
    shard: ShardRecord,
    members: Sequence[MemberRecord],
    candidates: Candidates,
    incarnations: IncarnationTable,
    persistence: PersistenceHistory,
    damaged: frozenset[NodeId],
) -> set[NodeId]:
    """Return the absent nodes whose data would be wiped by the promotion of an empty or repaired candidate.

    These are the old primary, the nodes with damaged files, the in-sync replicas that may be alive or whose
    host is unreachable, and the nodes on reachable hosts that may have files. A cache waits for none of them.
    """
    if shard.is_new or not shard.holds_data or not candidates.reported.keys() - candidates.barred:
        return set()
    best = candidates.best(shard)
    data = candidates.reported[best]
    # Files at a known position prove that the shard itself was empty.
    is_empty = is_blank(data) or (data.is_memory_only and not data.keys_count)
    is_cache = data.evicts_any_key and persistence.has_current_settings(data)
    if not (is_empty or best.node_id in damaged) or best in shard.in_sync_set or is_cache:
        return set()
    hosts = {each.node_id: each.host_id for each in members}
    holders = {shard.primary_id, *damaged.intersection(hosts)} | {
        each.node_id
        for each in shard.in_sync_set
        if incarnations.is_host_down(hosts[each.node_id])
        or incarnations.may_be_alive(each, hosts[each.node_id])
    }
    if not data.is_memory_only:
        holders |= {node_id for node_id, host_id in hosts.items() if not incarnations.is_host_down(host_id)}
    return holders - {each.node_id for each in candidates.reported}


def _has_running_replicas(
    shard: ShardRecord, members: Sequence[MemberRecord], incarnations: IncarnationTable
) -> bool:
    """Whether the shard has a running replica, up to date or not, that a crashing command could reach
    next.
    """
    reports = (incarnations.get(member.node_id) for member in members if member.node_id != shard.primary_id)
    return any(report is not None and report.is_connected for report in reports)


def _hung_replicas(
    shard: ShardRecord, candidates: Candidates, incarnations: IncarnationTable, known: Container[Incarnation]
) -> frozenset[Incarnation]:
    """Return the unresponsive members of the in-sync set.

    A member in `known` stays in the result until it has reported its offset, because its heartbeat may resume
    before the report arrives.
    """
    reports = (
        incarnations.get(incarnation.node_id)
        for incarnation in shard.in_sync_set
        if incarnation not in candidates.reported
    )
    return frozenset(
        each.incarnation
        for each in reports
        if each is not None
        and each.incarnation in shard.in_sync_set
        and (each.is_unresponsive or each.incarnation in known)
    )


def _primary_and_in_sync(shard: ShardRecord) -> dict[NodeId, Incarnation]:
    """Return the primary and the members of the in-sync set, by node id."""
    return {
        incarnation.node_id: incarnation
        for incarnation in (shard.primary, *shard.in_sync_set)
        if incarnation is not None
    }


def _has_in_sync_candidate(shard: ShardRecord, candidates: Candidates) -> bool:
    """Whether the old primary's node or an in-sync node has reported. Any node qualifies if the cluster map
    names no primary incarnation.
    """
    in_map = _primary_and_in_sync(shard)
    return any(shard.primary is None or incarnation.node_id in in_map for incarnation in candidates.reported)


def _blocking_no_failover_replicas(
    shard: ShardRecord, candidates: Candidates, rules: FailoverRules
) -> frozenset[Incarnation]:
    """Return the barred replicas that block the failover because they have more data than every other
    candidate.

    In eventual mode they block the failover only while there is no other candidate, such as the restarted
    primary.
    """
    if not candidates.reported.keys() - candidates.barred:
        return candidates.barred
    best = candidates.reported[candidates.best(shard)]
    return frozenset(
        incarnation
        for incarnation in candidates.barred
        if rules.ack_replicas and is_ahead(candidates.reported[incarnation], best)
    )


def _may_hold_unique_writes(
    member: MemberRecord,
    in_map: Mapping[NodeId, Incarnation],
    candidates: Candidates,
    incarnations: IncarnationTable,
    rules: FailoverRules,
) -> bool:
    """Whether this node may be alive and hold acknowledged writes that no other node has."""
    if not rules.ack_replicas:
        return False
    if (incarnation := in_map.get(member.node_id)) is not None:
        return incarnations.may_be_alive(incarnation, member.host_id)
    if rules.is_replicated:
        # The shard has continued without this node, and must not depend on it again after a restart.
        return False
    # If the whole in-sync set is gone, the writes that it had in memory may still be on a former member's
    # disk.
    has_in_sync_report = any(
        in_map.get(incarnation.node_id) == incarnation for incarnation in candidates.reported
    )
    return not has_in_sync_report and not incarnations.is_reporting(member.host_id)


def _discard_leftovers(
    suspects: Mapping[Incarnation, bool],
    members: Sequence[MemberRecord],
    fences: tuple[NodeDirective, ...],
) -> Decision:
    """Direct the confirmed `suspects` to restart empty, and wait for the settings of the rest."""
    names = ", ".join(sorted(display_names(members)[each.node_id] for each in suspects))
    discards = (
        NodeDirective(incarnation=each, discards_leftovers=True)
        for each, is_confirmed in suspects.items()
        if is_confirmed
    )
    return Decision(directives=(*fences, *discards), waits_for=f"{names} to apply the persistence settings")


def _promote_best(
    shard: ShardRecord,
    members: Sequence[MemberRecord],
    candidates: Candidates,
    incarnations: IncarnationTable,
    rules: FailoverRules,
) -> Decision:
    """Promote the best candidate. If it holds old values of a cache, direct it to restart empty instead."""
    best = candidates.best(shard)
    data = candidates.reported[best]
    end = None if shard.primary is None else incarnations.final_position_of(shard.primary)
    may_lag = best not in candidates.eligible and not rules.ack_replicas
    if not rules.accepts_loss and (
        is_outdated_shutdown_file(best.node_id, data, shard, end)
        or (may_lag and is_outdated_cache_replica(best, data, shard, end))
    ):
        return Decision(
            directives=(NodeDirective(incarnation=best, discards_leftovers=True),),
            waits_for=f"{display_names(members)[best.node_id]} to discard its outdated cache",
        )
    change = PromotePrimary.of(shard, best, candidates.initial_in_sync_set(best, rules))
    return Decision(
        change=change,
        offsets={incarnation.node_id: data.offset for incarnation, data in candidates.reported.items()},
    )


def _backoff_ms(early_crashes: int) -> int:
    return backoff_delay(BACKOFF_INITIAL_MS, BACKOFF_MAX_MS, early_crashes - 1) if early_crashes else 0
