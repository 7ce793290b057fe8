"""Chooses which file a node loads at startup: the one with the most recent data.

Files are compared by replication position, not by timestamp. Temporary files are ignored. A file that the
node would overwrite without knowing that it has the same data elsewhere is set aside.
"""

import logging
from collections.abc import Container, Iterable, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple

from pycluster.node._engine import Engine, rdb_position
from pycluster.node.file_names import RESTART_FILE_NAME, SHUTDOWN_FILE_NAME
from pycluster.node.obsolete_files import migrate_markers
from pycluster.node.process.final_snapshot import take_final_mark
from pycluster.node.set_aside import aof_files, set_aside, set_aside_files
from pycluster.runtime import clock

if TYPE_CHECKING:
    from pycluster.node._engine import ReplicationPosition

log = logging.getLogger(__name__)

AOF_DISPLAY_NAME = "the append-only file"
REPLICA_TOLERANCE = 1.125
"""The replica of a full primary can be slightly above the same limit."""

DUMP_IGNORED_WARNING = (
    "not loading %s: the append-only file takes precedence, and the dump is not known to be newer. "
    "To load the dump, copy it elsewhere, stop the node with SHUTDOWN NOSAVE, remove %s, put the "
    "dump back and start the node"
)


class StoredData(NamedTuple):
    """A data file that a node can load at startup.

    Attributes:
        name: Its name in log messages.
        path: The RDB file, or None for the append-only file.
        position: Its replication position. None if the file records no position, like files written by other
            servers.
        written_ms: The time of the last modification, in Unix milliseconds.
        files: The files of the append-only file. Empty if its manifest is corrupt.
    """

    name: str
    path: Path | None
    position: ReplicationPosition | None
    written_ms: int
    files: Sequence[Path] = ()

    @property
    def shard_id(self) -> str:
        """The shard that the data belongs to. Empty if it is unknown or the data is not from a cluster."""
        return "" if self.position is None else self.position[3]

    def has_same_position(self, other: StoredData) -> bool:
        """Return whether this data is known to equal `other`."""
        if self.position is None or other.position is None:
            return False
        # The version advances without any write.
        return self.position[1:] == other.position[1:]

    def is_newer_than(self, other: StoredData) -> bool:
        """Return whether this data is known to be newer than `other`."""
        if self.position is None or other.position is None:
            return False
        # Imported lazily: a standalone node should start quickly and rarely has anything to compare.
        from pycluster.cluster.replication_position import ReplicationPosition

        mine, theirs = (
            ReplicationPosition(version=version, replication_id=history, offset=offset)
            for version, history, offset, _ in (self.position, other.position)
        )
        # Without shard versions, offsets under different replication ids are not comparable.
        is_comparable = mine.replication_id == theirs.replication_id or bool(mine.version and theirs.version)
        return is_comparable and mine.is_ahead_of(theirs)


def find_stored_data(
    engine: Engine, directory: Path, *, is_member: bool = False, former_shards: Container[str] = ()
) -> StoredData | None:
    """Return the data that a node must load from `directory` at startup, or None if there is none.

    The settings determine the file, unless another file is known to be newer. If ``is_member`` is true, the
    snapshot of the previous incarnation's shutdown is considered too. ``former_shards`` lists shards that the
    node no longer belongs to; their data is used only as a last resort.

    Raises:
        OSError: a file cannot be read, or cannot be moved aside.
    """
    settings = engine.config_get("*")
    if is_member:
        migrate_markers(directory / settings["dbfilename"], settings["appenddirname"])
    dump = _inspect_rdb(directory / settings["dbfilename"])
    aof, is_aof_enabled = _inspect_aof(engine), settings["appendonly"] == "yes"
    final = [_inspect_rdb(directory / name) for name in (RESTART_FILE_NAME, SHUTDOWN_FILE_NAME) if is_member]
    if not is_aof_enabled and aof is not None and aof.position is None:
        log.info("not loading %s: appendonly is no", AOF_DISPLAY_NAME)
        aof = None
    candidates = [*final, aof, dump] if is_aof_enabled else [*final, dump, aof]
    found = [each for each in candidates if each is not None]
    best = newest_stored_data([each for each in found if each.shard_id not in former_shards] or found)
    folder, prefix = directory / settings["appenddirname"], settings["appendfilename"]
    if best is not None and dump is not None and dump.path is not None and best is not dump:
        is_known = dump.shard_id in ("", best.shard_id) or dump.shard_id in former_shards
        if dump.position is not None and is_known:
            log.info("not loading %s: it is not newer than %s", dump.path, best.name)
        elif not is_member:
            log.warning(DUMP_IGNORED_WARNING, dump.path, folder.name)
        elif not any(map(dump.path.samefile, best.files)):
            set_aside(dump.path, f"{best.name} takes precedence, but is not known to be newer")
    if is_aof_enabled:
        _set_aside_aof_files(folder, prefix, aof, best)
    return best


def _set_aside_aof_files(folder: Path, prefix: str, aof: StoredData | None, best: StoredData | None) -> None:
    """Set aside the AOF if a different snapshot replaces it, and otherwise the files that its manifest omits.

    An older AOF is not redundant: a user may have cut it to undo a command.
    """
    manifest, files = folder / f"{prefix}.manifest", aof_files(folder, prefix)
    text = manifest.read_text(errors="replace") if manifest.is_file() else ""
    is_replaced = aof is not best and manifest.is_file()
    if is_replaced and aof is not None and best is not None and not aof.has_same_position(best):
        listed = (folder / path.name for path in aof.files)
        set_aside_files(folder, [manifest, *filter(Path.exists, {*files, *listed})], f"{best.name} is newer")
    elif aof is None or aof.files:
        unlisted = [path for path in files if path.name not in text]
        set_aside_files(folder, unlisted, "its manifest does not list these files")


def newest_stored_data(found: Iterable[StoredData]) -> StoredData | None:
    """Return the data with the highest replication position, or the first if positions are not comparable."""
    best: StoredData | None = None
    for each in found:
        if best is None or each.is_newer_than(best):
            if best is not None:
                log.info("%s is newer than %s", each.name, best.name)
            best = each
    return best


def begin_loading(engine: Engine, stored: StoredData | None) -> None:
    """Start loading the data chosen by :func:`find_stored_data`. The engine's event loop continues the load.

    Raises:
        EngineError: the file cannot be read.
    """
    is_aof_enabled = engine.config_get("appendonly")["appendonly"] == "yes"
    if stored is not None and stored.path is not None:
        log.info("loading %s, %d bytes", stored.path, stored.path.stat().st_size)
        if not take_final_mark(stored.path):
            engine.assume_outdated_snapshot()
        if is_aof_enabled:
            engine.load_aof(dump=stored.path)
        else:
            engine.load_rdb(stored.path)
    elif stored is not None or is_aof_enabled:
        log.info("loading %s", AOF_DISPLAY_NAME)
        engine.load_aof()


def is_aof_newer(engine: Engine, snapshot: Path) -> bool:
    """Return whether both files exist, and the AOF has the newer data. Raises `OSError`."""
    aof, dump = _inspect_aof(engine), _inspect_rdb(snapshot)
    return aof is not None and dump is not None and aof.is_newer_than(dump)


def is_snapshot_newer(snapshot: Path, other: Path) -> bool:
    """Return whether both snapshots exist, and the first has the newer data. Raises `OSError`."""
    first, second = _inspect_rdb(snapshot), _inspect_rdb(other)
    return first is not None and second is not None and first.is_newer_than(second)


def _inspect_rdb(path: Path) -> StoredData | None:
    if not path.is_file():
        return None
    return StoredData(
        name=path.name, path=path, position=rdb_position(path), written_ms=_latest_mtime_ms([path])
    )


def _inspect_aof(engine: Engine) -> StoredData | None:
    stored = engine.stored_aof()
    if stored is None:
        return None
    written_ms = _latest_mtime_ms(stored["files"])
    return StoredData(
        name=AOF_DISPLAY_NAME,
        path=None,
        position=stored["place"],
        written_ms=written_ms,
        files=stored["files"],
    )


def _latest_mtime_ms(paths: Iterable[Path]) -> int:
    times = [path.stat().st_mtime_ns // 1_000_000 for path in paths if path.is_file()]
    # A future timestamp means that the clock has been set back.
    return min(max(times, default=0), clock.unix_ms())


class LoadTimer:
    """Logs how many keys were loaded and how long it took."""

    def __init__(self) -> None:
        self._started_ms = clock.monotonic_ms()

    def log_result(self, engine: Engine) -> None:
        """Log the result of the finished load."""
        progress = engine.loading_progress()
        elapsed_s = (clock.monotonic_ms() - self._started_ms) / 1_000
        log.info(
            "loaded %d keys in %.1f s; %d keys had expired",
            progress["keys_loaded"],
            elapsed_s,
            progress["keys_expired"],
        )
        if progress["ignored"]:
            log.warning("skipped %d invalid function libraries", progress["ignored"])
        warn_if_over_limit(engine)


def warn_if_over_limit(engine: Engine) -> None:
    """Log a warning if the data that has just been loaded without compression exceeds `maxmemory`.

    With compression, the engine logs its own warning.
    """
    info = engine.info("memory", "stats")
    limit_bytes = int(info["maxmemory"])
    used_bytes = int(info["used_memory"]) - int(info["mem_not_counted_for_evict"])
    # Eviction starts in the event-loop iteration that finishes the load.
    is_over = 0 < limit_bytes < used_bytes or int(info["evicted_keys"]) > 0
    if is_over and info["value_compression"] == "no":
        log.warning(
            "the loaded data exceeds maxmemory (%.1f MiB), so %s; stop the node with SHUTDOWN NOSAVE to keep "
            "its snapshot, then raise maxmemory, or restart with `value-compression yes` if that setting was "
            "on when the data was saved",
            limit_bytes / 2**20,
            "writes fail with OOM" if info["maxmemory_policy"] == "noeviction" else "keys are evicted",
        )


def warn_if_replica_over_limit(engine: Engine) -> None:
    """Log a warning if a replica's data is far above `maxmemory`, which applies only after a promotion."""
    info = engine.info("memory")
    limit_bytes = int(info["maxmemory"])
    used_bytes = int(info["used_memory"]) - int(info["mem_not_counted_for_evict"])
    if 0 < limit_bytes * REPLICA_TOLERANCE < used_bytes and info["value_compression"] == "no":
        log.warning(
            "the data exceeds maxmemory, so as a primary this node %s; raise maxmemory, or set "
            "`value-compression yes` if its source has that setting",
            "rejects writes" if info["maxmemory_policy"] == "noeviction" else "evicts keys",
        )
