"""Decides when a node's data files become obsolete. `node/data_files/obsolete.py` moves them aside."""

import logging
from pathlib import Path

import trio

from pycluster.node._engine import Engine
from pycluster.node.data_files.contents import is_newer, read_aof, read_snapshot
from pycluster.node.data_files.obsolete import delete_predecessors, is_written_with_persistence, move_aside
from pycluster.node.data_files.plan import Plan
from pycluster.node.data_files.set_aside import set_aside_links
from pycluster.node.file_names import RESTART_FILE_NAME, SHUTDOWN_FILE_NAME
from pycluster.node.process.restart_file import wait_until_primary_or_synced
from pycluster.node.process.turns import TurnNotifier
from pycluster.node.replication.data_origin import DataOrigin
from pycluster.node.replication.shard_persistence import has_persistence
from pycluster.node.replication.shard_state import ShardState

log = logging.getLogger(__name__)

RETRY_INTERVAL_S = 10.0


class PersistenceTracker:
    """Tracks the files that persistence has written."""

    def __init__(self, directory: Path, engine: Engine, plan: Plan) -> None:
        self._directory, self._engine, self._stored = directory, engine, plan.load
        settings = engine.config_get("*")
        self._snapshot, self._aof = directory / settings["dbfilename"], directory / settings["appenddirname"]
        self._had_persistence = plan.provenance.had_persistence

    def files_settings_version(self, startup_version: int) -> int | None:
        """Return `ReplicationState.files_settings_version` for the files that the node loads."""
        if self._stored is None or not self._had_persistence:
            return None
        if has_persistence(self._engine):
            return startup_version
        # Data versions and settings versions are both versions of the cluster map.
        return None if self._stored.position is None else self._stored.position[0]

    def abandon_files(self, *, had_persistence: bool) -> None:
        """Remove the files of leftover data, after the engine has closed. Raises `OSError`.

        Without `had_persistence`, any other file is from a user's `SAVE`, and stays.
        """
        if had_persistence:
            names = (RESTART_FILE_NAME, self._aof.name, self._snapshot.name)
            delete_predecessors(move_aside(self._directory, names, (0, 0)))
        (self._directory / SHUTDOWN_FILE_NAME).unlink(missing_ok=True)

    async def keep_unknown_data(self, shard_state: ShardState, origin: DataOrigin) -> None:
        """Set aside loaded data that was never this shard's, before a full sync replaces it."""
        if (stored := self._stored) is None or not self._engine.dbsize():
            return
        while not shard_state.is_settled:
            changed = shard_state.changed
            await changed.wait()
        is_primary = self._engine.replication()["role"] == "primary"
        if is_primary or origin.is_foreign or stored.shard_id == shard_state.shard_id:
            return
        try:
            # This blocks the event loop, so that the sync cannot end first.
            set_aside_links(stored.path or self._aof, "it is not from this shard, which has another primary")
        except OSError as exc:
            log.error("cannot set aside %s, which a full sync replaces: %s", stored.name, exc)

    async def run(self, shard_state: ShardState, turns: TurnNotifier) -> None:
        """Move files aside whenever they become obsolete. Start this after the node has loaded its files."""
        # After `down` and `up --save ""`, the files have the current data until the shard serves again.
        await wait_until_primary_or_synced(self._engine, shard_state)
        async with trio.open_nursery() as deletions:
            while True:
                changed = shard_state.changed
                if has_persistence(self._engine):
                    self._had_persistence = True
                elif self._had_persistence:
                    try:
                        deletions.start_soon(trio.to_thread.run_sync, delete_predecessors, self._move_files())
                        await self._wait_for_save(turns)
                    except OSError as exc:
                        log.error("cannot move the obsolete data files, so a restart loads them: %s", exc)
                        await trio.sleep(RETRY_INTERVAL_S)
                    continue
                await changed.wait()

    async def _wait_for_save(self, turns: TurnNotifier) -> None:
        """Wait for a running save, whose snapshot is obsolete too if it began with persistence."""
        if self._engine.is_saving:
            await turns.wait_for_disk(lambda: not self._engine.is_saving or has_persistence(self._engine))
        self._had_persistence = is_written_with_persistence(self._snapshot)

    def _move_files(self) -> list[Path]:
        # This blocks the event loop, because a crash must not restore these files after further writes.
        # The newer file moves last, so that a crash in between cannot expose even older data.
        names = [self._aof.name, self._snapshot.name]
        if is_newer(read_aof(self._engine), read_snapshot(self._snapshot)):
            names.reverse()
        version, _, offset, _ = self._engine.replication()["place"]
        return move_aside(self._directory, names, (version, offset))
