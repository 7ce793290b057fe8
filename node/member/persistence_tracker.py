"""Records in a node's directory when its persistence is turned on or off. See `node/leftover_files.py`."""

import logging
from pathlib import Path

from pycluster.node._engine import Engine
from pycluster.node.file_names import RESTART_FILE_NAME
from pycluster.node.leftover_files import ENABLED_MARKER_NAME, enabled_version, mark_disabled, mark_enabled
from pycluster.node.process.restart_file import wait_until_primary_or_synced
from pycluster.node.process.turns import TurnNotifier
from pycluster.node.replication.shard_persistence import has_persistence
from pycluster.node.replication.shard_state import ShardState

log = logging.getLogger(__name__)


def files_settings_version(directory: Path, engine: Engine, startup_version: int) -> int | None:
    """Return `ReplicationState.files_settings_version` for a node that is about to load files."""
    recorded = enabled_version(directory)
    return startup_version if recorded is None and has_persistence(engine) else recorded


def abandon_files(directory: Path, engine: Engine) -> bool:
    """Keep the next incarnation from loading the current files. Return whether that succeeded."""
    try:
        (directory / RESTART_FILE_NAME).unlink(missing_ok=True)
        mark_enabled(directory)  # Earlier releases wrote no marker.
        mark_disabled(directory / engine.config_get("dbfilename")["dbfilename"])
    except OSError as exc:
        log.error("cannot mark the data files as outdated; delete them and kill this node: %s", exc)
        return False
    log.warning("restarting empty: the loaded data is from before persistence was turned off")
    return True


async def track_persistence(
    directory: Path, engine: Engine, shard_state: ShardState, turns: TurnNotifier
) -> None:
    """Update the record until cancelled. Start this after the node has loaded its files."""
    # After `down` and `up --save ""`, the files have the current data until the shard serves again.
    await wait_until_primary_or_synced(engine, shard_state)
    snapshot = directory / engine.config_get("dbfilename")["dbfilename"]
    is_enabled = (directory / ENABLED_MARKER_NAME).exists()
    version = None
    while True:
        while has_persistence(engine) == is_enabled and (
            not is_enabled or version == shard_state.settings_version
        ):
            changed = shard_state.changed
            await changed.wait()
        is_enabled, version = has_persistence(engine), shard_state.settings_version
        try:
            if is_enabled:
                mark_enabled(directory, version)
                continue
            mark_disabled(snapshot)
            if engine.is_saving:
                await turns.wait_until(lambda: not engine.is_saving)
                mark_disabled(snapshot)
        except OSError as exc:
            log.error("cannot record the persistence setting, so a restart may load outdated files: %s", exc)
