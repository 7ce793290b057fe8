"""The snapshots that a node leaves for its next incarnation: if no other node has the data, or if it is a
cache.

The next incarnation deletes such a file once it has rejoined the shard.
"""

import logging
from pathlib import Path
from typing import Protocol

import trio

from pycluster.node._engine import Engine
from pycluster.node.data_files.contents import is_newer, read_snapshot
from pycluster.node.file_names import RESTART_FILE_NAME, SHUTDOWN_FILE_NAME
from pycluster.node.process.turns import TurnNotifier

log = logging.getLogger(__name__)


class ShardState(Protocol):
    """The node's local copy of its shard's data."""

    changed: trio.Event
    """Set, and then replaced, when the node's role or settings may have changed."""


class RestartFile:
    """Removes the snapshot of the last shutdown once it is no longer needed.

    Args:
        directory: The node's directory.
        engine: The node's engine, which must have finished loading before :meth:`run` starts.
        shard_state: Signals role changes.
        turns: Used to recheck the engine after each event-loop iteration.
    """

    def __init__(self, directory: Path, engine: Engine, shard_state: ShardState, turns: TurnNotifier) -> None:
        self._paths = (directory / RESTART_FILE_NAME, directory / SHUTDOWN_FILE_NAME)
        self._engine = engine
        self._shard_state = shard_state
        self._turns = turns

    async def run(self) -> None:
        """Remove the file once the node is a primary or a synced replica, and its regular files have the
        data.
        """
        if not (paths := [*filter(Path.exists, self._paths)]):
            return
        # Until then, the next start needs the file, even after a crash.
        await wait_until_primary_or_synced(self._engine, self._shard_state)
        settings = self._engine.config_get("*")
        has_aof = settings["appendonly"] == "yes"
        if has_aof:
            await self._turns.wait_for_disk(lambda: not self._engine.is_aof_base_missing)
        # Reuse the file as the regular RDB file instead of saving again.
        is_reused = not has_aof and settings["save"] and self._engine.replication()["role"] == "primary"
        for path in paths:
            _remove(path, settings["dbfilename"] if is_reused else None)


def _remove(path: Path, new_name: str | None) -> None:
    # A thread could delete or replace a newer snapshot, so these calls block the event loop.
    try:
        if new_name is None or is_newer(read_snapshot(path.with_name(new_name)), read_snapshot(path)):
            path.unlink()
        else:
            path.replace(path.with_name(new_name))
    except OSError as exc:
        log.error("cannot remove %s: %s", path, exc)


async def wait_until_primary_or_synced(engine: Engine, shard_state: ShardState) -> None:
    """Wait until the node has rejoined its shard."""
    while (state := engine.replication())["role"] != "primary" and state.get("link") != "up":
        changed = shard_state.changed
        await changed.wait()
