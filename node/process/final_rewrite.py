"""Prepares a cluster node's AOF for a clean stop, so that it is about as small and as quick to load as a
snapshot.

A small log stays as it is, because an operator can still cut a mistaken command off its end.
"""

import enum
import logging
from pathlib import Path
from typing import TYPE_CHECKING

import trio

from pycluster.node._engine import Engine, EngineError
from pycluster.node.file_names import RESTART_FILE_NAME
from pycluster.node.process.turns import TurnNotifier
from pycluster.runtime.files import sync_directory

if TYPE_CHECKING:
    from pycluster.node._engine import AofFootprint

log = logging.getLogger(__name__)

SMALL_FILE_BYTES = 1 << 20
REPLAY_MS_MAX = 100
"""A small log whose commands take longer is not replayed."""


class StopPlan(enum.Enum):
    """What a stopping node does with its AOF."""

    KEEP = enum.auto()
    REWRITE = enum.auto()
    ADD_SNAPSHOT = enum.auto()
    """Keep the AOF, and write the restart file, which the next start loads instead."""


def plan_stop(footprint: AofFootprint, *, saves_snapshot: bool, is_full_stop: bool) -> StopPlan:
    """Decide what to do with the AOF. `saves_snapshot` is whether the node writes its RDB file anyway."""
    if footprint["free_bytes"] is not None and footprint["free_bytes"] < footprint["snapshot_bytes"]:
        return StopPlan.KEEP
    is_slow = footprint["replay_ms"] > REPLAY_MS_MAX
    duplicates_base = SMALL_FILE_BYTES <= footprint["base_bytes"] <= 2 * footprint["snapshot_bytes"]
    if footprint["log_bytes"] >= SMALL_FILE_BYTES or (duplicates_base and (saves_snapshot or is_slow)):
        return StopPlan.REWRITE
    if is_slow:
        return StopPlan.ADD_SNAPSHOT if is_full_stop else StopPlan.REWRITE
    return StopPlan.KEEP


class FinalRewrite:
    """Carries out a `StopPlan`. The AOF already has all data, so no failure prevents the stop."""

    def __init__(self, engine: Engine, turns: TurnNotifier) -> None:
        self._engine = engine
        self._turns = turns
        self._plan = StopPlan.KEEP

    async def is_aof_deleted(self) -> bool:
        """Return whether the node appends to deleted files, which no start would load."""
        if self._engine.aof_footprint() is None:
            return False
        settings = self._engine.config_get("*")
        manifest = Path(settings["dir"], settings["appenddirname"], f"{settings['appendfilename']}.manifest")
        return not await trio.Path(manifest).exists()

    async def run(self, *, saves_snapshot: bool, is_full_stop: bool) -> bool:
        """Rewrite the AOF if that is planned. Return whether its new base has also become the RDB file."""
        footprint, settings = self._engine.aof_footprint(), self._engine.config_get("*")
        self._plan = StopPlan.KEEP
        if footprint is not None and settings["auto-aof-rewrite-percentage"] != "0":
            self._plan = plan_stop(footprint, saves_snapshot=saves_snapshot, is_full_stop=is_full_stop)
        if self._plan is not StopPlan.REWRITE or not await self._rewrite() or not saves_snapshot:
            return False
        try:
            stored = self._engine.stored_aof()
            if stored is None or stored["files"][0].suffix != ".rdb":
                return False
            dump = Path(settings["dir"], settings["dbfilename"])
            await trio.to_thread.run_sync(_replace_with_link, dump, stored["files"][0])
        except OSError as exc:
            log.warning("cannot use the base of the append-only file as %s: %s", settings["dbfilename"], exc)
            return False
        return True

    async def add_snapshot(self) -> None:
        """Write the restart file if that is planned. This ends the AOF, so the node must exit afterwards."""
        if self._plan is not StopPlan.ADD_SNAPSHOT:
            return
        self._plan = StopPlan.KEEP
        log.info("saving all keys to %s, because the append-only file is slow to replay", RESTART_FILE_NAME)
        try:
            self._engine.begin_save_at_aof_end(RESTART_FILE_NAME)
        except EngineError as exc:
            log.warning("cannot save, so the next start replays the append-only file: %s", exc)
            return
        await self._turns.wait_for_disk(lambda: not self._engine.is_saving)

    async def _rewrite(self) -> bool:
        log.info("rewriting the append-only file before shutdown")
        self._engine.begin_final_rewrite()
        await self._turns.wait_for_disk(lambda: not self._engine.is_rewriting)
        info = self._engine.info("persistence")
        # A write error ends the wait, and a full sync cancels the rewrite.
        is_cut_short = info["aof_last_write_status"] != "ok" or self._engine.is_aof_base_missing
        return info["aof_last_bgrewrite_status"] == "ok" and not is_cut_short


def _replace_with_link(path: Path, target: Path) -> None:
    """Atomically make `path` a hard link to `target`. Neither file is ever modified in place."""
    temporary = path.with_name(f"temp-{path.name}")
    temporary.unlink(missing_ok=True)
    temporary.hardlink_to(target)
    temporary.replace(path)
    sync_directory(path.parent)
