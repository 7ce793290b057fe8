"""A node as the simulator has it: a log of writes instead of an engine, and the rules of ``node/`` around
it."""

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
    """One run of a node.

    ``log`` is its data: the numbers of the writes it has run. ``acked`` is what it has heard of others' logs.
    ``accepts``: clients that come to its shard's plain port are its own. ``is_foreign``: its data is that of
    the shard that it has come from. ``slots_paused`` is the version in which it was asked to pause writes to
    ``paused_slots``. ``version`` is the newest of its shard's entry in which its data was the owner's, and
    ``began_at`` how much it had when it began to lead.
    Its link with the owner breaks every ``flaps_ms`` and brings nothing. ``sync``: from whom it gets all data
    anew, and until when. ``has_parted``: it ends, and accepts nothing more. ``blocked_since``: when the
    packets between it and its primary began to be dropped. ``was_unreachable``: as a primary, it failed a
    probe and has acknowledged no write since.
    """

    world: "World"
    run: Incarnation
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
        """Whether it gets on at all: a machine that stands still has all its processes stand still."""
        return self.is_alive and not self.is_stopped and not self.world.hosts[self.host_id].is_stopped

    @property
    def is_steady(self) -> bool:
        """Whether it and its host are well, and have been for long enough that others must know of it."""
        host = self.world.hosts[self.host_id]
        since = max(self.steady_since, host.steady_since)
        return (
            self.is_running
            and host.is_well
            and self.world.timeline.now - since > 3 * self.world.rules.node_timeout_ms
        )

    def data(self) -> ReplicationState | None:
        """What it says of its copy; nothing while it loads its files."""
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
            # All is removed at once only while clients write nothing.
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
            write_error="its disk is full" if self.refuses else "",
            no_failover=self.no_failover,
            probe=self.probe,
        )

    @property
    def is_loading(self) -> bool:
        """Whether it has yet to load its files."""
        return self.world.timeline.now < self.loads_until

    def handle_cluster_map(self, cluster_map: ClusterMap) -> None:
        """The bus says what counts; what it has of this shard comes first."""
        self.cluster_map = cluster_map
        found = find_import(cluster_map, self.export.number) if self.export is not None else None
        if self.slots_paused and self.may_resume(None if found is None else found[1]):
            self.slots_paused, self.paused_slots = 0, frozenset()
        if found is None:
            self.export = None

    def may_resume(self, known: SlotImport | None) -> bool:
        """Whether the charter lets it write again to slots that it has paused for an import."""
        return known is None or known.pause_version > self.slots_paused

    def handle_shard(self, shard: ShardRecord) -> None:
        """The bus says what the charter has of its shard."""
        if self.shard is not None and shard.entry_version < self.shard.entry_version:
            return
        is_new = self.shard is None or shard.entry_version > self.shard.entry_version
        if self.shard is not None and self.shard.shard_id != shard.shard_id:
            self.is_foreign = True
        self.shard = shard
        leads = self.is_named(shard)
        if leads and not self.leads:
            self.history, self.follows, self.has_taken_part = self.run.run_id, None, True
            self.is_foreign = False
            self.began_at = len(self.log)
            # Owners before may have confirmed all of it.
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
        """Whether the charter has this very run as the owner."""
        return shard.primary == self.run

    def may_follow(self, owner: "Process") -> bool:
        """Both say which version they have of their shard's entry when they connect."""
        return self.shard is not None and owner.shard is not None and owner.run == self.shard.primary

    def handle_directive(self, directive: NodeDirective | ExportDirective) -> None:
        """The coordinator wants something."""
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
        """Leave the clients of the plain port to another node."""
        self.accepts = False

    def let_go(self) -> None:
        """Its link with the owner ends; until now its data was current."""
        if self.follows is not None:
            self.follows, self.written_ms = None, int(self.world.timeline.now)

    @property
    def takes_nothing(self) -> bool:
        """Whether it has shown its offset, and waits for the next version of its shard's entry."""
        return bool(self.sealed)

    @property
    def has_paused(self) -> bool:
        """Whether it has handed over, or is about to."""
        return bool(self.paused)

    @property
    def may_write(self) -> bool:
        """Whether it accepts a write now: it leads, has not paused, and its host's lease lasts."""
        host = self.world.hosts[self.host_id]
        is_open = self.leads and not self.has_paused and not self.has_parted
        return is_open and self.is_running and host.lease_lasts

    def places(self) -> list[int | None]:
        """The slots that it accepts a write to now; None: the plain port."""
        if not self.may_write or self.shard is None or self.refuses:
            return []
        if self.shard.plain_port:
            return [None]
        return [slot for slot in sorted(written(self.shard.slots)) if not self.is_paused_for(slot)]

    def is_paused_for(self, slot: int) -> bool:
        """Whether writes to a slot wait until another shard has it, or the charter says otherwise."""
        return slot in self.paused_slots

    def write(self, number: int) -> None:
        """Accept a write."""
        self.log.append(number)
        if self.export is not None and self.world.slot_of[number] in self.export.slots:
            self.export.waiting.append(number)
        self._confirm()

    def hear_acknowledgement(self, run_id: str, length: int) -> None:
        """A copy says how far it is."""
        if self.is_running and self.leads:
            self.acked[run_id] = max(self.acked.get(run_id, 0), length)
            self._confirm()

    def _confirm(self) -> None:
        """Let replies leave for what enough copies have."""
        copies = self.world.copies
        shard = self.shard
        if not copies or shard is None or not self.world.hosts[self.host_id].lease_lasts:
            return
        members = {run.run_id for run in shard.in_sync_set}
        while self.confirmed < len(self.log) and self._enough(self.confirmed + 1, members):
            if self.copies and not self._enough(self.confirmed + 1, set(self.copies)):
                return
            self.confirmed += 1
            self.was_unreachable = False
            entry = self.log[self.confirmed - 1]
            # What came from another shard is answered there.
            if isinstance(entry, int) and self.world.accepted_by[entry] == self.run:
                self.world.invariants.handle_reply(self, entry)

    def has_confirmed(self, length: int) -> bool:
        """Whether enough copies that count have so much of its log: one in any mode, if there is one."""
        runs = set() if self.shard is None else {run.run_id for run in self.shard.in_sync_set}
        if not self.world.copies:
            return not runs or any(self.acked.get(run_id, 0) >= length for run_id in runs)
        return self._enough(length, runs)

    def _enough(self, length: int, runs: set[str]) -> bool:
        return sum(self.acked.get(run_id, 0) >= length for run_id in runs) >= self.world.copies
