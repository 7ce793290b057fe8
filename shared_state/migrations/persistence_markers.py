"""The marker files with which release 0.7.0 recorded a node's persistence."""

import re
from pathlib import Path

_ENABLED_MARKER = "persistence.on"
"""Existed while the node had persistence."""
_DISABLED_MARKER = "persistence.off"
"""Has the modification time of the obsolete snapshot."""
_HEADER_BYTES = 512
_CREATION_TIME_FIELD = re.compile(rb"\xfa\x05ctime\xc2(.{4})", re.DOTALL)


def is_marked_persistent(snapshot: Path) -> bool:
    """Return whether the node had persistence, which a snapshot of that release does not record."""
    return snapshot.with_name(_ENABLED_MARKER).exists()


def is_marked_obsolete(path: Path) -> bool:
    """Return whether persistence was turned off, unless `path` is a snapshot that is provably a later `SAVE`.

    `path` is a snapshot or an AOF directory, and may not exist. Raises `OSError`.
    """
    marker = path.with_name(_DISABLED_MARKER)
    if not marker.exists():
        return False
    if not path.is_file():
        return True
    # `cp -r` resets both modification times, but not the creation time in the snapshot's header.
    with path.open("rb") as file:
        created = _CREATION_TIME_FIELD.search(file.read(_HEADER_BYTES))
    marked_ns, created_s = marker.stat().st_mtime_ns, int.from_bytes(created[1], "little") if created else 0
    return path.stat().st_mtime_ns <= marked_ns or created_s < marked_ns // 10**9


def remove_markers(directory: Path) -> None:
    """Remove the markers from a node's directory. Raises `OSError`."""
    for marker in (_ENABLED_MARKER, _DISABLED_MARKER):
        (directory / marker).unlink(missing_ok=True)
