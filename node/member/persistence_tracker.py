"""Records in a node's directory when its persistence is turned on or off. See `node/leftover_files.py`."""

import logging
from pathlib import Path

from pycluster.node._engine import Engine
from pycluster.node.leftover_files import ENABLED_MARKER_NAME, mark_disabled, mark_enabled
from pycluster.node.process.restart_file import ShardState, wait_until_primary_or_synced
from pycluster.node.process.turns import TurnNotifier
from pycluster.node.replication.shard_persistence import has_persistence

log = logging.getLogger(__name__)


async def track_persistence(
    directory: Path, engine: Engine, shard_state: ShardState, turns: TurnNotifier
) -> None:
    """Update the record until cancelled. Start this after the node has loaded its files."""
    # After `down` and `up --save ""`, the files have the current data until the shard serves again.
    await wait_until_primary_or_synced(engine, shard_state)
    snapshot = directory / engine.config_get("dbfilename")["dbfilename"]
    is_enabled = (directory / ENABLED_MARKER_NAME).exists()
    while True:
        while has_persistence(engine) == is_enabled:
            changed = shard_state.changed
            await changed.wait()
        is_enabled = not is_enabled
        try:
            if is_enabled:
                mark_enabled(directory)
                continue
            mark_disabled(snapshot)
            if engine.is_saving:
                await turns.wait_until(lambda: not engine.is_saving)
                mark_disabled(snapshot)
        except OSError as exc:
            log.error("cannot record the persistence setting, so a restart may load outdated files: %s", exc)
