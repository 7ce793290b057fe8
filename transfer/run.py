"""Orchestrates an import: preflight checks, copy, replicate and compare, cut over, verify."""

from collections.abc import Callable, Sequence
from contextlib import AsyncExitStack, closing
from functools import partial

import attrs
import trio

from pycluster.client import Address, AsyncCluster, ClusterError
from pycluster.runtime import clock
from pycluster.transfer.changes import ChangeTracker
from pycluster.transfer.comparison import PENDING_CHANGES_MAX, Comparison, VerificationResult
from pycluster.transfer.concurrency import gather, run_all
from pycluster.transfer.databases import connect_database
from pycluster.transfer.errors import SourceError, VerificationError
from pycluster.transfer.freshness import FreshnessVerifier, Position
from pycluster.transfer.functions import dump_functions, restore_functions
from pycluster.transfer.lag import LagTracker
from pycluster.transfer.persistence import PAUSE_EXPIRED_ERROR, TargetPersister
from pycluster.transfer.preflight import (
    PreflightResult,
    check_all_primaries_replicated,
    check_evictions,
    run_preflight,
)
from pycluster.transfer.prepared_check import PreparedCheck
from pycluster.transfer.progress import PlainProgress, ProgressState
from pycluster.transfer.replies import as_target_error
from pycluster.transfer.search.copier import BACKFILL_POLL_INTERVAL_S, MISSING_INDEX_HINT, IndexCopier
from pycluster.transfer.search.definitions import read_definitions
from pycluster.transfer.search.prefetch import PrefetchedReads
from pycluster.transfer.search.steps import run_async
from pycluster.transfer.sentinels import check_sentinels
from pycluster.transfer.sink import Sink
from pycluster.transfer.source import Batch, Source
from pycluster.transfer.translation.command_catalog import CommandCatalog
from pycluster.transfer.translation.commands import CommandTable
from pycluster.transfer.translation.databases import DatabaseSplitter
from pycluster.transfer.translation.stream import StreamCommand
from pycluster.transfer.translation.translate import Translator
from pycluster.transfer.wording import join_counted

LOW_LAG_BYTES_MAX = 256 * 1024
"""Comparison starts once no source is further ahead than this. Applying that much data takes a few
milliseconds.
"""
POLL_INTERVAL_S = 0.25
CATCH_UP_PAUSE_FRACTION = 0.5
"""The fraction of the write pause in which the target must catch up. The rest is for verification."""


@attrs.frozen(kw_only=True)
class ImportPlan:
    """The options of an import.

    Attributes:
        replace: Allow a target that has data. Keys with the same name are overwritten.
        follow: Keep replicating until the user stops the import.
        cut_over: Leave the source paused after verification, so that its clients can be switched to the
            cluster.
        pause_ms: The maximum duration of the write pause on the source.
    """

    user: str = ""
    password: str = attrs.field(default="", repr=False)
    replace: bool = False
    follow: bool = False
    cut_over: bool = False
    pause_ms: int = 10_000


@attrs.frozen
class _DatabaseImport:
    """The state of importing one database, shared by all sources."""

    sink: Sink
    changes: ChangeTracker
    comparison: Comparison


class Import:
    """A single import operation.

    Args:
        source, target: Connected clients for both sides.
        plan: The options.
        progress: The progress display.
        stop_requested: Set when the user wants to stop following.
    """

    # Set by `run`, after the preflight checks.
    _preflight: PreflightResult
    _lag: LagTracker
    _table: CommandTable

    def __init__(
        self,
        source: AsyncCluster[bytes],
        target: AsyncCluster[bytes],
        plan: ImportPlan,
        progress: PlainProgress,
        stop_requested: trio.Event,
    ) -> None:
        self._source = source
        self._target = target
        self._plan = plan
        self._progress = progress
        self._stop_requested = stop_requested
        self._catalog = CommandCatalog(source)
        self._databases: dict[int, _DatabaseImport] = {}
        self._opening_lock = trio.Lock()
        self._clients = AsyncExitStack()
        self._indexes = IndexCopier(plan.replace, lambda text: progress.report(f"warning: {text}"))
        self._are_indexes_listed = False
        self._source_reads, self._target_reads = PrefetchedReads(), PrefetchedReads()
        self._persister = TargetPersister(target.options)
        self._copied_positions: dict[Address, Position] = {}
        self._poll_lock = trio.Lock()
        self._pause_end_ms = 0

    async def run(self) -> VerificationResult:
        """Run the import and return the verification result.

        Raises:
            TransferError: the import is not possible or failed. Keys already copied remain in the cluster.
            ClusterError: the source is not responding.
        """
        with closing(self._persister):
            result = await self._copy_and_verify()
            await self._persist()
        return result

    async def _copy_and_verify(self) -> VerificationResult:
        self._preflight = await run_preflight(self._source, self._target, replace=self._plan.replace)
        if verdict := await trio.to_thread.run_sync(
            check_sentinels, self._source.options, self._preflight.primaries[0], abandon_on_cancel=True
        ):
            self._progress.report(verdict)
        self._table = await Sink(self._target, self._catalog).command_table()
        plan, ssl_context = self._plan, self._source.options.ssl_context
        sources = [
            Source(address, plan.user, plan.password, ssl_context, report=self._report_source_event)
            for address in self._preflight.primaries
        ]
        self._lag = LagTracker(self._source, sources)
        async with self._clients, trio.open_nursery() as tasks:
            # Fail before anything is copied if the target lacks a database.
            for number in (0, *self._preflight.databases):
                await self._open_database(number)
            # Created before the keys arrive, the indexes need no backfill.
            await self._copy_indexes()
            if reason := self._indexes.failure_reason:
                self._progress.report(f"warning: {reason}; {MISSING_INDEX_HINT}")
            for source in sources:
                tasks.start_soon(source.run, partial(self._apply_batch, DatabaseSplitter(self._catalog), {}))
            tasks.start_soon(self._show_progress)
            await self._sync_and_compare()
            if self._plan.follow:
                self._progress.report("the cluster is replicating from the source; press Ctrl-C to cut over")
                await self._replicate_until_cutover()
            while (result := await self._cut_over()) is None:
                self._progress.report(
                    "deletions may have been missed during the write pause: writes have resumed, retrying"
                )
                await self._sync_and_compare()
            tasks.cancel_scope.cancel()
        return result

    async def _persist(self) -> None:
        """Wait until the target has the data on disk. If that fails, end the pause of a cutover."""
        keep_paused = False
        try:
            for warning in await trio.to_thread.run_sync(
                self._persister.run, self._target.primaries, abandon_on_cancel=True
            ):
                self._progress.report(f"warning: {warning}")
            if self._plan.cut_over and clock.monotonic_ms() >= self._pause_end_ms:
                raise VerificationError(PAUSE_EXPIRED_ERROR)
            keep_paused = True
        finally:
            if self._plan.cut_over and not keep_paused:
                await self._resume_source_writes()

    def _report_source_event(self, text: str) -> None:
        # The snapshot's index definitions are skipped, but `_copy_indexes` reads them with commands.
        if not (self._are_indexes_listed and "skipped search index definitions" in text):
            self._progress.report(text)

    async def _copy_indexes(self) -> None:
        """Make the target's search indexes match the source's, and wait until they are complete."""
        definitions = await run_async(self._source, self._source_reads.wrap(read_definitions()))
        self._are_indexes_listed = definitions.is_listed
        with as_target_error("cannot create search indexes in the cluster"):
            await run_async(self._target, self._target_reads.wrap(self._indexes.copy(definitions)))
            # Only the target knows when its backfill ends, so it has to be polled.
            while await run_async(self._target, self._target_reads.wrap(self._indexes.is_backfilling())):  # noqa: ASYNC110
                await trio.sleep(BACKFILL_POLL_INTERVAL_S)

    async def _open_database(self, number: int) -> _DatabaseImport:
        """Return a database's state, connecting to it on first use. Raises TransferError."""
        if number in self._databases:
            return self._databases[number]
        async with self._opening_lock:
            if number not in self._databases:
                source = await self._connect("source", self._source, number)
                target = await self._connect("cluster", self._target, number)
                changes, was_empty = ChangeTracker(), not self._preflight.target_keys
                comparison = Comparison(
                    source, target, changes, self._lag.catch_up, target_was_empty=was_empty
                )
                self._databases[number] = _DatabaseImport(Sink(target, self._catalog), changes, comparison)
        return self._databases[number]

    async def _connect(self, side: str, client: AsyncCluster[bytes], number: int) -> AsyncCluster[bytes]:
        if number == 0:
            return client
        other = await connect_database(side, client, number)
        self._clients.push_async_callback(other.aclose)
        return other

    async def _apply_batch(
        self, splitter: DatabaseSplitter, translators: dict[int, Translator], batch: Batch
    ) -> None:
        """Apply a batch of one source. `translators` holds that source's translator for each database."""
        await self._catalog.prefetch(item.args for item in batch.items if isinstance(item, StreamCommand))
        for number, items in splitter.split(batch.items).items():
            database = await self._open_database(number)
            if number not in translators:
                may_flush = len(self._lag.sources) == 1
                translators[number] = Translator(self._table, self._catalog, database.changes, may_flush)
            translator = translators[number]
            actions = [action for item in items for action in translator.translate(item)]
            await database.sink.apply(actions, translator)

    @property
    def _comparisons(self) -> list[Comparison]:
        """The comparisons of the databases so far. The source may start using more databases at any time."""
        return [database.comparison for database in self._databases.values()]

    def _needs_full_comparison(self) -> bool:
        gaps = self._stream_gap_count()
        return any(comparison.needs_full_comparison(gaps) for comparison in self._comparisons)

    async def _sync_and_compare(self) -> None:
        """Wait until the target has nearly caught up and its data has been verified."""
        while True:
            for source in self._lag.sources:
                await source.wait_snapshot_applied()
            await self._wait_for_low_lag()
            await self._copy_indexes()
            await check_evictions(self._target, self._preflight)
            gaps = self._stream_gap_count()
            if gaps and self._preflight.target_keys:
                raise SourceError(
                    "deletions on the source were missed, because a replication link was down "
                    "for too long or slots were flushed, and the deleted keys cannot be "
                    "distinguished from the cluster's existing keys: run the import again"
                )
            for comparison in self._comparisons:
                if comparison.needs_full_comparison(gaps):
                    await comparison.compare_all(gaps)
            for comparison in self._comparisons:
                await comparison.converge()
            await self._wait_for_low_lag()
            if not self._needs_full_comparison():
                return

    def _stream_gap_count(self) -> int:
        """Return how many times the source may have deleted keys without naming the keys in the replication
        stream.
        """
        return self._lag.resync_count + self._databases[0].changes.slot_flushes

    async def _wait_for_low_lag(self) -> None:
        """Wait until the replication lag is at most `LOW_LAG_BYTES_MAX`."""
        while True:
            lag_bytes = await self._lag.poll()
            if lag_bytes is not None and lag_bytes <= LOW_LAG_BYTES_MAX:
                return
            # Only the source knows its current offset, so it has to be polled.
            await trio.sleep(POLL_INTERVAL_S)

    async def _replicate_until_cutover(self) -> None:
        """Keep replicating until the user requests the cutover."""
        while not self._stop_requested.is_set():
            with trio.move_on_after(POLL_INTERVAL_S):
                await self._stop_requested.wait()
            pending = sum(len(database.changes) for database in self._databases.values())
            if pending > PENDING_CHANGES_MAX or self._needs_full_comparison():
                await self._sync_and_compare()
        # Compare everything again: other clients may have written to the target, or it may have lost keys.
        for comparison in self._comparisons:
            comparison.reset()
        await self._sync_and_compare()

    async def _cut_over(self) -> VerificationResult | None:
        """Prepare the checks that both sides' primaries are current, then run `_verify_paused`."""
        with (
            closing(PreparedCheck(self._source.options, self._check_sources_current)) as source_check,
            closing(PreparedCheck(self._target.options, self._check_targets_current)) as target_check,
            closing(self._source_reads),
            closing(self._target_reads),
        ):
            # This reloads the slots, so that the functions reach every primary.
            await self._target.execute_all("PING")
            # Otherwise, a first heartbeat during the pause would cause this lookup.
            await self._catalog.prefetch([(b"PING",), (b"REPLCONF", b"GETACK", b"*")])
            self._record_positions()
            await gather(_run_in_thread, [source_check.prepare, target_check.prepare])
            for reads, client in ((self._source_reads, self._source), (self._target_reads, self._target)):
                await _run_in_thread(partial(reads.connect, client.primaries[0], client.options))
            if self._plan.cut_over:
                await _run_in_thread(partial(self._persister.prepare, self._target.primaries))
            await self._sync_and_compare()
            return await self._verify_paused([source_check, target_check])

    async def _verify_paused(self, checks: Sequence[PreparedCheck]) -> VerificationResult | None:
        """Pause writes on the source and verify that the target has everything. Unpause on failure.

        Returns None if deletions may have been missed since the last full comparison.
        """
        pause_s = self._plan.pause_ms / 1_000
        async with self._poll_lock:
            started_ms = clock.monotonic_ms()
            self._pause_end_ms = started_ms + self._plan.pause_ms
        self._progress.report(f"pausing writes on the source for at most {pause_s:g} s")
        keep_paused = False
        try:
            with trio.fail_after(pause_s):
                await self._pause_source_writes()
                with trio.move_on_after(pause_s * CATCH_UP_PAUSE_FRACTION) as catching_up:
                    await self._lag.catch_up()
                if catching_up.cancelled_caught:
                    raise VerificationError(
                        "the cluster did not catch up during the write pause: try again with a longer --pause"
                    )
                if self._needs_full_comparison():
                    return None
                changes = self._lag.applied_command_count
                self._record_positions()
                functions = await dump_functions(self._source)
                await run_all(
                    self._check_source_slots,
                    partial(self._restore_functions, functions),
                    partial(gather, _run_in_thread, [self._source_reads.fetch, self._target_reads.fetch]),
                )
                await self._copy_indexes()
                first, *others = await gather(Comparison.finish, self._comparisons)
                # Some servers may have executed a write despite the pause.
                await self._lag.catch_up()
                if self._needs_full_comparison():
                    return None
                if self._lag.applied_command_count != changes:
                    raise VerificationError("the source accepted a write during the write pause: try again")
                await run_all(
                    *(partial(_run_in_thread, check.run) for check in checks),
                    partial(check_evictions, self._target, self._preflight),
                )
            if reason := self._indexes.failure_reason:
                raise VerificationError(f"all keys were copied, but {reason}; {MISSING_INDEX_HINT}")
            keep_paused = self._plan.cut_over
        except trio.TooSlowError as exc:
            raise VerificationError(
                "verification took longer than the write pause: try again with a longer --pause"
            ) from exc
        finally:
            if not keep_paused:
                await self._resume_source_writes()
        if names := self._indexes.copied_names:
            self._progress.report(f"search indexes were copied: {names}")
        if aliases := self._indexes.alias_descriptions:
            self._progress.report(f"index aliases were copied: {join_counted(aliases)}")
        paused_ms = clock.monotonic_ms() - started_ms
        for source in self._lag.sources:
            self._progress.report(f"{source.address}: both are at offset {source.applied_offset}")
        self._progress.report(f"verified {paused_ms} ms into the pause")
        return sum(others, first)

    async def _check_source_slots(self) -> None:
        if self._preflight.has_slots:
            await check_all_primaries_replicated(self._source, self._preflight.primaries)

    async def _restore_functions(self, payload: bytes) -> None:
        if payload:
            await restore_functions(self._target, payload)
            self._progress.report("function libraries were copied")

    def _check_sources_current(self, verifier: FreshnessVerifier) -> None:
        for address, position in self._copied_positions.items():
            verifier.check_copied_position(address, position)

    def _record_positions(self) -> None:
        """Record the positions to check. A later heartbeat would be ahead of the prefetched replies."""
        self._copied_positions = {each.address: each.applied_position for each in self._lag.sources}

    def _check_targets_current(self, verifier: FreshnessVerifier) -> None:
        for primary in self._target.primaries:
            verifier.check_primary(primary)

    async def _pause_source_writes(self) -> None:
        try:
            await self._execute_on_sources("CLIENT", "PAUSE", self._plan.pause_ms, "WRITE")
        except ClusterError as exc:
            raise SourceError(f"cannot pause writes on the source: {exc}") from exc

    async def _resume_source_writes(self) -> None:
        self._pause_end_ms = 0
        with trio.CancelScope(shield=True), trio.move_on_after(1):
            await self._execute_on_sources("CLIENT", "UNPAUSE")

    async def _execute_on_sources(self, *args: str | int) -> None:
        await gather(
            lambda node: self._source.execute(*args, node=node, repeatable=True), self._preflight.primaries
        )

    async def _show_progress(self) -> None:
        while True:
            # During the pause, a poll could occupy a connection and make the verification open another one.
            async with self._poll_lock:
                is_paused = clock.monotonic_ms() < self._pause_end_ms
                if not is_paused and all(source.snapshot_applied for source in self._lag.sources):
                    await self._lag.poll()
            self._progress.show(self._progress_state())
            await trio.sleep(POLL_INTERVAL_S)

    def _progress_state(self) -> ProgressState:
        sources = self._lag.sources
        copying = not all(source.snapshot_applied for source in sources)
        return ProgressState(
            copying=copying,
            keys=sum(source.keys for source in sources),
            keys_total=self._preflight.source_keys,
            bytes_copied=sum(source.snapshot_bytes for source in sources),
            compared=sum(comparison.keys_done for comparison in self._comparisons),
            commands=sum(source.commands for source in sources),
            lag_bytes=0 if copying else self._lag.lag_bytes,
            dirty_keys=sum(len(database.changes.dirty) for database in self._databases.values()),
        )


async def _run_in_thread(function: Callable[[], None]) -> None:
    await trio.to_thread.run_sync(function, abandon_on_cancel=True)
