"""This node's copy of its shard's data: reports its replication state and executes the coordinator's
directives.

Before a new primary is promoted, every in-sync replica reports its offset and is fenced: it accepts nothing
more from the old primary. In a switchover, the primary first pauses writes. The fence and the pause end only
when the cluster map has a later version of the shard's entry, never by a timeout.
"""

import logging
from collections.abc import Awaitable, Callable, Sequence
from typing import Protocol

import trio

from pycluster.cluster.map.cluster_map import RunId
from pycluster.cluster.messages.incarnations import (
    ExportDirective,
    FinalPosition,
    NodeDirective,
    ReplicationState,
    SetProposal,
)
from pycluster.cluster.view import NodeRecord, ShardId
from pycluster.node._engine import Engine
from pycluster.node.persistence_default import is_cache_node, persistence_default
from pycluster.node.process.turns import TurnNotifier
from pycluster.node.replication.backfill_monitor import BackfillMonitor
from pycluster.node.replication.data_origin import DataOrigin
from pycluster.node.replication.misconf import disk_delays, write_rejection_reason
from pycluster.node.replication.reachability import ReachabilityProber
from pycluster.node.replication.remote_set import RemoteSet, configured_mode
from pycluster.node.replication.shard_persistence import ShardSaver, has_persistence
from pycluster.node.replication.slot_export import SlotExport
from pycluster.runtime import clock
from pycluster.runtime.shard_kind import PersistenceDefault

log = logging.getLogger(__name__)

NO_FAILOVER_SETTING = "cluster-replica-no-failover"
STREAM_IDLE_TIMEOUT_S = 0.02
"""A replication stream that is idle for this long is considered drained, even without EOF."""
PROPOSAL_POLL_INTERVAL_S = 0.005
AOF_POLL_INTERVAL_S = 0.02
PUBLISHER_PAUSE_TIMEOUT_S = 0.5
"""How long a switchover waits for the other nodes to pause their publishers. One of them may hang."""


class ReplicationLink(Protocol):
    """The node's replication link to its primary."""

    @property
    def linked_run_id(self) -> RunId | None:
        """The connected primary's run id. Empty if the primary reported no run id, and None if there is no
        link.
        """

    def stand_by(self) -> None:
        """Stop replicating."""


class ShardState:
    """Reports the node's replication state, and executes directives while :meth:`run` is running.

    Args:
        engine: The node's engine.
        link: The replication link, which is disconnected when the node is fenced.
        turns: Used to recheck the engine after each event-loop iteration.
        origin: Tracks which shard the data came from.
        written_ms: When the files that the node loads were last modified, or None if there are none.
        drain_clients: Called before writes are paused, to disconnect clients that cannot be redirected.
        export: Exports slots to other shards. None on a node without slots.
    """

    def __init__(
        self,
        engine: Engine,
        link: ReplicationLink,
        turns: TurnNotifier,
        origin: DataOrigin,
        written_ms: int | None = None,
        drain_clients: Callable[[], Awaitable[None]] = trio.lowlevel.checkpoint,
        export: SlotExport | None = None,
    ) -> None:
        self._export = export
        self._drain_clients = drain_clients
        self._origin = origin
        self._engine = engine
        self._link = link
        self._turns = turns
        self._written_ms = written_ms
        self._is_linked = self._has_synced = self._has_rejoined = False
        self._is_loaded = self._is_primary = False
        self._primary_run_id: RunId | None = None
        self._entry_version = 0
        self._shard_id = ""
        self._in_sync_set: tuple[RunId, ...] = ()
        self._fence_version = 0
        self._candidate_version = 0
        self._pause_version = 0
        self._next_in_sync_set: tuple[RunId, ...] = ()
        self._remote_set = RemoteSet(engine)
        self._is_stopping = False
        self._directive: NodeDirective | None = None
        self._directive_received = trio.Event()
        self._incomplete_aof_reported = trio.Event()
        self.reachability = ReachabilityProber()
        self.saver = ShardSaver(engine)
        self.settings_version: int | None = None
        self.files_settings_version: int | None = None
        self.obsolete_cutoff = (0, 0)
        self.has_damaged_files = False
        """Whether a file could not be loaded, and no primary has replaced its data yet."""
        self.is_repaired = False
        """Whether the data is from a repaired file, and the node has not rejoined its shard yet."""
        self.is_from_shutdown = False
        """Whether the data is from a cache's clean stop, and the node has not rejoined its shard yet."""
        self.last_stop: FinalPosition | None = None
        """The position that the node saved at the last full stop, until it has rejoined its shard."""
        self.discard_requested = trio.Event()
        """Set when the coordinator has found that the loaded data is a leftover."""
        self.backfills = BackfillMonitor(engine)
        self.changed = trio.Event()
        """Set, and then replaced, when the result of :meth:`replication_state` may have changed."""

    @property
    def is_loaded(self) -> bool:
        """Whether the node has loaded its files."""
        return self._is_loaded

    @property
    def is_fenced(self) -> bool:
        """Whether the node is fenced, so that it must not replicate from any primary."""
        return bool(self._fence_version)

    @property
    def is_settled(self) -> bool:
        """Whether the shard has a primary and no failover or switchover is in progress."""
        return self._primary_run_id is not None and not (self._fence_version or self._pause_version)

    @property
    def shard_id(self) -> ShardId:
        """The node's shard. Empty before the first view."""
        return self._shard_id

    @property
    def is_awaited(self) -> bool:
        """Whether this node is a replica for which its primary's writes may wait."""
        return self._remote_set.is_awaited

    def set_stopping(self, is_stopping: bool) -> None:
        """Report whether this replica is shutting down, so that it leaves the in-sync set."""
        self._is_stopping = is_stopping
        self._notify_changed()

    def replication_state(self) -> ReplicationState | None:
        """Return the replication state to report to the bus, or None while files are loading."""
        if not self._is_loaded:
            return None
        state = self._engine.replication()
        is_loading = bool(state.get("is_loading_snapshot"))
        is_syncing, probe = is_loading or state.get("link") == "loading", self.reachability.report
        is_persistent = has_persistence(self._engine)
        has_aof = self._engine.config_get("appendonly")["appendonly"] == "yes"
        evicts_any_key = is_cache_node(self._engine)
        if self._origin.is_foreign or self.has_damaged_files:
            # The data is incomplete or from another shard, so report no replication position.
            return ReplicationState(
                mode=configured_mode(self._engine),
                fence_version=self._fence_version,
                pause_version=self._pause_version,
                entry_version=self._entry_version,
                is_syncing=is_syncing,
                probe=probe,
                is_memory_only=not is_persistent and not self._engine.dbsize(),
                has_aof=has_aof,
                has_damaged_files=self.has_damaged_files,
                evicts_any_key=evicts_any_key,
                settings_version=self.settings_version,
            )
        data_version, history, offset, _ = state["place"]
        if is_aof_incomplete := self._engine.is_aof_base_missing:
            self._incomplete_aof_reported.set()
        return ReplicationState(
            upstream_run_id=self._primary_run_id if state.get("link") == "up" else None,
            replication_id=history,
            offset=offset,
            data_version=data_version,
            # The number of keys is unknown until the snapshot is loaded, but the node is not empty.
            keys_count=1 if is_loading else self._engine.dbsize(),
            written_unix_ms=self._written_ms,
            fence_version=self._fence_version,
            pause_version=self._pause_version,
            paused_keys_count=state["stored_keys"] if self._pause_version else None,
            needs_full_sync=state["needs_full_sync"],
            caught_up_set=self._next_in_sync_set,
            mode=configured_mode(self._engine),
            proposal=self._remote_set.proposal,
            is_proposal_confirmed=self._remote_set.is_confirmed,
            is_stopping=self._is_stopping,
            export=None if self._export is None else self._export.report(),
            entry_version=self._entry_version,
            write_error=write_rejection_reason(self._engine),
            delays=disk_delays(self._engine),
            no_failover=self._engine.config_get(NO_FAILOVER_SETTING)[NO_FAILOVER_SETTING] == "yes",
            up_to_date_replicas=tuple(state["counting"]) if state["role"] == "primary" else (),
            is_syncing=is_syncing,
            probe=probe,
            backfill=self.backfills.read(),
            save=self.saver.report,
            is_memory_only=not is_persistent and (self._has_synced or self._written_ms is None),
            has_persistence=is_persistent,
            has_aof=has_aof,
            is_aof_incomplete=is_aof_incomplete,
            is_live_cache=self._is_live_cache,
            is_repaired=self.is_repaired,
            is_from_shutdown=self.is_from_shutdown,
            last_stop=self.last_stop,
            files_settings_version=self.files_settings_version,
            obsolete_version=self.obsolete_cutoff[0],
            obsolete_offset=self.obsolete_cutoff[1],
            evicts_any_key=evicts_any_key,
            settings_version=self.settings_version,
        )

    @property
    def _is_live_cache(self) -> bool:
        return self._has_rejoined and persistence_default(self._engine) is PersistenceDefault.CACHE

    def report_state_change(self) -> None:
        """Report the new state after the replication link went up or down, loading finished or settings
        changed.
        """
        self._update_from_link()
        self._notify_changed()

    def _update_from_link(self) -> None:
        is_linked = self._engine.replication().get("link") == "up"
        # If the link is to an incarnation other than the cluster map's primary, that incarnation has reported
        # its own data version.
        is_linked_to_primary = is_linked and self._link.linked_run_id in ("", self._primary_run_id)
        if self._is_loaded and (self._is_primary or is_linked_to_primary):
            self._engine.set_data_version(self._entry_version, self._shard_id)
        if is_linked or self._is_primary:
            self.files_settings_version, self.obsolete_cutoff = None, (0, 0)
            self.has_damaged_files = self.is_repaired = self.is_from_shutdown = False
            self._has_rejoined, self.last_stop = True, None
        if is_linked and not self._is_linked:
            self._has_synced = True
            self._origin.record_complete_copy()
        if self._is_linked and not is_linked:
            # The data in memory is now newer than the files that it was loaded from.
            self._written_ms = clock.unix_ms()
        self._is_linked = is_linked

    def _notify_changed(self) -> None:
        self.changed.set()
        self.changed = trio.Event()

    def handle_directive(self, directive: NodeDirective | ExportDirective) -> None:
        """Handle a directive from the coordinator. It replaces any pending directive of the same kind."""
        if isinstance(directive, ExportDirective):
            if self._export is not None:
                self._export.handle_directive(directive)
            return
        if directive.discards_leftovers:
            is_from_files = self.files_settings_version is not None or self.is_from_shutdown
            if is_from_files or (self._is_live_cache and not (self._is_linked or self._is_primary)):
                self.discard_requested.set()
            return
        if directive.save is not None:
            self.saver.handle_request(directive.save)
            return
        if directive.probe:
            self.reachability.request_probe_round(directive.probe)
            return
        self._directive = directive
        self._directive_received.set()

    def apply_shard_entry(
        self, entry_version: int, primary_run_id: RunId | None, in_sync_set: Sequence[RunId]
    ) -> None:
        """Apply the primary, the shard entry's version and the in-sync set from the cluster map."""
        if (primary_run_id, entry_version, tuple(in_sync_set)) == (
            self._primary_run_id,
            self._entry_version,
            self._in_sync_set,
        ):
            return
        if entry_version > self._entry_version:
            self._next_in_sync_set = ()
            self._engine.set_in_sync_replicas(in_sync_set)
        self._primary_run_id, self._entry_version, self._in_sync_set = (
            primary_run_id,
            entry_version,
            tuple(in_sync_set),
        )
        if entry_version > self._fence_version:
            self._fence_version = 0
        # Only report: the link may still be to the previous primary. `handle_role` is called after the link
        # is switched.
        self._notify_changed()

    def apply_record(self, record: NodeRecord, *, is_primary: bool) -> None:
        """Apply the shard's mode, last loss and in-sync replicas on other hosts from this node's record."""
        self._engine.set_last_loss(record.last_loss.unix_ms, record.last_loss.rollback_unix_ms)
        self._remote_set.apply_record(record, is_primary=is_primary)

    def handle_role(self, shard_id: ShardId, *, is_primary: bool) -> None:
        """Record the node's shard and whether it is the primary. Data from any other shard becomes
        obsolete.
        """
        was_foreign, self._is_primary, self._shard_id = self._origin.is_foreign, is_primary, shard_id
        if self._entry_version > self._candidate_version:
            self._engine.set_switchover_candidate(False)
        self._origin.record_shard(shard_id)
        if is_primary:
            self._origin.record_complete_copy()
        self._update_from_link()
        if self._origin.is_foreign is not was_foreign:
            self.report_state_change()

    def end_pause(self, entry_version: int) -> None:
        """Resume or redirect paused clients if the cluster map has a later version of the shard's entry."""
        if self._pause_version and entry_version > self._pause_version:
            self._pause_version = 0
            self._engine.resume_writes("handover")

    async def run(self) -> None:
        """Execute directives until cancelled. Start this after the node has loaded its files."""
        self._is_loaded = True
        self.report_state_change()
        async with trio.open_nursery() as tasks:
            tasks.start_soon(self._watch_aof)
            tasks.start_soon(self._execute_directives)

    async def _execute_directives(self) -> None:
        while True:
            await self._directive_received.wait()
            self._directive_received = trio.Event()
            directive, self._directive = self._directive, None
            if directive is None:
                continue
            if directive.proposal is not None:
                await self._confirm_proposal(directive.proposal)
            if directive.proposed_in_sync_set and directive.proposed_in_sync_set != self._next_in_sync_set:
                await self._extend_in_sync_set(directive.proposed_in_sync_set)
            if (
                directive.pause_version
                and directive.pause_version != self._pause_version
                and directive.pause_version >= self._entry_version
            ):
                await self._drain_clients()
                # The cluster map may have changed in the meantime.
                if directive.pause_version >= self._entry_version:
                    self._pause_version = directive.pause_version
                    self._engine.pause_writes("handover")
            if directive.fence_version and directive.fence_version != self._fence_version:
                await self._drain_stream(directive.until_offset)
                if (
                    directive.until_offset
                    and int(self._engine.replication()["offset"]) < directive.until_offset
                ):
                    # The link broke. The next link delivers the rest, and the directive is resent.
                    continue
                if directive.until_offset:
                    await self._pause_publishers(directive.fence_version)
                elif self._has_synced:
                    # This is a failover. The primary may have published since an abandoned switchover.
                    self._engine.drop_promotion_record()
                # The cluster map may have changed in the meantime.
                if directive.fence_version >= self._entry_version:
                    self._fence_version = directive.fence_version
                    self._link.stand_by()
                    self._compare_with_primary(directive)
                else:
                    self._engine.set_switchover_candidate(False)
            self.report_state_change()

    async def _watch_aof(self) -> None:
        """Report the new state whenever an incomplete AOF has become complete, until cancelled."""
        while True:
            await self._incomplete_aof_reported.wait()
            while self._engine.is_aof_base_missing:  # noqa: ASYNC110 - the engine has no event for this
                await trio.sleep(AOF_POLL_INTERVAL_S)
            self._incomplete_aof_reported = trio.Event()
            self._notify_changed()

    def _compare_with_primary(self, fence: NodeDirective) -> None:
        """Require a full sync if the paused primary has another number of keys at the same offset."""
        state = self._engine.replication()
        if state["offset"] == fence.until_offset and fence.keys_count not in (None, state["stored_keys"]):
            log.error(
                "refusing the promotion and requesting a full sync: this replica has %d keys at offset %d, "
                "but its primary has %d",
                state["stored_keys"],
                fence.until_offset,
                fence.keys_count,
            )
            self._engine.require_full_sync()

    async def _confirm_proposal(self, proposal: SetProposal) -> None:
        """Also wait for the proposed replicas, and return once one of them has every answered write."""
        if self._remote_set.accept(proposal) and not self._remote_set.poll():
            # The coordinator must learn of the proposal even if no replica confirms it, to withdraw it.
            self._notify_changed()
            while self._directive is None and not self._remote_set.poll():
                with trio.move_on_after(PROPOSAL_POLL_INTERVAL_S):
                    await self._directive_received.wait()

    async def _extend_in_sync_set(self, replicas: tuple[RunId, ...]) -> None:
        """Also require acknowledgements from these replicas, and wait until they have every previously
        confirmed write.
        """
        entry_version = self._entry_version
        self._engine.set_in_sync_replicas(self._in_sync_set, replicas)
        await self._turns.wait_until(
            lambda: (
                self._engine.is_confirmed_by(replicas)
                or self._directive is not None
                or self._entry_version != entry_version
            )
        )
        if self._entry_version == entry_version and self._engine.is_confirmed_by(replicas):
            self._next_in_sync_set = replicas

    async def _pause_publishers(self, entry_version: int) -> None:
        """Keep other shards from publishing while the proxies' subscriptions move to this node."""
        self._candidate_version = entry_version
        self._engine.set_switchover_candidate(True)
        with trio.move_on_after(PUBLISHER_PAUSE_TIMEOUT_S):
            await self._turns.wait_until(lambda: not self._engine.is_pausing_publishers)

    async def _drain_stream(self, until_offset: int) -> None:
        """Apply the primary's stream up to the offset `until_offset`, or until the stream is idle if
        `until_offset` is 0.
        """
        offset = -1

        def is_drained() -> bool:
            state = self._engine.replication()
            return state.get("link") != "up" or (until_offset > 0 and int(state["offset"]) >= until_offset)

        while not is_drained():
            current_offset = int(self._engine.replication()["offset"])
            if current_offset == offset and not until_offset:
                return
            offset = current_offset
            with trio.move_on_after(STREAM_IDLE_TIMEOUT_S):
                await self._turns.wait_until(is_drained)
