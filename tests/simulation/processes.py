"""A simulated node: a log of writes in place of the engine, with the rules of `node/` around it."""

from typing import TYPE_CHECKING

import attrs
from simulation.exports import Entry, Export, Removed, find_import, written
from simulation.measures import Counting

from pycluster.bus.runner.watched_process import OffsetHistory
from pycluster.cluster.map.cluster_map import ClusterMap, Incarnation, ShardRecord
from pycluster.cluster.messages.incarnations import (
    ExportDirective,
    ExportReport,
    NodeDirective,
    ProbeReport,
    ReplicationState,
)
from pycluster.cluster.view import SlotImport

if TYPE_CHECKING:
    from simulation.world import World


@attrs.define(eq=False)
class Process:
    """One incarnation of a node.

    Attributes:
        log: The node's data: the ids of the writes that it has applied.
        acked: The log length that each replica has acknowledged, by run id.
        accepts: Whether it accepts the clients of its shard's plain port.
        is_foreign: Whether its data still belongs to the shard that it was moved from.
        slots_paused: The version in which it was told to pause writes to `paused_slots`.
        version: The newest version of its shard's entry in which its data matched the primary's.
        began_at: The length of its log when it became primary.
        flaps_ms: If not 0, its replication link breaks at this interval and transfers nothing.
        sync: The run id of the source of its full sync, and the time at which the sync completes.
        has_parted: Whether it is shutting down and accepts no more writes.
        blocked_since: When the packets between it and its primary began to be dropped.
        was_unreachable: Whether, as a primary, it failed a probe and has acknowledged no write since.
    """

    world: "World"
    incarnation: Incarnation
    host_id: str
    log: list[Entry]
    history: str = ""
    written_ms: int | None = None
    is_stopped: bool = False
    is_slow: bool = False
    has_taken_part: bool = False
    is_alive: bool = True
    shard: ShardRecord | None = None
    leads: bool = False
    sealed: int = 0
    paused: int = 0
    follows: str | None = None
    copies: tuple[str, ...] = ()
    acked: dict[str, int] = attrs.field(factory=dict)
    confirmed: int = 0
    paused_at: float = 0.0
    steady_since: float = 0.0
    accepts: bool = False
    is_foreign: bool = False
    cluster_map: ClusterMap | None = None
    export_directive: ExportDirective | None = None
    export: Export | None = None
    export_told: ExportReport | None = None
    slots_paused: int = 0
    paused_slots: frozenset[int] = frozenset()
    is_untidy: bool = False
    version: int = 0
    began_at: int = 0
    loads_until: float = 0.0
    flaps_ms: float = 0.0
    sync: tuple[str, float] = ("", 0.0)
    refuses: bool = False
    no_failover: bool = False
    has_parted: bool = False
    blocked_since: float = float("inf")
    was_unreachable: bool = False
    is_probing: bool = False
    probe: ProbeReport | None = None
    counting: Counting = attrs.field(factory=Counting)
    past: OffsetHistory = attrs.field(factory=OffsetHistory)

    @property
    def is_running(self) -> bool:
        """Whether it makes progress. Freezing a host freezes all of its processes."""
        return self.is_alive and not self.is_stopped and not self.world.hosts[self.host_id].is_stopped

    @property
    def is_steady(self) -> bool:
        """Whether it and its host have been healthy for so long that the other hosts must know about it."""
        host = self.world.hosts[self.host_id]
        since = max(self.steady_since, host.steady_since)
        return (
            self.is_running
            and host.is_well
            and self.world.timeline.now - since > 3 * self.world.rules.node_timeout_ms
        )

    def data(self) -> ReplicationState | None:
        """Return the replication state that it reports, or None while it loads its files."""
        if self.is_loading:
            return None
        shard = self.shard
        version = 0 if shard is None else shard.entry_version
        if self.is_foreign:
            return ReplicationState(
                fence_version=self.sealed, pause_version=self.paused, entry_version=version
            )
        are_there = bool(self.copies) and shard is not None and self._enough(self.confirmed, set(self.copies))
        return ReplicationState(
            upstream_run_id=self.follows,
            replication_id=self.history,
            offset=len(self.log),
            # All keys are deleted at once only while clients are idle.
            keys_count=0 if self.log and isinstance(self.log[-1], Removed) else len(self.log),
            written_unix_ms=self.written_ms,
            fence_version=self.sealed,
            pause_version=self.paused,
            caught_up_set=self.copies if are_there else (),
            supports_migration=True,
            export=self.world.exports.report(self),
            entry_version=version,
            data_version=self.version,
            up_to_date_replicas=self.counting.runs if self.leads else None,
            write_error="disk full" if self.refuses else "",
            no_failover=self.no_failover,
            probe=self.probe,
        )

    @property
    def is_loading(self) -> bool:
        """Whether it is still loading its files."""
        return self.world.timeline.now < self.loads_until

    def handle_cluster_map(self, cluster_map: ClusterMap) -> None:
        """Adopt a committed cluster map. The bus calls `handle_shard` first."""
        self.cluster_map = cluster_map
        found = find_import(cluster_map, self.export.number) if self.export is not None else None
        if self.slots_paused and self.may_resume(None if found is None else found[1]):
            self.slots_paused, self.paused_slots = 0, frozenset()
        if found is None:
            self.export = None

    def may_resume(self, known: SlotImport | None) -> bool:
        """Whether the cluster map allows writes again to the slots that were paused for a migration."""
        return known is None or known.pause_version > self.slots_paused

    def handle_shard(self, shard: ShardRecord) -> None:
        """Adopt its shard's entry from the cluster map."""
        if self.shard is not None and shard.entry_version < self.shard.entry_version:
            return
        is_new = self.shard is None or shard.entry_version > self.shard.entry_version
        if self.shard is not None and self.shard.shard_id != shard.shard_id:
            self.is_foreign = True
        self.shard = shard
        leads = self.is_named(shard)
        if leads and not self.leads:
            self.history, self.follows, self.has_taken_part = self.incarnation.run_id, None, True
            self.is_foreign = False
            self.began_at = len(self.log)
            # Earlier primaries may have acknowledged all of these writes.
            self.confirmed = len(self.log)
        self.leads = leads
        if leads:
            self.version = shard.entry_version
        self.is_untidy |= is_new
        if is_new:
            self.sealed = self.paused = 0
            self.copies = ()
        if self.follows != shard.primary_run_id:
            self.let_go()
        if leads:
            self.accepts = shard.plain_port > 0
        else:
            self.close_port()

    def is_named(self, shard: ShardRecord) -> bool:
        """Whether the shard's entry names this exact incarnation as primary."""
        return shard.primary == self.incarnation

    def may_follow(self, primary: "Process") -> bool:
        """Whether it may replicate from `primary`. Both must have an entry for the shard, and its own must name
        `primary`.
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
            self.close_port()
            self.paused, self.paused_at = directive.pause_version, self.world.timeline.now
        if directive.proposed_in_sync_set:
            self.copies = directive.proposed_in_sync_set
        if directive.fence_version >= shard.entry_version and self.sealed != directive.fence_version:
            self.world.streams.drain(self)
            if not directive.until_offset or len(self.log) >= directive.until_offset:
                self.sealed = directive.fence_version
                self.let_go()

    def close_port(self) -> None:
        """Stop accepting clients on the plain port."""
        self.accepts = False

    def let_go(self) -> None:
        """Drop the link to the primary, and record that the data was current until now."""
        if self.follows is not None:
            self.follows, self.written_ms = None, int(self.world.timeline.now)

    @property
    def takes_nothing(self) -> bool:
        """Whether it is fenced: it has reported its offset and waits for the next version of its shard's
        entry.
        """
        return bool(self.sealed)

    @property
    def has_paused(self) -> bool:
        """Whether it has paused writes for a switchover."""
        return bool(self.paused)

    @property
    def may_write(self) -> bool:
        """Whether it accepts writes now: it is an unpaused primary and its host's lease is valid."""
        host = self.world.hosts[self.host_id]
        is_open = self.leads and not self.has_paused and not self.has_parted
        return is_open and self.is_running and host.lease_lasts

    def places(self) -> list[int | None]:
        """Return the slots that it accepts writes to now. None stands for the plain port."""
        if not self.may_write or self.shard is None or self.refuses:
            return []
        if self.shard.plain_port:
            return [None]
        return [slot for slot in sorted(written(self.shard.slots)) if not self.is_paused_for(slot)]

    def is_paused_for(self, slot: int) -> bool:
        """Whether writes to `slot` are paused until its migration completes or the cluster map resumes
        them.
        """
        return slot in self.paused_slots

    def write(self, number: int) -> None:
        """Accept a write."""
        self.log.append(number)
        if self.export is not None and self.world.slot_of[number] in self.export.slots:
            self.export.waiting.append(number)
        self._confirm()

    def hear_acknowledgement(self, run_id: str, length: int) -> None:
        """Record the log length that a replica has acknowledged."""
        if self.is_running and self.leads:
            self.acked[run_id] = max(self.acked.get(run_id, 0), length)
            self._confirm()

    def _confirm(self) -> None:
        """Reply to the writes that enough replicas have acknowledged."""
        ack_replicas = self.world.ack_replicas
        shard = self.shard
        if not ack_replicas or shard is None or not self.world.hosts[self.host_id].lease_lasts:
            return
        members = {incarnation.run_id for incarnation in shard.in_sync_set}
        while self.confirmed < len(self.log) and self._enough(self.confirmed + 1, members):
            if self.copies and not self._enough(self.confirmed + 1, set(self.copies)):
                return
            self.confirmed += 1
            self.was_unreachable = False
            entry = self.log[self.confirmed - 1]
            # The source shard replies to imported writes.
            if isinstance(entry, int) and self.world.accepted_by[entry] == self.incarnation:
                self.world.invariants.handle_reply(self, entry)

    def has_confirmed(self, length: int) -> bool:
        """Whether enough in-sync replicas have `length` entries of its log. In eventual mode, one is needed
        if there is any.
        """
        runs = set() if self.shard is None else {incarnation.run_id for incarnation in self.shard.in_sync_set}
        if not self.world.ack_replicas:
            return not runs or any(self.acked.get(run_id, 0) >= length for run_id in runs)
        return self._enough(length, runs)

    def _enough(self, length: int, runs: set[str]) -> bool:
        return sum(self.acked.get(run_id, 0) >= length for run_id in runs) >= self.world.ack_replicas
