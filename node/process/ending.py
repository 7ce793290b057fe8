"""Graceful node shutdown: hands the data to a replica or saves it to a file before the event loop stops."""

import enum
import logging
from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING, Any, Protocol

import attrs
import trio

from pycluster.node._engine import EngineError
from pycluster.node.process.turns import Turns

if TYPE_CHECKING:
    from pycluster.node._engine import PauseReason

log = logging.getLogger(__name__)

LOOK_S = 0.1
"""How often a saving node checks whether the save is still needed."""
LINK_S = 5.0
"""How long a node whose save failed may take to connect to the new primary."""


class Cluster(Protocol):
    """The cluster operations that a shutdown needs. See ``Parting``."""

    @property
    def all_end(self) -> bool:
        """Whether the entire cluster is stopping, in which case only `save` determines what is persisted."""

    @property
    def is_led(self) -> bool:
        """Whether the shard's primary is determined."""

    @property
    def file_name(self) -> str | None:
        """The file from which the next incarnation loads data that no other node has. None means the regular
        RDB file.
        """

    async def hand_over(self, *, is_patient: bool) -> str:
        """Switch over to a replica. Return an error message, or an empty string on success.

        With ``is_patient``, the node keeps serving while a replica syncs.
        """

    async def settle(self) -> None:
        """Wait for any change of primary in progress to finish."""

    async def leave(self, *, offset: int, is_kept: bool) -> None:
        """Report this incarnation's final offset to the cluster, and whether its files hold all of its
        data.
        """


class EndingEngine(Protocol):
    """The subset of the engine API used here. See ``Engine``."""

    @property
    def is_loading(self) -> bool:
        """Whether data is being loaded."""

    @property
    def is_saving(self) -> bool:
        """Whether a save is in progress."""

    @property
    def is_aof_beginning(self) -> bool:
        """Whether the AOF still lacks its first base file."""

    @property
    def is_rewriting(self) -> bool:
        """Whether an AOF rewrite is in progress."""

    def config_get(self, pattern: str) -> dict[str, str]:
        """Return the settings that match a glob pattern."""

    def info(self, *sections: str) -> dict[str, str]:
        """Return the fields of INFO."""

    def replication(self) -> dict[str, Any]:
        """Return the replication state."""

    def pause_writes(self, reason: "PauseReason", *, ends_in_ms: int | None = None) -> int:
        """Pause writes and return the replication offset."""

    def resume_writes(self, reason: "PauseReason") -> None:
        """End the pause for `reason`."""

    def is_replicated(self, offset: int) -> bool:
        """Return whether all replicas have acknowledged the stream up to `offset`."""

    def begin_final_rewrite(self) -> None:
        """Start writing the AOF's missing base file."""

    def begin_final_save(self, *, name: str | None = None) -> None:
        """Start saving all keys to the file `name`, or to the regular RDB file."""

    def end_final_save(self) -> bool:
        """Finish the save and return whether it succeeded."""


@attrs.frozen(kw_only=True)
class EndRequest:
    """Shutdown options.

    Attributes:
        save: Whether to save all keys first. None saves if save points are configured or no other node has
            the data.
        force: Exit even if the save fails. :attr:`Ending.has_saved` holds the result.
        now: Do not wait for other nodes, so no switchover happens before the exit.
    """

    save: bool | None = None
    force: bool = False
    now: bool = False


class _Fate(enum.Enum):
    """The outcome of trying to hand the primary role to another node."""

    ELSEWHERE = enum.auto()
    """Another node is the primary."""
    HERE = enum.auto()
    """This node is still the primary, or may have the only copy of the data."""
    ABORTED = enum.auto()
    """The shutdown was aborted."""


class Ending:
    """The shutdown procedure of one node. :attr:`decided` is set when the process may exit.

    While its cluster keeps running, a primary exits only after a switchover or after saving its data to a
    file.
    """

    def __init__(self, engine: EndingEngine, turns: Turns, cluster: Cluster | None = None) -> None:
        self._cluster = cluster
        self._engine = engine
        self._turns = turns
        self._waits: set[trio.CancelScope] = set()
        self._is_saving = self._has_dump = False
        self.has_refused = False
        """Whether the shutdown was cancelled because the save failed."""
        self.has_saved = True
        """False if the node is exiting without a save that was required."""
        self.decided = trio.Event()

    async def begin(self, request: EndRequest) -> bool:
        """Shut the node down. Return False if it keeps running because the save failed or the shutdown was
        aborted.
        """
        if self._engine.is_loading:
            # Saving now would overwrite the complete files with partially loaded data.
            request = attrs.evolve(request, save=False, now=True)
        while not self.decided.is_set():
            fate = await self._pass_on(request)
            if fate is _Fate.ABORTED:
                return False
            is_kept = await self._keep(request, fate)
            if not is_kept and await self._is_elsewhere(request):
                is_kept, fate = True, _Fate.ELSEWHERE
            self.has_refused = not (is_kept or request.force or self.decided.is_set())
            if self.has_refused:
                self._engine.resume_writes("shutdown")
                return False
            if self._cluster is not None and not request.now:
                await self._cluster.settle()
                if fate is _Fate.ELSEWHERE and self._leads:
                    log.info("delaying shutdown: this node is the primary again")
                    continue
            if not is_kept and not self.decided.is_set():
                log.error("exiting without saving: writes since the last save are lost")
                self.has_saved = False
            await self._leave()
            self.decided.set()
        return True

    def hurry(self) -> None:
        """Exit without waiting any longer."""
        self.has_saved = False
        self.decided.set()

    def abort(self) -> bool:
        """Abort the shutdown. Return False if the node is not waiting for replicas."""
        for wait in self._waits:
            wait.cancel()
        return bool(self._waits)

    @property
    def _leads(self) -> bool:
        return bool(self._engine.replication()["role"] == "primary")

    async def _pass_on(self, request: EndRequest) -> _Fate:
        """Switch over to a replica, or at least let the replicas catch up."""
        if self._cluster is not None and not request.now:
            await self._cluster.settle()
        if not self._leads:
            # While the shard has no primary, this node may have the only copy of the data.
            return _Fate.HERE if self._cluster is not None and not self._cluster.is_led else _Fate.ELSEWHERE
        if request.now:
            return _Fate.HERE
        if self._cluster is not None:
            with trio.CancelScope() as wait:
                self._waits.add(wait)
                try:
                    problem = await self._cluster.hand_over(is_patient=request.save is not False)
                finally:
                    self._waits.remove(wait)
            if wait.cancelled_caught:
                log.info("shutdown aborted, continuing to serve")
                return _Fate.ABORTED
            if not problem:
                return _Fate.ELSEWHERE
            log.info("cannot switch over to a replica: %s", problem)
            if self._has_to_be_kept(request):
                # The next incarnation loads everything from disk, so there is no need to wait for replicas.
                self._engine.pause_writes("shutdown")
                return _Fate.HERE
        if self._engine.replication()["replicas"] and not await self._replicate():
            return _Fate.ABORTED
        return _Fate.HERE

    def _has_to_be_kept(self, request: EndRequest) -> bool:
        """Return whether data that only this node has must be persisted, regardless of the `save` setting."""
        return request.save is None and self._cluster is not None and not self._cluster.all_end

    async def _replicate(self) -> bool:
        """Wait up to ``shutdown-timeout`` for the replicas to catch up. Return False if aborted."""
        timeout_s = int(self._setting("shutdown-timeout"))
        offset = self._engine.pause_writes("shutdown", ends_in_ms=timeout_s * 1_000)
        is_replicated = partial(self._engine.is_replicated, offset)
        if is_replicated() or not timeout_s:
            return True
        log.info("waiting up to %d s for replicas to catch up", timeout_s)
        with trio.CancelScope() as wait:
            self._waits.add(wait)
            try:
                with trio.move_on_after(timeout_s):
                    await self._turns.until(is_replicated)
            finally:
                self._waits.remove(wait)
        if wait.cancelled_caught:
            log.info("shutdown aborted, continuing to serve")
            self._engine.resume_writes("shutdown")
        elif not is_replicated():
            log.warning("not all replicas have caught up")
        return not wait.cancelled_caught

    async def _keep(self, request: EndRequest, fate: _Fate) -> bool:
        """Persist the data if that was requested or is required. Return False on failure."""
        if not await self._complete_append_only_file():
            return False
        if request.save or (request.save is None and self._setting("save")):
            return await self._save(None)
        is_over = request.save is False or fate is _Fate.ELSEWHERE
        if is_over or self._has_append_only_file:
            return True
        if self._cluster is not None and self._has_to_be_kept(request):
            is_needed = partial(self._has_to_be_kept, request)
            return await self._save(self._cluster.file_name, is_needed=is_needed)
        # If the AOF is enabled, it could not be written and lacks writes that clients saw acknowledged.
        return self._setting("appendonly") != "yes"

    @property
    def _has_append_only_file(self) -> bool:
        """Whether an append-only file holds all of the data."""
        is_on = self._setting("appendonly") == "yes" and not self._engine.is_aof_beginning
        return is_on and self._engine.info("persistence")["aof_last_write_status"] == "ok"

    async def _is_elsewhere(self, request: EndRequest) -> bool:
        """Return whether another primary has all of the data, so that a failed save is harmless unless it was
        explicitly requested.
        """
        if self._cluster is None or request.save or request.now:
            return False
        with trio.move_on_after(LINK_S):
            while not (self._leads or self._cluster.all_end or self.decided.is_set()):
                if self._cluster.is_led and self._engine.replication().get("link") == "up":
                    log.warning("exiting without saving: the current primary has all of the data")
                    return True
                await trio.sleep(LOOK_S)
        return False

    async def _complete_append_only_file(self) -> bool:
        """Write the AOF's base file if the next start would not find the data otherwise. Return False on
        failure.

        A new AOF, created by ``CONFIG SET appendonly yes`` or after a full sync, is valid only once its base
        is complete. It is completed even with NOSAVE, which applies only to the RDB file.
        """
        if not self._engine.is_aof_beginning:
            return True
        log.info("completing the append-only file before shutdown")
        self._engine.begin_final_rewrite()
        await self._turns.until(lambda: not self._engine.is_rewriting)
        if self._engine.is_aof_beginning:
            self._engine.resume_writes("shutdown")
        return not self._engine.is_aof_beginning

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
            with trio.move_on_after(LOOK_S):
                await self._turns.until(lambda: not self._engine.is_saving)
        if self._engine.is_saving:
            log.info("the entire cluster is stopping, so the save is no longer needed")
            return True
        self._is_saving = False
        self._has_dump = self._engine.end_final_save()
        return self._has_dump

    async def _leave(self) -> None:
        if self._cluster is not None:
            offset = int(self._engine.replication()["place"][2])
            await self._cluster.leave(offset=offset, is_kept=self._has_dump or self._has_append_only_file)

    def _setting(self, name: str) -> str:
        return self._engine.config_get(name)[name]
