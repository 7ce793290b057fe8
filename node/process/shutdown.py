"""Graceful node shutdown: hands the data to a replica or saves it to a file before the event loop stops.

A standalone node pauses writes for up to `shutdown-timeout` until its replicas have caught up, including
those in their first full sync. A cluster node's last report contains its final position and whether a file
holds that data, so a replica that is promoted while it shuts down still saves its data. If a cluster node
cannot write its data, it keeps serving until the next signal.
"""

import enum
import logging
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Protocol

import attrs
import trio

from pycluster.node._engine import Engine, EngineError
from pycluster.node.data_files.final_snapshot import mark_final
from pycluster.node.process.final_rewrite import FinalRewrite
from pycluster.node.process.turns import TurnNotifier

if TYPE_CHECKING:
    pass

log = logging.getLogger(__name__)

POLL_INTERVAL_S = 0.1
"""How often a saving node checks whether the save is still needed."""
RECONNECT_TIMEOUT_S = 5.0
"""How long a node whose save failed may take to connect to the new primary."""
PROMOTIONS_MAX = 2
"""How often a stopping node may be promoted before it saves its data instead of switching over. Nodes that
stop together would otherwise pass the role back and forth.
"""


class Cluster(Protocol):
    """The cluster operations that a shutdown needs. See ``ShutdownCoordinator``."""

    @property
    def is_cluster_stopping(self) -> bool:
        """Whether the entire cluster is stopping, in which case only `save` determines what is persisted."""

    @property
    def has_primary(self) -> bool:
        """Whether the shard's primary is determined."""

    @property
    def has_damaged_files(self) -> bool:
        """Whether the node lacks its data, because it could not load a file."""

    @property
    def cache_file_name(self) -> str | None:
        """The file that a cache with the default persistence writes at every stop. None for other nodes."""

    @property
    def restart_file_name(self) -> str | None:
        """The file for data that no other node has. The next incarnation loads this file. None means the
        regular RDB file.
        """

    async def switch_over(self, *, wait_for_sync: bool) -> str:
        """Switch over to a replica. Return an error message, or an empty string on success.

        With ``wait_for_sync``, the node keeps serving while a replica syncs.
        """

    async def leave_in_sync_set(self) -> None:
        """Report that this replica is stopping, so that no write waits for it."""

    def cancel_stop(self) -> None:
        """Let this node join the in-sync set again."""

    async def wait_for_stable_primary(self) -> None:
        """Wait for any change of primary in progress to finish."""

    async def leave(self, *, offset: int, is_persisted: bool) -> None:
        """Report this incarnation's final offset to the cluster, and whether its files hold all of its
        data.
        """


@attrs.frozen(kw_only=True)
class ShutdownRequest:
    """Shutdown options.

    Attributes:
        save: Whether to save all keys first. None saves if save points are configured or no other node has
            the data.
        force: Exit even if the save fails. :attr:`Shutdown.has_saved` holds the result.
        now: Do not wait for other nodes, so no switchover happens before the exit.
    """

    save: bool | None = None
    force: bool = False
    now: bool = False


class _HandoffResult(enum.Enum):
    """The outcome of trying to hand the primary role to another node."""

    PRIMARY_ELSEWHERE = enum.auto()
    """Another node is the primary."""
    DATA_ONLY_HERE = enum.auto()
    """This node is still the primary, or may have the only copy of the data."""
    ABORTED = enum.auto()
    """The shutdown was aborted."""


class Shutdown:
    """The shutdown procedure of one node. :attr:`may_exit` is set when the process may exit.

    While its cluster keeps running, a primary exits only after a switchover or after saving its data to a
    file.
    """

    def __init__(self, engine: Engine, turns: TurnNotifier, cluster: Cluster | None = None) -> None:
        self._cluster = cluster
        self._engine = engine
        self._turns = turns
        self._final_rewrite = FinalRewrite(engine, turns)
        self._abortable_waits: set[trio.CancelScope] = set()
        self._is_saving = self._has_dump = False
        self._paused_offset: int | None = None
        """Where this attempt paused writes. Later bytes of the stream only request acknowledgements."""
        self.was_refused = False
        """Whether the shutdown was cancelled because the save failed."""
        self.has_saved = True
        """False if the node is exiting without a save that was required."""
        self.may_exit = trio.Event()

    async def begin(self, request: ShutdownRequest) -> bool:
        """Shut the node down. Return False if it keeps running because the save failed or the shutdown was
        aborted.
        """
        if self._engine.is_loading or (self._cluster is not None and self._cluster.has_damaged_files):
            # Saving now would overwrite the complete files with partially loaded data.
            request = attrs.evolve(request, save=False, now=True)
        promotions = 0
        while not self.may_exit.is_set():
            self._paused_offset = None
            handoff = await self._hand_off(request, may_switch_over=promotions < PROMOTIONS_MAX)
            if handoff is _HandoffResult.ABORTED:
                return self._keep_running()
            if handoff is _HandoffResult.PRIMARY_ELSEWHERE and self._cluster is not None and not request.now:
                await self._cluster.leave_in_sync_set()
            is_persisted = await self._persist(request, handoff)
            if not is_persisted and await self._other_primary_has_data(request):
                is_persisted, handoff = True, _HandoffResult.PRIMARY_ELSEWHERE
            self.was_refused = not (is_persisted or request.force or self.may_exit.is_set())
            if self.was_refused:
                self._engine.resume_writes("shutdown")
                return self._keep_running()
            if self._cluster is not None and not request.now:
                await self._cluster.wait_for_stable_primary()
                if handoff is _HandoffResult.PRIMARY_ELSEWHERE and self._is_primary:
                    log.info("delaying shutdown: this node is the primary again")
                    promotions += 1
                    continue
            if not is_persisted and not self.may_exit.is_set():
                log.error("exiting without saving: writes since the last save are lost")
                self.has_saved = False
            await self._report_exit_to_cluster()
            await self._final_rewrite.add_snapshot()
            self.may_exit.set()
        return True

    def _keep_running(self) -> bool:
        """Withdraw the shutdown from the cluster, and return the result of `begin`."""
        if self._cluster is not None:
            self._cluster.cancel_stop()
        return False

    def exit_now(self) -> None:
        """Exit without waiting any longer."""
        self.has_saved = False
        self.may_exit.set()

    def abort(self) -> bool:
        """Abort the shutdown. Return False if the node is not waiting for replicas."""
        for wait in self._abortable_waits:
            wait.cancel()
        return bool(self._abortable_waits)

    @property
    def _is_primary(self) -> bool:
        return bool(self._engine.replication()["role"] == "primary")

    async def _hand_off(self, request: ShutdownRequest, *, may_switch_over: bool) -> _HandoffResult:
        """Switch over to a replica, or at least let the replicas catch up."""
        if self._cluster is not None and not request.now:
            await self._cluster.wait_for_stable_primary()
        if not self._is_primary:
            # While the shard has no primary, this node may have the only copy of the data.
            return (
                _HandoffResult.DATA_ONLY_HERE
                if self._cluster is not None and not self._cluster.has_primary
                else _HandoffResult.PRIMARY_ELSEWHERE
            )
        if request.now:
            return _HandoffResult.DATA_ONLY_HERE
        if self._cluster is not None:
            with trio.CancelScope() as wait:
                self._abortable_waits.add(wait)
                try:
                    problem = (
                        await self._cluster.switch_over(wait_for_sync=request.save is not False)
                        if may_switch_over
                        else "the other nodes are shutting down too"
                    )
                finally:
                    self._abortable_waits.remove(wait)
            if wait.cancelled_caught:
                log.info("shutdown aborted, continuing to serve")
                return _HandoffResult.ABORTED
            if not problem:
                return _HandoffResult.PRIMARY_ELSEWHERE
            log.info("cannot switch over to a replica: %s", problem)
            if self._must_persist(request):
                # The next incarnation loads everything from disk, so there is no need to wait for replicas.
                self._engine.pause_writes("shutdown")
                return _HandoffResult.DATA_ONLY_HERE
        if self._engine.replication()["replicas"] and not await self._wait_for_replicas():
            return _HandoffResult.ABORTED
        return _HandoffResult.DATA_ONLY_HERE

    def _must_persist(self, request: ShutdownRequest) -> bool:
        """Return whether the node must persist data that no other node has, regardless of the `save`
        setting.
        """
        return request.save is None and self._cluster is not None and not self._cluster.is_cluster_stopping

    async def _wait_for_replicas(self) -> bool:
        """Wait up to ``shutdown-timeout`` for the replicas to catch up. Return False if aborted."""
        timeout_s = int(self._setting("shutdown-timeout"))
        offset = self._paused_offset = self._engine.pause_writes("shutdown", ends_in_ms=timeout_s * 1_000)
        is_replicated = partial(self._engine.is_replicated, offset)
        if is_replicated() or not timeout_s:
            return True
        log.info("waiting up to %d s for replicas to catch up", timeout_s)
        with trio.CancelScope() as wait:
            self._abortable_waits.add(wait)
            try:
                with trio.move_on_after(timeout_s):
                    await self._turns.wait_until(is_replicated)
            finally:
                self._abortable_waits.remove(wait)
        if wait.cancelled_caught:
            log.info("shutdown aborted, continuing to serve")
            self._engine.resume_writes("shutdown")
        elif not is_replicated():
            log.warning("not all replicas have caught up")
        return not wait.cancelled_caught

    async def _persist(self, request: ShutdownRequest, handoff: _HandoffResult) -> bool:
        """Persist the data if that was requested or is required. Return False on failure."""
        if not await self._complete_append_only_file():
            return False
        saves_snapshot = bool(request.save or (request.save is None and self._setting("save")))
        if self._cluster is not None and request.save is not False and self._has_append_only_file:
            if await self._final_rewrite.is_aof_deleted():
                return await self._save(None)
            is_full_stop = self._cluster.is_cluster_stopping
            if await self._final_rewrite.run(saves_snapshot=saves_snapshot, is_full_stop=is_full_stop):
                return True
        cache_file = None if self._cluster is None or request.save is False else self._cluster.cache_file_name
        if saves_snapshot:
            # A cache does not load its regular RDB file.
            return await self._save(None) and (cache_file is None or await self._save(cache_file))
        if cache_file is not None:
            return await self._save(cache_file)
        skip_save = request.save is False or handoff is _HandoffResult.PRIMARY_ELSEWHERE
        if skip_save or self._has_append_only_file:
            return True
        if self._cluster is not None and self._must_persist(request):
            is_needed = partial(self._must_persist, request)
            return await self._save(self._cluster.restart_file_name, is_needed=is_needed)
        # If the AOF is enabled, writing it has failed, so it lacks writes that were acknowledged to clients.
        return self._setting("appendonly") != "yes"

    @property
    def _has_append_only_file(self) -> bool:
        """Whether an append-only file holds all of the data."""
        is_enabled = self._setting("appendonly") == "yes" and not self._engine.is_aof_base_missing
        return is_enabled and self._engine.info("persistence")["aof_last_write_status"] == "ok"

    async def _other_primary_has_data(self, request: ShutdownRequest) -> bool:
        """Return whether another primary has all of the data, in which case a failed save is harmless unless
        the save was explicitly requested.
        """
        if self._cluster is None or request.save or request.now:
            return False
        with trio.move_on_after(RECONNECT_TIMEOUT_S):
            while not (self._is_primary or self._cluster.is_cluster_stopping or self.may_exit.is_set()):
                if self._cluster.has_primary and self._engine.replication().get("link") == "up":
                    log.warning("exiting without saving: the current primary has all of the data")
                    return True
                await trio.sleep(POLL_INTERVAL_S)
        return False

    async def _complete_append_only_file(self) -> bool:
        """Write the AOF's base file if the next start would not find the data otherwise. Return False on
        failure.

        A new AOF, created by ``CONFIG SET appendonly yes`` or after a full sync, is valid only once its base
        is complete. It is completed even with NOSAVE, which applies only to the RDB file.
        """
        if not self._engine.is_aof_base_missing:
            return True
        log.info("completing the append-only file before shutdown")
        self._engine.begin_final_rewrite()
        await self._turns.wait_for_disk(lambda: not self._engine.is_rewriting)
        if self._engine.is_aof_base_missing:
            self._engine.resume_writes("shutdown")
        return not self._engine.is_aof_base_missing

    async def _save(self, name: str | None, is_needed: Callable[[], bool] = lambda: True) -> bool:
        """Save all keys with writes blocked. Return False on failure, in which case the node keeps serving.

        ``name`` is the file name. None uses the regular RDB file.
        """
        if not self._is_saving:
            log.info("saving all keys before shutdown%s", f" to {name}" if name else "")
            try:
                self._engine.begin_final_save(name=name)
            except EngineError as exc:
                log.error("cannot save: %s", exc)
                return False
            self._is_saving = True
        while self._engine.is_saving and is_needed():
            with trio.move_on_after(POLL_INTERVAL_S):
                await self._turns.wait_for_disk(lambda: not self._engine.is_saving)
        if self._engine.is_saving:
            log.info("the entire cluster is stopping, so the save is no longer needed")
            return True
        self._is_saving = False
        self._has_dump = self._engine.end_final_save()
        if self._has_dump and (self._is_primary or (self._cluster and self._cluster.is_cluster_stopping)):
            await trio.to_thread.run_sync(
                mark_final, Path(self._setting("dir"), name or self._setting("dbfilename"))
            )
        return self._has_dump

    async def _report_exit_to_cluster(self) -> None:
        if self._cluster is not None:
            offset = int(self._engine.replication()["place"][2])
            if self.has_saved and self._paused_offset is not None:
                # After the pause, the stream contains only `REPLCONF GETACK`. In a full stop, a replica with
                # all writes may save before it receives that command, and must not count as lagging.
                offset = self._paused_offset
            await self._cluster.leave(
                offset=offset, is_persisted=self._has_dump or self._has_append_only_file
            )

    def _setting(self, name: str) -> str:
        return self._engine.config_get(name)[name]
