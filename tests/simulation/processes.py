"""A simulated node: a log of writes in place of the engine, with the rules of `node/` around it."""

from typing import TYPE_CHECKING

import attrs
from simulation.exports import Export, LogEntry, SlotDeletion, find_import, written_slots_in
from simulation.replica_lag import ReplicaLagTracker

from pycluster.bus.runner.watched_process import OffsetHistory
from pycluster.cluster.controller.progress import ProcessSample
from pycluster.cluster.map.cluster_map import ClusterMap, Incarnation, ShardRecord
from pycluster.cluster.messages.delays import DELAY_STEP_MS, NO_DELAYS, Delays, round_delay
from pycluster.cluster.messages.incarnations import (
    ExportDirective,
    ExportReport,
    NodeDirective,
    ProbeReport,
    ReplicationState,
    SetProposal,
)
from pycluster.cluster.view import SlotImport

if TYPE_CHECKING:
    from simulation.world import World


@attrs.define(eq=False)
class SimulatedNode:
    """One incarnation of a node.

    Attributes:
        log: The node's data: the ids of the writes that it has applied.
        acked: The log length that each replica has acknowledged, by run id.
        accepts_plain_port: Whether it accepts the clients of its shard's plain port.
        has_foreign_data: Whether its data still belongs to the shard that it was moved from.
        slots_pause_version: The version in which it was told to pause writes to `paused_slots`.
        data_version: The newest version of its shard's entry in which its data matched the primary's.
        promotion_offset: The length of its log when it became primary.
        flap_interval_ms: If not 0, its replication link breaks at this interval and transfers nothing.
        full_sync: The run id of the source of its full sync, and the time at which the sync completes.
        is_shutting_down: Whether it is shutting down and accepts no more writes.
        blocked_since: When the packets between it and its primary began to be dropped.
        unreachable_offset: The length of its log when, as a primary, it last failed a probe.
        is_in_disk_wait: Whether its event loop is blocked by the disk.
        resumed_at: When it last ran between two pauses of a throttle.
        written_at: When it accepted the write that the next one waits for, if writes wait for the disk.
        delays: The delays that it has last reported.
        proposal: The proposal that it has accepted as a primary.
        proposal_offset: The length of its log at that time.
        granted_offset: The length of its log up to which it would have granted locks, as a primary.
        is_stopping: Whether it is a replica that is shutting down.
        logged_offset: The length of its log that the kernel has in its AOF, as a primary.
        rewrite_ends_at: The earliest end of the rewrite that follows a full sync; None if there is none.
    """

    world: World
    incarnation: Incarnation
    host_id: str
    log: list[LogEntry]
    replication_id: str = ""
    written_ms: int | None = None
    is_stopped: bool = False
    is_in_disk_wait: bool = False
    resumed_at: float = float("-inf")
    written_at: float = float("-inf")
    delays: Delays = NO_DELAYS
    is_slow: bool = False
    has_replicated: bool = False
    is_alive: bool = True
    shard: ShardRecord | None = None
    is_primary: bool = False
    fence_version: int = 0
    pause_version: int = 0
    upstream_run_id: str | None = None
    proposed_in_sync_set: tuple[str, ...] = ()
    proposal: SetProposal | None = None
    proposal_offset: int = 0
    granted_offset: int = 0
    is_stopping: bool = False
    logged_offset: int = 0
    rewrite_ends_at: float | None = None
    acked: dict[str, int] = attrs.field(factory=dict)
    confirmed_offset: int = 0
    paused_at: float = 0.0
    stable_since: float = 0.0
    accepts_plain_port: bool = False
    has_foreign_data: bool = False
    cluster_map: ClusterMap | None = None
    export_directive: ExportDirective | None = None
    export: Export | None = None
    last_export_report: ExportReport | None = None
    slots_pause_version: int = 0
    paused_slots: frozenset[int] = frozenset()
    needs_cleanup: bool = False
    data_version: int = 0
    promotion_offset: int = 0
    loads_until: float = 0.0
    flap_interval_ms: float = 0.0
    full_sync: tuple[str, float] = ("", 0.0)
    rejects_writes: bool = False
    no_failover: bool = False
    is_shutting_down: bool = False
    blocked_since: float = float("inf")
    unreachable_offset: int = -1
    is_probing: bool = False
    probe: ProbeReport | None = None
    lag_tracker: ReplicaLagTracker = attrs.field(factory=ReplicaLagTracker)
    offset_history: OffsetHistory = attrs.field(factory=OffsetHistory)

    @property
    def is_running(self) -> bool:
        """Whether it makes progress. Freezing a host freezes all of its processes."""
        is_blocked = self.is_stopped or self.is_in_disk_wait
        return self.is_alive and not is_blocked and not self.world.hosts[self.host_id].is_stopped

    def sample(self) -> ProcessSample:
        """Return what its bus reads from the heartbeat page and the scheduler."""
        return ProcessSample(
            loop_counter=int(max(self.resumed_at, 0)),
            is_idle=self.is_running,
            is_suspended=self.is_stopped,
            is_in_disk_wait=self.is_in_disk_wait,
        )

    @property
    def write_stall_ms(self) -> float | None:
        """How long its clients' writes have been waiting for the disk, or None if they do not wait."""
        host, waited_ms = self.world.hosts[self.host_id], self.world.timeline.now - self.written_at
        return waited_ms if host.writes_wait_for_disk and waited_ms < host.disk_ms else None

    def measure_delays(self) -> bool:
        """Update :attr:`delays`, and return whether they have changed."""
        disk_ms = self.world.hosts[self.host_id].disk_ms if self.world.has_persistence else 0
        before, self.delays = self.delays, NO_DELAYS
        if disk_ms >= DELAY_STEP_MS:
            stall_ms = round_delay(int(self.write_stall_ms or 0))
            self.delays = Delays(write_stall_ms=stall_ms, disk_latency_ms=round_delay(int(disk_ms)))
        return self.delays != before

    @property
    def is_stable(self) -> bool:
        """Whether it and its host have been healthy for so long that the other hosts must know about it."""
        since = self.world.timeline.now - 3 * self.world.rules.node_timeout_ms
        host = self.world.hosts[self.host_id]
        return self.is_running and self.stable_since < since and host.is_unimpaired_since(since)

    def replication_state(self) -> ReplicationState | None:
        """Return the replication state that it reports, or None while it loads its files."""
        if self.is_loading:
            return None
        shard = self.shard
        entry_version = 0 if shard is None else shard.entry_version
        if self.has_foreign_data:
            return ReplicationState(
                has_aof=self.world.aof is not None,
                mode=self.world.mode,
                fence_version=self.fence_version,
                pause_version=self.pause_version,
                entry_version=entry_version,
            )
        is_caught_up = (
            bool(self.proposed_in_sync_set)
            and shard is not None
            and self._has_enough_acks(self.confirmed_offset, set(self.proposed_in_sync_set))
        )
        return ReplicationState(
            upstream_run_id=self.upstream_run_id,
            replication_id=self.replication_id,
            offset=len(self.log),
            # All keys are deleted at once only while clients are idle.
            keys_count=0 if self.log and isinstance(self.log[-1], SlotDeletion) else len(self.log),
            written_unix_ms=self.written_ms,
            fence_version=self.fence_version,
            pause_version=self.pause_version,
            caught_up_set=self.proposed_in_sync_set if is_caught_up else (),
            export=self.world.exports.report(self),
            entry_version=entry_version,
            data_version=self.data_version,
            up_to_date_replicas=self.lag_tracker.up_to_date if self.is_primary else None,
            write_error="disk full" if self.rejects_writes else "",
            delays=self.delays,
            no_failover=self.no_failover,
            probe=self.probe,
            has_persistence=self.world.has_persistence,
            has_aof=self.world.aof is not None,
            is_aof_incomplete=self.is_aof_incomplete,
            is_memory_only=not self.world.has_persistence and (self.has_replicated or not self.log),
            evicts_any_key=self.world.evicts_any_key,
            mode=self.world.mode,
            proposal=self.proposal,
            is_proposal_confirmed=self.is_proposal_confirmed,
            is_stopping=self.is_stopping,
        )

    @property
    def is_proposal_confirmed(self) -> bool:
        """Whether a proposed replica has every write that it had when it accepted the proposal."""
        return self.proposal is not None and self._has_any_ack(self.proposal_offset, self.proposal.run_ids)

    @property
    def was_unreachable(self) -> bool:
        """Whether, as a primary, it failed a probe and has acknowledged no later write. The delayed
        acknowledgement of an earlier write does not stop a failover that the probe has started.
        """
        return self.confirmed_offset <= self.unreachable_offset

    @property
    def is_aof_incomplete(self) -> bool:
        """Whether its files still have the data from before its last full sync."""
        return self.rewrite_ends_at is not None

    @property
    def is_loading(self) -> bool:
        """Whether it is still loading its files."""
        return self.world.timeline.now < self.loads_until

    def handle_cluster_map(self, cluster_map: ClusterMap) -> None:
        """Adopt a committed cluster map. The bus calls `handle_shard` first."""
        self.cluster_map = cluster_map
        found = find_import(cluster_map, self.export.import_id) if self.export is not None else None
        if self.slots_pause_version and self.may_resume(None if found is None else found[1]):
            self.slots_pause_version, self.paused_slots = 0, frozenset()
        if found is None:
            self.export = None

    def may_resume(self, slot_import: SlotImport | None) -> bool:
        """Whether the cluster map allows writes again to the slots that were paused for a migration."""
        return slot_import is None or slot_import.pause_version > self.slots_pause_version

    def adopt_history(self, primary: SimulatedNode) -> bool:
        """Take the primary's replication id and version if the log has reached the primary's promotion.

        Returns whether the replication id has changed.
        """
        previous_id = self.replication_id
        if len(self.log) >= primary.promotion_offset:
            self.replication_id = primary.replication_id
            self.data_version = max(self.data_version, primary.data_version)
        return self.replication_id != previous_id

    def handle_shard(self, shard: ShardRecord) -> None:
        """Adopt its shard's entry from the cluster map."""
        if self.shard is not None and shard.entry_version < self.shard.entry_version:
            return
        is_new = self.shard is None or shard.entry_version > self.shard.entry_version
        if self.shard is not None and self.shard.shard_id != shard.shard_id:
            self.has_foreign_data = True
        if self.is_primary and shard.is_replicated and self.shard and not self.shard.is_replicated:
            # These writes were answered under another mode.
            self.confirmed_offset = len(self.log)
        self.shard = shard
        is_primary = self.is_named_primary(shard)
        if is_primary and not self.is_primary:
            self.replication_id, self.upstream_run_id, self.has_replicated = (
                self.incarnation.run_id,
                None,
                True,
            )
            self.has_foreign_data = False
            self.promotion_offset, self.granted_offset = len(self.log), 0
            self.logged_offset = len(self.log)
            # Earlier primaries may have acknowledged all of these writes.
            self.confirmed_offset = len(self.log)
        self.is_primary = is_primary
        if is_primary:
            self.data_version = shard.entry_version
        self.needs_cleanup |= is_new
        if is_new:
            self.fence_version = self.pause_version = 0
            self.proposed_in_sync_set, self.proposal = (), None
        if self.upstream_run_id != shard.primary_run_id:
            self.disconnect_from_primary()
        if is_primary:
            self.accepts_plain_port = shard.plain_port > 0
            if shard.is_replicated:
                self._release_replies()
        else:
            self.close_plain_port()

    def is_named_primary(self, shard: ShardRecord) -> bool:
        """Whether the shard's entry names this exact incarnation as primary."""
        return shard.primary == self.incarnation

    def may_replicate_from(self, primary: SimulatedNode) -> bool:
        """Whether it may replicate from `primary`. Both must have an entry for the shard, and its own must
        name `primary`.
        """
        return (
            self.shard is not None and primary.shard is not None and primary.incarnation == self.shard.primary
        )

    def handle_directive(self, directive: NodeDirective | ExportDirective) -> None:
        """Carry out a directive from the coordinator."""
        if isinstance(directive, ExportDirective):
            self.export_directive = directive
            return
        shard = self.shard
        if shard is None:
            return
        if directive.probe:
            self.world.streams.probe(self, directive.probe)
            return
        if directive.pause_version >= shard.entry_version:
            self.close_plain_port()
            self.pause_version, self.paused_at = directive.pause_version, self.world.timeline.now
        if directive.proposed_in_sync_set:
            self.proposed_in_sync_set = directive.proposed_in_sync_set
        if directive.proposal is not None and self.may_accept(directive.proposal):
            self.proposal, self.proposal_offset = directive.proposal, len(self.log)
        if directive.fence_version >= shard.entry_version and self.fence_version != directive.fence_version:
            self.world.streams.drain(self)
            if not directive.until_offset or len(self.log) >= directive.until_offset:
                self.fence_version = directive.fence_version
                self.disconnect_from_primary()

    def may_accept(self, proposal: SetProposal) -> bool:
        """Whether this is the first proposal for the version of its shard's entry."""
        is_current = self.shard is not None and proposal.entry_version == self.shard.entry_version
        return self.is_primary and is_current and self.proposal is None

    def close_plain_port(self) -> None:
        """Stop accepting clients on the plain port."""
        self.accepts_plain_port = False

    def disconnect_from_primary(self) -> None:
        """Drop the link to the primary, and record that the data was current until now."""
        if self.upstream_run_id is not None:
            self.upstream_run_id, self.written_ms = None, int(self.world.timeline.now)

    @property
    def is_fenced(self) -> bool:
        """Whether it is fenced: it has reported its offset and waits for the next version of its shard's
        entry.
        """
        return bool(self.fence_version)

    @property
    def is_paused(self) -> bool:
        """Whether it has paused writes for a switchover."""
        return bool(self.pause_version)

    @property
    def may_write(self) -> bool:
        """Whether it accepts writes now: it is an unpaused primary and its host's lease is valid."""
        host = self.world.hosts[self.host_id]
        is_open = self.is_primary and not self.is_paused and not self.is_shutting_down
        return is_open and self.is_running and host.has_valid_lease

    def writable_slots(self) -> list[int | None]:
        """Return the slots that it accepts writes to now. None stands for the plain port."""
        if not self.may_write or self.shard is None or self.rejects_writes or self.write_stall_ms is not None:
            return []
        if self.shard.plain_port:
            return [None]
        return [slot for slot in sorted(written_slots_in(self.shard.slots)) if not self.is_paused_for(slot)]

    def is_paused_for(self, slot: int) -> bool:
        """Whether writes to `slot` are paused until its migration completes or the cluster map resumes
        them.
        """
        return slot in self.paused_slots

    def write(self, write_id: int) -> None:
        """Accept a write."""
        self.log.append(write_id)
        if self.world.aof is not None:
            self.world.aof.append(self)
        if self.world.hosts[self.host_id].writes_wait_for_disk:
            self.written_at = self.world.timeline.now
        if self.export is not None and self.world.slot_of[write_id] in self.export.slots:
            self.export.pending.append(write_id)
        self._release_replies()

    def handle_logged(self, length: int) -> None:
        """Record that the kernel has the first `length` entries of its log."""
        if self.is_alive and self.is_primary:
            self.logged_offset = max(self.logged_offset, length)
            if self.is_running:
                self._release_replies()

    @property
    def answered_offset(self) -> int:
        """The length of its log that it has answered as the primary of a Redis port."""
        is_replicated = self.shard is not None and self.shard.is_replicated
        return min(self.logged_offset, self.confirmed_offset) if is_replicated else self.logged_offset

    def handle_ack(self, run_id: str, length: int) -> None:
        """Record the log length that a replica has acknowledged."""
        if self.is_running and self.is_primary:
            was_confirmed = self.is_proposal_confirmed
            self.acked[run_id] = max(self.acked.get(run_id, 0), length)
            self._release_replies()
            if self.is_proposal_confirmed and not was_confirmed:
                host = self.world.hosts[self.host_id]
                host.deliver_state(self)
                host.run_core()

    def _release_replies(self) -> None:
        """Reply to the writes that enough replicas have acknowledged."""
        shard = self.shard
        if shard is not None and not self.world.ack_replicas and self.may_write:
            self._grant_locks(shard)
        if shard is None or not (self.world.ack_replicas or shard.is_replicated):
            return
        # In replicated mode, the rule alone must protect the writes, without help from the lease.
        if not shard.is_replicated and not self.world.hosts[self.host_id].has_valid_lease:
            return
        while self.confirmed_offset < len(self.log) and self._is_confirmed(shard, self.confirmed_offset + 1):
            self.confirmed_offset += 1
            entry = self.log[self.confirmed_offset - 1]
            # The source shard replies to imported writes.
            if isinstance(entry, int) and self.world.accepted_by[entry] == self.incarnation:
                self.world.invariants.handle_reply(self, entry)

    def _grant_locks(self, shard: ShardRecord) -> None:
        """Treat every write as a lock, whose reply waits for a replica on another host."""
        acked = (max(self.acked.get(each, 0) for each in ids) for ids in self.awaited_sets(shard) if ids)
        offset = min((len(self.log), *acked))
        if offset > max(self.granted_offset, self.promotion_offset):
            self.granted_offset = offset

    def _is_confirmed(self, shard: ShardRecord, length: int) -> bool:
        if self.world.logs_before_reply and length > self.logged_offset:
            return False
        if shard.is_replicated:
            return all(self._has_any_ack(length, run_ids) for run_ids in self.awaited_sets(shard))
        proposed = set(self.proposed_in_sync_set)
        return self._has_enough_acks(length, {each.run_id for each in shard.in_sync_set}) and (
            not proposed or self._has_enough_acks(length, proposed)
        )

    def awaited_sets(self, shard: ShardRecord) -> list[tuple[str, ...]]:
        """Return the committed and the proposed replicas on other hosts."""
        replicas = filter(None, map(self.world.process, shard.in_sync_set))
        committed = tuple(each.incarnation.run_id for each in replicas if each.host_id != self.host_id)
        return [committed] if self.proposal is None else [committed, self.proposal.run_ids]

    def _has_any_ack(self, length: int, run_ids: tuple[str, ...]) -> bool:
        return not run_ids or any(self.acked.get(run_id, 0) >= length for run_id in run_ids)

    def is_replicated(self, length: int, ack_replicas: int | None = None) -> bool:
        """Whether enough in-sync replicas have `length` entries of its log. In eventual mode, one is needed
        if there is any. Otherwise, `ack_replicas` overrides the configured number.
        """
        run_ids = (
            set() if self.shard is None else {incarnation.run_id for incarnation in self.shard.in_sync_set}
        )
        if not self.world.ack_replicas:
            return not run_ids or any(self.acked.get(run_id, 0) >= length for run_id in run_ids)
        if ack_replicas is not None:
            return sum(self.acked.get(run_id, 0) >= length for run_id in run_ids) >= ack_replicas
        return self._has_enough_acks(length, run_ids)

    def _has_enough_acks(self, length: int, run_ids: set[str]) -> bool:
        return sum(self.acked.get(run_id, 0) >= length for run_id in run_ids) >= self.world.ack_replicas
