"""Moves aside the data files from before a cluster node's persistence was turned off.

They hold deleted keys and overwritten values, so no later start may load them. A file is renamed in place,
which works on a full disk, to `NAME.obsolete-VERSION-OFFSET`. The numbers are the *cutoff*: the replication
position up to which the shard's files are obsolete, including those of a node that was down.
"""

import logging
import re
import shutil
from collections.abc import Iterable, Sequence
from pathlib import Path

from pycluster.runtime.files import sync_directory
from pycluster.shared_state.migrations.persistence_markers import (
    is_marked_obsolete,
    is_marked_persistent,
    remove_markers,
)

log = logging.getLogger(__name__)

_OBSOLETE_NAME = re.compile(r"(.+)\.obsolete-(\d+)-(\d+)")
_HEADER_BYTES = 512
_PERSISTED_FIELD = b"\xfa\x13pycluster-persisted"


def move_aside(directory: Path, names: Sequence[str], cutoff: tuple[int, int]) -> list[Path]:
    """Rename the existing files among `names` in that order. Raises `OSError`.

    Returns the files that were moved aside earlier under the same names, for `delete_predecessors`.
    """
    suffix, moved = ".obsolete-{}-{}".format(*cutoff), []
    for name in names:
        if (directory / name).exists():
            target = directory / (name + suffix)
            if target.is_dir():
                shutil.rmtree(target)
            moved.append((directory / name).replace(target))
            log.warning("moved %s to %s: it is from before persistence was turned off", name, target)
    sync_directory(directory)
    remove_markers(directory)
    if not moved and any(cutoff):
        # This node had not saved yet, but a replica that is down may have.
        placeholder = directory / f"unsaved{suffix}"
        try:
            placeholder.touch()
            moved.append(placeholder)
        except OSError as exc:
            log.error("cannot record that the files of stopped replicas are obsolete: %s", exc)
    sync_directory(directory)
    stems = {path.stem for path in moved}
    return [
        path
        for path in directory.iterdir()
        if _OBSOLETE_NAME.fullmatch(path.name) and path.stem in stems and path not in moved
    ]


def delete_predecessors(paths: Iterable[Path]) -> None:
    """Delete snapshots and AOF directories. Blocks, and logs any error."""
    for path in paths:
        try:
            if path.is_dir():
                shutil.rmtree(path)
            else:
                path.unlink(missing_ok=True)
        except OSError as exc:
            log.error("cannot delete %s: %s", path, exc)


def latest_cutoff(directory: Path) -> tuple[int, int]:
    """Return the highest cutoff in a node's directory, or zeros if there is none."""
    matches = (_OBSOLETE_NAME.fullmatch(path.name) for path in directory.glob("*.obsolete-*"))
    return max(((int(each[2]), int(each[3])) for each in matches if each), default=(0, 0))


def is_written_with_persistence(snapshot: Path) -> bool:
    """Return whether a snapshot exists and is not from an explicit `SAVE` of a node without persistence."""
    return snapshot.is_file() and (
        is_marked_persistent(snapshot) or _PERSISTED_FIELD in read_header(snapshot)
    )


def migrate_markers(snapshot: Path, aof_name: str) -> None:
    """Replace the markers of release 0.7.0, before the node selects a file to load. Raises `OSError`.

    A marker is removed last, so the next start completes an interrupted migration.
    """
    if names := [name for name in (aof_name, snapshot.name) if is_marked_obsolete(snapshot.parent / name)]:
        delete_predecessors(move_aside(snapshot.parent, names, (0, 0)))
    elif not snapshot.is_file() or _PERSISTED_FIELD in read_header(snapshot):
        remove_markers(snapshot.parent)


def read_header(snapshot: Path) -> bytes:
    """Return a snapshot's first bytes, padded with zeros if it is shorter or missing. Raises `OSError`."""
    if not snapshot.is_file():
        return bytes(_HEADER_BYTES)
    with snapshot.open("rb") as file:
        return file.read(_HEADER_BYTES).ljust(_HEADER_BYTES, b"\0")
