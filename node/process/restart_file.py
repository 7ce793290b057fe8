"""The restart file: a snapshot that a node leaves for its next incarnation when no other node has the
data.

The next incarnation deletes the file once it has rejoined the shard.
"""

import logging
from pathlib import Path
from typing import Protocol

import trio

from pycluster.node._engine import Engine
from pycluster.node.file_names import RESTART_FILE_NAME
from pycluster.node.process.turns import TurnNotifier

log = logging.getLogger(__name__)


class ShardState(Protocol):
    """The node's local copy of its shard's data."""

    changed: trio.Event
    """Set, and then replaced, when the node's role or settings may have changed."""


class RestartFile:
    """Removes the restart file once it is no longer needed.

    Args:
        directory: The node's directory.
        engine: The node's engine, which must have finished loading before :meth:`run` starts.
        shard_state: Signals role changes.
        turns: Used to recheck the engine after each event-loop iteration.
    """

    def __init__(self, directory: Path, engine: Engine, shard_state: ShardState, turns: TurnNotifier) -> None:
        self._path = directory / RESTART_FILE_NAME
        self._engine = engine
        self._shard_state = shard_state
        self._turns = turns

    async def run(self) -> None:
        """Remove the file once the node is a primary or a synced replica, and its regular files have the
        data.
        """
        if not self._path.exists():
            return
        # Until then, the next start needs the file, even after a crash.
        await wait_until_primary_or_synced(self._engine, self._shard_state)
        settings = self._engine.config_get("*")
        # A thread could delete or replace a newer snapshot, so these calls block the event loop.
        try:
            if settings["appendonly"] == "yes":
                await self._turns.wait_for_disk(lambda: not self._engine.is_aof_base_missing)
                self._path.unlink()
            elif settings["save"] and self._engine.replication()["role"] == "primary":
                # Reuse the file as the regular RDB file instead of saving again.
                self._path.replace(self._path.with_name(settings["dbfilename"]))
            else:
                self._path.unlink()
        except OSError as exc:
            log.error("cannot remove %s: %s", self._path, exc)


async def wait_until_primary_or_synced(engine: Engine, shard_state: ShardState) -> None:
    """Wait until the node has rejoined its shard."""
    while (state := engine.replication())["role"] != "primary" and state.get("link") != "up":
        changed = shard_state.changed
        await changed.wait()
