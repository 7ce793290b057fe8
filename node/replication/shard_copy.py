"""This node's copy of its shard: reports its worth, and carries out the coordinator's errands.

Before another run leads, every copy that counts shows how far it is, and takes nothing more from the old
owner. In a planned change the owner stops accepting writes first. Both last until the charter has a later
version of the shard's entry, never until some time has passed.
"""

import logging
from collections.abc import Awaitable, Callable, Mapping, Sequence
from typing import TYPE_CHECKING, Any, Protocol

import trio

from pycluster.cluster.charter.charter import RunId
from pycluster.cluster.messages.runs import Errand, ExportErrand, ExportReport, RunData
from pycluster.cluster.view import ShardId
from pycluster.node.process.turns import Turns
from pycluster.node.replication.data_origin import Origin
from pycluster.node.replication.reachability import Reachability
from pycluster.node.replication.refusals import reason_to_refuse
from pycluster.runtime import clock

if TYPE_CHECKING:
    from pycluster.node._engine import PauseReason

log = logging.getLogger(__name__)

NO_FAILOVER = "cluster-replica-no-failover"
REFUSALS_S = 1.0
"""How often a node looks whether it could write to its disk: then another one leads before long."""
STREAM_QUIET_S = 0.02
"""After this much silence, a stream has nothing more to give, even if its end has not been seen."""


class CopyingEngine(Protocol):
    """The part of the engine that a copy needs; see ``Engine``."""

    def replication(self) -> Mapping[str, Any]:
        """How replication stands."""

    def set_shard(self, shard_id: ShardId) -> None:
        """Name the shard within which settings are replicated."""

    def set_data_version(self, version: int, shard_id: ShardId) -> None:
        """Record that the data was the owner's in this version of that shard's entry."""

    def dbsize(self) -> int:
        """The number of keys."""

    def config_get(self, pattern: str) -> dict[str, str]:
        """Settings."""

    def info(self, *sections: str) -> dict[str, str]:
        """Fields of INFO."""

    def set_copies(self, sync_set: Sequence[str], next: Sequence[str] | None = None) -> None:
        """Have these runs confirm writes."""

    def is_confirmed_by(self, runs: Sequence[str]) -> bool:
        """Whether enough of these runs have all that was confirmed."""

    def pause_writes(self, reason: "PauseReason") -> int:
        """Pause writes."""

    def resume_writes(self, reason: "PauseReason") -> None:
        """End that pause."""


class Exporting(Protocol):
    """Sends slots to another shard; see ``SlotExport``."""

    def handle_errand(self, errand: ExportErrand) -> None:
        """Take an errand of the coordinator."""

    def report(self) -> ExportReport | None:
        """How far the export is."""


class StandingBy(Protocol):
    """The node's link with its primary."""

    @property
    def linked_run(self) -> RunId | None:
        """The run that the link is with, if it has named one; empty if not; None without a link."""

    def stand_by(self) -> None:
        """Follow no primary."""


class ShardCopy:
    """Reports on the copy, and carries out errands while :meth:`run` runs.

    Args:
        engine: The node's.
        link: Is cut when the copy has to stay as it is.
        turns: Tell when the engine may have made progress.
        origin: Knows which shard the data is from.
        written_ms: When the files that the node loads were written last; None if there are none.
        part: Called before writes are paused, to disconnect clients that could not be redirected.
        export: Sends slots to other shards; None in a node without slots.
    """

    def __init__(
        self,
        engine: CopyingEngine,
        link: StandingBy,
        turns: Turns,
        origin: Origin,
        written_ms: int | None = None,
        part: Callable[[], Awaitable[None]] = trio.lowlevel.checkpoint,
        export: Exporting | None = None,
    ) -> None:
        self._export = export
        self._part = part
        self._origin = origin
        self._engine = engine
        self._link = link
        self._turns = turns
        self._written_ms = written_ms
        self._is_linked = False
        self._is_loaded = self._leads = False
        self._owner: RunId | None = None
        self._entry_version = 0
        self._shard_id = ""
        self._sync_set: tuple[RunId, ...] = ()
        self._sealed = 0
        self._paused = 0
        self._copies: tuple[RunId, ...] = ()
        self._errand: Errand | None = None
        self._wanted = trio.Event()
        self.reachability = Reachability()
        self.changed = trio.Event()
        """Set, and replaced, when :meth:`data` may have changed."""

    @property
    def is_sealed(self) -> bool:
        """Whether the copy takes nothing from anybody."""
        return bool(self._sealed)

    @property
    def is_settled(self) -> bool:
        """Whether it is decided who leads the shard, and no change of that is under way."""
        return self._owner is not None and not (self._sealed or self._paused)

    def data(self) -> RunData | None:
        """What the copy is worth now; None while files are being loaded."""
        if not self._is_loaded:
            return None
        state = self._engine.replication()
        is_syncing, probe = state.get("link") == "loading", self.reachability.report
        if self._origin.is_foreign:
            # This data is not a copy of the shard's.
            return RunData(
                seal=self._sealed,
                pause=self._paused,
                entry_version=self._entry_version,
                is_syncing=is_syncing,
                probe=probe,
            )
        data_version, history, offset, _ = state["place"]
        return RunData(
            follows=self._owner if state.get("link") == "up" else None,
            history=history,
            offset=offset,
            data_version=data_version,
            keys_count=self._engine.dbsize(),
            written_unix_ms=self._written_ms,
            seal=self._sealed,
            pause=self._paused,
            copies=self._copies,
            moves_slots=self._export is not None,
            export=None if self._export is None else self._export.report(),
            entry_version=self._entry_version,
            refuses=reason_to_refuse(self._engine),
            no_failover=self._engine.config_get(NO_FAILOVER)[NO_FAILOVER] == "yes",
            counting=tuple(state["counting"]) if state["role"] == "primary" else (),
            is_syncing=is_syncing,
            probe=probe,
        )

    def handle_change(self) -> None:
        """The link with the owner went up or down, the data was loaded, or settings have changed."""
        self._follow_link()
        self._report()

    def _follow_link(self) -> None:
        is_linked = self._engine.replication().get("link") == "up"
        # If the link is with another run than the charter's owner, that run has told its data's version
        # itself.
        is_owners = is_linked and self._link.linked_run in ("", self._owner)
        if self._is_loaded and (self._leads or is_owners):
            self._engine.set_data_version(self._entry_version, self._shard_id)
        if is_linked and not self._is_linked:
            self._origin.handle_whole()
        if self._is_linked and not is_linked:
            # The data is newer than the files that it was loaded from.
            self._written_ms = clock.unix_ms()
        self._is_linked = is_linked

    def _report(self) -> None:
        self.changed.set()
        self.changed = trio.Event()

    def handle_errand(self, errand: Errand | ExportErrand) -> None:
        """Take an errand of the coordinator; the newest of each kind counts."""
        if isinstance(errand, ExportErrand):
            if self._export is not None:
                self._export.handle_errand(errand)
            return
        if errand.probe:
            self.reachability.request(errand.probe)
            return
        self._errand = errand
        self._wanted.set()

    def handle_entry(self, entry_version: int, owner: RunId | None, sync_set: Sequence[RunId]) -> None:
        """Take over the owner, its version of the shard's entry, and the sync set from the charter."""
        if (owner, entry_version, tuple(sync_set)) == (self._owner, self._entry_version, self._sync_set):
            return
        if entry_version > self._entry_version:
            self._copies = ()
            self._engine.set_copies(sync_set)
        self._owner, self._entry_version, self._sync_set = owner, entry_version, tuple(sync_set)
        if entry_version > self._sealed:
            self._sealed = 0
        # The link may still be with the previous owner: handle_role is called when that has changed.
        self._report()

    def handle_role(self, shard_id: ShardId, *, leads: bool) -> None:
        """The node leads or follows this shard; data of another shard is useless from now on."""
        was_foreign, self._leads, self._shard_id = self._origin.is_foreign, leads, shard_id
        self._engine.set_shard(shard_id)
        self._origin.handle_shard(shard_id)
        if leads:
            self._origin.handle_whole()
        self._follow_link()
        if self._origin.is_foreign is not was_foreign:
            self.handle_change()

    def end_pause(self, entry_version: int) -> None:
        """Let clients change data again, or be redirected: the charter has decided."""
        if self._paused and entry_version > self._paused:
            self._paused = 0
            self._engine.resume_writes("handover")

    async def run(self) -> None:
        """Carry out errands, until cancelled; to be started when the node's files are loaded."""
        self._is_loaded = True
        self.handle_change()
        while True:
            await self._wanted.wait()
            self._wanted = trio.Event()
            errand, self._errand = self._errand, None
            if errand is None:
                continue
            if errand.copies and errand.copies != self._copies:
                await self._widen(errand.copies)
            if errand.pause and errand.pause != self._paused and errand.pause >= self._entry_version:
                await self._part()
                # The charter may have decided meanwhile.
                if errand.pause >= self._entry_version:
                    self._paused = errand.pause
                    self._engine.pause_writes("handover")
            if errand.seal and errand.seal != self._sealed:
                await self._run_stream(errand.reach)
                if errand.reach and int(self._engine.replication()["offset"]) < errand.reach:
                    # The link has broken. The next one brings the rest, and the errand comes again.
                    continue
                # The charter may have decided meanwhile.
                if errand.seal >= self._entry_version:
                    self._sealed = errand.seal
                    self._link.stand_by()
            self.handle_change()

    async def report_refusals(self) -> None:
        """Report when the node begins to refuse writes, or accepts them again, until cancelled."""
        known = ""
        while True:
            reason = reason_to_refuse(self._engine)
            if reason != known:
                known = reason
                self.handle_change()
            await trio.sleep(REFUSALS_S)

    async def _widen(self, copies: tuple[RunId, ...]) -> None:
        """Have these copies confirm writes as well, and wait until they have all that was confirmed
        before."""
        entry_version = self._entry_version
        self._engine.set_copies(self._sync_set, copies)
        await self._turns.until(
            lambda: (
                self._engine.is_confirmed_by(copies)
                or self._errand is not None
                or self._entry_version != entry_version
            )
        )
        if self._entry_version == entry_version and self._engine.is_confirmed_by(copies):
            self._copies = copies

    async def _run_stream(self, reach: int) -> None:
        """Run what the owner has sent: up to an offset, or until nothing more comes."""
        offset = -1

        def is_there() -> bool:
            state = self._engine.replication()
            return state.get("link") != "up" or (reach > 0 and int(state["offset"]) >= reach)

        while not is_there():
            now = int(self._engine.replication()["offset"])
            if now == offset and not reach:
                return
            offset = now
            with trio.move_on_after(STREAM_QUIET_S):
                await self._turns.until(is_there)
