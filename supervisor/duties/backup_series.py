"""Gives a copy of a cluster directory its own series of backups, although it has the original's ids."""

import hashlib
from pathlib import Path

from pycluster.runtime.files import replace_file

_ID_FILE_NAME = "directory.id"


def record_directory(directory: Path, *, is_original: bool) -> None:
    """Record whether the directory is known not to be a copy, unless it has a record. Raises `OSError`."""
    if not (path := directory / _ID_FILE_NAME).exists():
        replace_file(path, _directory_id(directory).encode() if is_original else b"", mode=0o600)


def backup_series(directory: Path, cluster_id: str) -> str:
    """Return the prefix of the backups that this host takes and rotates. Raises `OSError`."""
    path, own = directory / _ID_FILE_NAME, _directory_id(directory)
    is_original = path.exists() and path.read_bytes() == own.encode()
    return cluster_id[:8] if is_original else f"{cluster_id[:8]}.{own}"


def other_series_warnings(folder: str, series: str) -> list[str]:
    """Warn of the backups with this cluster's id that rotation does not delete."""
    found = Path(folder).glob(f"{series[:8]}*-*Z") if folder else ()
    return [
        f"warning: the backups {folder}/{other}-* are not rotated, because another copy of this directory "
        "may have taken them; delete them once no cluster needs them"
        for other in sorted({path.name.partition("-")[0] for path in found} - {series})
    ]


def _directory_id(directory: Path) -> str:
    # A file system snapshot keeps the inode, and a copy on another machine may keep the path.
    return hashlib.sha256(b"%d %b" % (directory.stat().st_ino, bytes(directory.resolve()))).hexdigest()[:8]
