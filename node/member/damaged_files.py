"""Lets a cluster node start although a data file is damaged.

After a failed load, the node renames the file to `NAME.damaged` and exits. While such a file exists, its next
incarnations can follow a primary but cannot be promoted. A start loads the file again once it is repaired.
"""

import logging
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

import trio

from pycluster.node._engine import Engine, EngineError
from pycluster.node.data_files.contents import StoredData, find_damage
from pycluster.node.data_files.scan import DataFiles, scan
from pycluster.node.data_files.set_aside import set_aside
from pycluster.node.file_names import DAMAGED_SUFFIX, SHUTDOWN_FILE_NAME
from pycluster.node.process.loading import begin_loading
from pycluster.node.process.restart_file import ShardState, wait_until_primary_or_synced
from pycluster.runtime.files import replace_file, sync_directory

log = logging.getLogger(__name__)

POLL_INTERVAL_S = 0.2


class DamagedFiles:
    """The damaged files in a node's directory."""

    def __init__(self, directory: Path, engine: Engine) -> None:
        self._directory, self._engine = directory, engine
        self._manifest = self._scan().manifest
        self._aof = self._manifest.parent
        self._is_aof_enabled = engine.config_get("appendonly")["appendonly"] == "yes"
        self._replaced_manifest: bytes | None = None
        """The manifest of an AOF that has the same data as the snapshot that replaces it."""

    def begin_loading(self, stored: StoredData | None) -> None:
        """Start to load `stored`. Raises `EngineError` or `OSError`."""
        is_snapshot = stored is not None and stored.path is not None
        if is_snapshot and self._is_aof_enabled and self._manifest.exists() and self._engine.stored_aof():
            self._replaced_manifest = self._manifest.read_bytes()
        with self.quarantine_on_failure(stored):
            begin_loading(self._engine, stored)

    @contextmanager
    def quarantine_on_failure(
        self, stored: StoredData | None, *, is_loaded: Callable[[], bool] = lambda: False
    ) -> Iterator[None]:
        """If the load of `stored` fails and its file is damaged, rename the file. None stands for the AOF.

        An intact file stays, because a setting or the operating system has caused the failure.
        """
        try:
            yield
        except EngineError, OSError:
            if not is_loaded():
                self._quarantine(stored)
            raise

    def _quarantine(self, stored: StoredData | None) -> None:
        path = self._aof if stored is None or stored.path is None else stored.path
        is_present = (self._manifest if path == self._aof else path).is_file()
        if not (is_present and (damage := find_damage(path, self._scan()))):
            return
        if path != self._aof and self._is_aof_enabled:
            self._undo_aof_base(path)
        target = path.with_name(path.name + DAMAGED_SUFFIX)
        # A cache can start empty, and an earlier damaged file already prevents a promotion.
        if path.name == SHUTDOWN_FILE_NAME or target.exists() or self._replaced_manifest is not None:
            set_aside(path, damage)
            return
        path.rename(target)
        sync_directory(self._directory)
        log.error("moved %s to %s: %s", path.name, target, damage)

    def _undo_aof_base(self, snapshot: Path) -> None:
        """Restore the AOF whose base the load has replaced with `snapshot`. The old files still exist."""
        if self._replaced_manifest is None:
            self._manifest.unlink(missing_ok=True)
        else:
            replace_file(self._manifest, self._replaced_manifest)
        kept = (self._replaced_manifest or b"").decode(errors="replace")
        for file in self._scan().aof_parts:
            if file.name not in kept and file.samefile(snapshot):
                file.unlink()

    async def run(self, shard_state: ShardState) -> None:
        """Set the damaged files aside once this node has the shard's data, on disk if it has persistence."""
        if not (paths := self._scan().damaged):
            return
        await wait_until_primary_or_synced(self._engine, shard_state)
        while self._is_sync_unsaved():  # noqa: ASYNC110 - no event ends a save
            await trio.sleep(POLL_INTERVAL_S)
        for path in paths:
            try:
                await trio.to_thread.run_sync(_release, path)
            except OSError as exc:
                log.error("cannot set %s aside, so this node is not promoted after a restart: %s", path, exc)

    def _is_sync_unsaved(self) -> bool:
        return (
            self._engine.is_aof_base_missing or self._engine.info("persistence")["full_sync_unsaved"] == "1"
        )

    def _scan(self) -> DataFiles:
        return scan(self._directory, self._engine.config_get("*"))


def _release(path: Path) -> None:
    set_aside(path, "it is damaged, and this node has a new copy of its shard's data", name=path.stem)
