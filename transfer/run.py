"""Orchestrates an import: preflight checks, copy, replicate and compare, cut over, verify."""

from collections.abc import Mapping
from functools import partial

import attrs
import trio

from pycluster.client import AsyncCluster, ClusterError
from pycluster.node._engine import Engine
from pycluster.runtime import clock
from pycluster.transfer.changes import Changes
from pycluster.transfer.comparison import CHANGES_LARGE, Comparison, Proof
from pycluster.transfer.errors import ProofError, SourceError
from pycluster.transfer.freshness import Verifier, verify, verify_primaries
from pycluster.transfer.functions import copy_functions
from pycluster.transfer.heads import Heads
from pycluster.transfer.progress import Progress, State
from pycluster.transfer.sink import Sink
from pycluster.transfer.source import Batch, Source
from pycluster.transfer.survey import Survey, check_evictions, check_followed, survey
from pycluster.transfer.translation.stream import StreamCommand
from pycluster.transfer.translation.translate import Translator
from pycluster.transfer.translation.vocabulary import Vocabulary

LAG_BYTES_SMALL = 256 * 1024
"""Comparison starts once no source is further ahead than this, which takes a few milliseconds to apply."""
LOOK_INTERVAL_S = 0.25
PAUSE_SHARE_TO_CATCH_UP = 0.5
"""The fraction of the write pause in which the target must catch up. The rest is for verification."""


@attrs.frozen(kw_only=True)
class ImportPlan:
    """The options of an import.

    Attributes:
        tls: The ``tls-*`` settings for the replication link, or empty for plaintext.
        replace: Allow a target that has data. Keys with the same name are overwritten.
        follow: Keep replicating until the user stops the import.
        cut_over: Leave the source paused after verification, so that its clients can be switched to the
            cluster.
        pause_ms: The maximum duration of the write pause on the source.
    """

    user: str = ""
    password: str = attrs.field(default="", repr=False)
    tls: Mapping[str, str] = attrs.field(factory=dict)
    replace: bool = False
    follow: bool = False
    cut_over: bool = False
    pause_ms: int = 10_000


class Import:
    """A single import operation.

    Args:
        source, target: Connected clients for both sides.
        plan: The options.
        progress: The progress display.
        end_wanted: Set when the user wants to stop following.
    """

    def __init__(
        self,
        source: AsyncCluster[bytes],
        target: AsyncCluster[bytes],
        plan: ImportPlan,
        progress: Progress,
        end_wanted: trio.Event,
    ) -> None:
        self._source = source
        self._target = target
        self._plan = plan
        self._progress = progress
        self._end_wanted = end_wanted
        self._vocabulary = Vocabulary(source)
        self._sink = Sink(target, self._vocabulary)
        self._changes = Changes()

    async def run(self) -> Proof:
        """Run the import and return the verification result.

        Raises:
            TransferError: the import is not possible or failed. Keys already copied remain in the cluster.
            ClusterError: the source is not responding.
        """
        found = await survey(self._source, self._target, replace=self._plan.replace)
        table = await self._sink.command_table()
        plan, engine = self._plan, None
        if plan.tls:
            engine = Engine()
            engine.config_set({**plan.tls, "tls-replication": "yes"})
        sources = [
            Source(address, plan.user, plan.password, engine, say=self._progress.say)
            for address in found.primaries
        ]
        heads = Heads(self._source, sources)
        comparison = Comparison(
            self._source, self._target, self._changes, heads.reach, target_was_empty=not found.target_keys
        )
        async with trio.open_nursery() as tasks:
            for source in sources:
                translator = Translator(table, self._vocabulary, self._changes, may_flush=len(sources) == 1)
                tasks.start_soon(source.run, partial(self._take, translator))
            tasks.start_soon(self._show, heads, comparison, found)
            await self._prepare(heads, comparison, found)
            if self._plan.follow:
                self._progress.say("the cluster is replicating from the source; press Ctrl-C to cut over")
                await self._follow(heads, comparison, found)
            while (proof := await self._cut_over(heads, comparison, found)) is None:
                self._progress.say(
                    "deletions may have been missed during the write pause: writes have resumed, retrying"
                )
                await self._prepare(heads, comparison, found)
            await check_evictions(self._target, found)
            tasks.cancel_scope.cancel()
        return proof

    async def _take(self, translator: Translator, batch: Batch) -> None:
        await self._vocabulary.learn(item.args for item in batch.items if isinstance(item, StreamCommand))
        actions = [action for item in batch.items for action in translator.translate(item)]
        await self._sink.carry_out(actions, translator)

    async def _prepare(self, heads: Heads, comparison: Comparison, found: Survey) -> None:
        """Wait until the target has nearly caught up and its data has been verified."""
        while True:
            for source in heads.sources:
                await source.wait_snapshot_applied()
            await self._wait_near(heads)
            await check_evictions(self._target, found)
            gaps = self._gaps(heads)
            if comparison.is_due(gaps):
                if gaps and found.target_keys:
                    raise SourceError(
                        "deletions on the source were missed, because a replication link was down "
                        "for too long or slots were flushed, and the deleted keys cannot be "
                        "distinguished from the cluster's existing keys: run the import again"
                    )
                await comparison.compare_all(gaps)
            await comparison.settle()
            await self._wait_near(heads)
            if gaps == self._gaps(heads):
                return

    def _gaps(self, heads: Heads) -> int:
        """Return how many times the source may have deleted keys without the stream naming them."""
        return heads.resyncs + self._changes.slots_emptied

    async def _wait_near(self, heads: Heads) -> None:
        """Wait until the replication lag is at most `LAG_BYTES_SMALL`."""
        while True:
            lag_bytes = await heads.read()
            if lag_bytes is not None and lag_bytes <= LAG_BYTES_SMALL:
                return
            # Only the source knows its current offset, so it has to be polled.
            await trio.sleep(LOOK_INTERVAL_S)

    async def _follow(self, heads: Heads, comparison: Comparison, found: Survey) -> None:
        """Keep replicating until the user requests the cutover."""
        while not self._end_wanted.is_set():
            with trio.move_on_after(LOOK_INTERVAL_S):
                await self._end_wanted.wait()
            if len(self._changes) > CHANGES_LARGE or comparison.is_due(self._gaps(heads)):
                await self._prepare(heads, comparison, found)
        # Compare everything again: other clients may have written to the target, or it may have lost keys.
        comparison.forget()
        await self._prepare(heads, comparison, found)

    async def _cut_over(self, heads: Heads, comparison: Comparison, found: Survey) -> Proof | None:
        """Pause writes on the source and verify that the target has everything. Unpause on failure.

        Returns None if deletions may have been missed since the last full comparison.
        """
        pause_s = self._plan.pause_ms / 1_000
        started_ms = clock.monotonic_ms()
        self._progress.say(f"pausing writes on the source for at most {pause_s:g} s")
        keep_paused = False
        try:
            with trio.fail_after(pause_s):
                await self._pause(heads)
                with trio.move_on_after(pause_s * PAUSE_SHARE_TO_CATCH_UP) as catching_up:
                    await heads.reach()
                if catching_up.cancelled_caught:
                    raise ProofError(
                        "the cluster did not catch up during the write pause: try again with a longer --pause"
                    )
                if comparison.is_due(self._gaps(heads)):
                    return None
                if found.has_slots:
                    await check_followed(self._source, found.primaries)
                changes = heads.changes
                if await copy_functions(self._source, self._target):
                    self._progress.say("function libraries were copied")
                proof = await comparison.finish()
                # Some servers may have executed a write despite the pause.
                await heads.reach()
                if comparison.is_due(self._gaps(heads)):
                    return None
                if heads.changes != changes:
                    raise ProofError("the source accepted a write during the write pause: try again")
                await trio.to_thread.run_sync(self._check_current, heads, abandon_on_cancel=True)
            keep_paused = self._plan.cut_over
        except trio.TooSlowError as exc:
            raise ProofError(
                "verification took longer than the write pause: try again with a longer --pause"
            ) from exc
        finally:
            if not keep_paused:
                with trio.CancelScope(shield=True), trio.move_on_after(1):
                    await self._on_all(heads, "CLIENT", "UNPAUSE")
        paused_ms = clock.monotonic_ms() - started_ms
        for source in heads.sources:
            self._progress.say(f"{source.address}: both are at offset {source.applied_offset}")
        self._progress.say(f"verified {paused_ms} ms into the pause")
        return proof

    def _check_current(self, heads: Heads) -> None:
        """Check that the comparison ran between the current primaries of both sides. Blocking."""

        def check_sources(verifier: Verifier) -> None:
            for source in heads.sources:
                verifier.check_copy(source.address, source.applied_position)

        verify(self._source.options, check_sources)
        verify_primaries(self._target.options, self._target.primaries)

    async def _pause(self, heads: Heads) -> None:
        try:
            await self._on_all(heads, "CLIENT", "PAUSE", self._plan.pause_ms, "WRITE")
        except ClusterError as exc:
            raise SourceError(f"cannot pause writes on the source: {exc}") from exc

    async def _on_all(self, heads: Heads, *args: str | int) -> None:
        for source in heads.sources:
            await self._source.execute(*args, node=source.address, repeatable=True)

    async def _show(self, heads: Heads, comparison: Comparison, found: Survey) -> None:
        while True:
            if all(source.snapshot_applied for source in heads.sources):
                await heads.read()
            self._progress.show(self._state(heads, comparison, found))
            await trio.sleep(LOOK_INTERVAL_S)

    def _state(self, heads: Heads, comparison: Comparison, found: Survey) -> State:
        sources = heads.sources
        copying = not all(source.snapshot_applied for source in sources)
        return State(
            copying=copying,
            keys=sum(source.keys for source in sources),
            keys_total=found.source_keys,
            bytes_copied=sum(source.snapshot_bytes for source in sources),
            compared=comparison.keys_done,
            commands=sum(source.commands for source in sources),
            lag_bytes=0 if copying else heads.lag_bytes,
            dirty_keys=len(self._changes.dirty),
        )
