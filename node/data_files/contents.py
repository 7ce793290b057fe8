"""Reads what `plan` must know about the files of a starting node, without loading them."""

import json
import logging
import mmap
from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple

from pycluster.node._engine import Engine, check_aof, check_rdb, rdb_position
from pycluster.node.data_files.obsolete import is_written_with_persistence, read_header
from pycluster.node.data_files.scan import DataFiles
from pycluster.runtime import clock

if TYPE_CHECKING:
    from pycluster.node._engine import ReplicationPosition

log = logging.getLogger(__name__)

AOF_DISPLAY_NAME = "the append-only file"
MOVE_RECORD_FILE_NAME = "moved.json"


class StoredData(NamedTuple):
    """A data file that a node can load at startup.

    Attributes:
        path: The RDB file, or None for the append-only file.
        position: Its replication position. None if the file records no position, like files written by other
            servers.
        written_ms: The time of the last modification, in Unix milliseconds.
        files: The files of the append-only file. Empty if its manifest is corrupt.
    """

    path: Path | None
    position: ReplicationPosition | None
    written_ms: int = 0
    files: Sequence[Path] = ()

    @property
    def name(self) -> str:
        """Its name in log messages."""
        return AOF_DISPLAY_NAME if self.path is None else self.path.name

    @property
    def shard_id(self) -> str:
        """The shard that the data belongs to. Empty if it is unknown or the data is not from a cluster."""
        return "" if self.position is None else self.position[3]

    def includes(self, other: StoredData) -> bool:
        """Return whether this data is known to equal `other`, or to continue it."""
        if self.position is None or other.position is None:
            return False
        # The version advances without any write.
        return self.position[1] == other.position[1] and self.position[2] >= other.position[2]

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


class MoveRecord(NamedTuple):
    """A node's persistent record of its moves between shards.

    ``former_shards`` lists the shards whose data is now obsolete. ``since_ms`` applies to files without a
    shard id, such as those from older versions: files written since that time belong to the current shard.
    ``since_ms`` is negative if no such file belongs to it yet.
    """

    since_ms: int
    former_shards: tuple[str, ...]


class Contents(NamedTuple):
    """The contents of a node's `DataFiles`.

    Attributes:
        final: A cluster node's restart file and shutdown file.
        unlisted: The AOF's files with data that its manifest does not list.
        rewritten: The base among `unlisted`, if the AOF's listed files have all of their other commands.
        damage: The damage of each of a cluster node's damaged files. Empty for a repaired file.
        is_dump_persisted: Whether a cluster node had persistence when it wrote `dump`.
        is_dump_aof_base: Whether `dump` is a hard link to the AOF's base.
        is_dump_own: Whether `dump` is the snapshot that the node last wrote or loaded. None without a record.
    """

    final: Sequence[StoredData] = ()
    dump: StoredData | None = None
    aof: StoredData | None = None
    unlisted: Sequence[Path] = ()
    rewritten: StoredData | None = None
    damage: Mapping[Path, str] = frozendict()
    moves: MoveRecord | None = None
    is_dump_persisted: bool = False
    is_dump_aof_base: bool = False
    is_dump_own: bool | None = None


def read_contents(engine: Engine, files: DataFiles, *, is_member: bool) -> Contents:
    """Read the files of a node that has not begun to load. Raises `OSError`."""
    dump, aof = read_snapshot(files.dump), read_aof(engine)
    listed = [] if aof is None else [*filter(Path.exists, aof.files)]
    text = files.manifest.read_text(errors="replace") if files.has_manifest else ""
    unlisted = [path for path in files.aof_parts if path.name not in text and path.stat().st_size]
    contents = Contents(
        dump=dump,
        aof=aof,
        unlisted=unlisted,
        rewritten=_read_rewritten_base(unlisted, listed),
        is_dump_aof_base=dump is not None and any(map(files.dump.samefile, listed)),
    )
    if is_member:
        return contents._replace(
            final=[each for path in files.snapshots if path != files.dump and (each := read_snapshot(path))],
            damage={path: find_damage(path, files) for path in files.damaged},
            moves=read_move_record(files.dump.parent),
            is_dump_persisted=is_written_with_persistence(files.dump),
        )
    if not files.header_record.is_file():
        return contents
    record, header = files.header_record.read_bytes(), read_header(files.dump)
    return contents._replace(is_dump_own=record.startswith(header) or record.endswith(header))


def read_snapshot(path: Path) -> StoredData | None:
    """Return the data of a snapshot, or None if it does not exist. Raises `OSError`."""
    return StoredData(path, rdb_position(path), _latest_mtime_ms([path])) if path.is_file() else None


def read_aof(engine: Engine) -> StoredData | None:
    """Return the data of a node's AOF, or None if that has never held any. Raises `OSError`."""
    if (stored := engine.stored_aof()) is None:
        return None
    return StoredData(None, stored["place"], _latest_mtime_ms(stored["files"]), stored["files"])


def read_move_record(directory: Path) -> MoveRecord | None:
    """Read the record, or return None if the node has never moved."""
    path = directory / MOVE_RECORD_FILE_NAME
    try:
        record = json.loads(path.read_bytes())
        return MoveRecord(int(record["whole_unix_ms"]), tuple(map(str, record.get("left", ()))))
    except FileNotFoundError:
        return None
    except (OSError, ValueError, KeyError, TypeError, AttributeError) as exc:
        log.warning("ignoring invalid file %s: %s", path, exc)
        return None


def is_newer(first: StoredData | None, second: StoredData | None) -> bool:
    """Return whether both files exist, and the first is known to have the newer data."""
    return first is not None and second is not None and first.is_newer_than(second)


def find_damage(path: Path, files: DataFiles) -> str:
    """Describe the damage of a snapshot or an AOF directory. Empty if there is none."""
    try:
        if not path.is_dir():
            damage = check_rdb(path)["damage"]
            return "" if damage is None else f"{damage[1]} at offset {damage[0]}"
        reports = check_aof(path / files.manifest.name, False)
    except (OSError, ValueError) as exc:
        return str(exc)
    return "; ".join(f"{each['path'].name}: {each['damage']}" for each in reports if each["damage"])


def _read_rewritten_base(unlisted: Sequence[Path], listed: Sequence[Path]) -> StoredData | None:
    """Recognize an interrupted rewrite, which has appended each command to both its own log and the AOF."""
    bases = [path for path in unlisted if path.suffixes[-2] == ".base"]
    if len(bases) != 1 or not listed:
        return None
    for path in {*unlisted} - {*bases}:
        if path.stat().st_size > listed[-1].stat().st_size or _map(listed[-1]).find(_map(path)) < 0:
            return None
    return read_snapshot(bases[0])


def _map(path: Path) -> mmap.mmap:
    with path.open("rb") as file:
        return mmap.mmap(file.fileno(), 0, access=mmap.ACCESS_READ, trackfd=False)


def _latest_mtime_ms(paths: Iterable[Path]) -> int:
    times = [path.stat().st_mtime_ns // 1_000_000 for path in paths if path.is_file()]
    # A future timestamp means that the clock has been set back.
    return min(max(times, default=0), clock.unix_ms())
