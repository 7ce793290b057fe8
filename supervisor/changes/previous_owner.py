"""Takes over the files that another UID has left in a cluster directory.

OpenShift runs containers under arbitrary UIDs, and Kubernetes gives a volume's group access to all its files.
Only a file's owner can revoke that access, and only root can change the owner. Each entry at the top of the
directory is therefore replaced by a private one. The data files keep their owner, inside a private folder.
"""

import errno
import fcntl
import os
import shlex
import shutil
import stat
from collections.abc import Iterator
from pathlib import Path

from pycluster.node.file_names import NODE_RECORD_FILE_NAME
from pycluster.runtime.files import owner_of_new_files, sync_directory
from pycluster.supervisor.changes.checks.machine import owner_of
from pycluster.supervisor.directory.layout import VOLUME_ENTRY_NAME, ClusterDirectory
from pycluster.supervisor.directory.records import is_locked
from pycluster.supervisor.errors import InputError, translate_file_errors

_MARKER_NAMES = ("supervisor.lock", "cluster.json")
"""The files that identify a previous owner. They are replaced last, so an interrupted takeover resumes."""
_LOCK_PATTERNS = ("*.lock", "*.pid", f"nodes/*/{NODE_RECORD_FILE_NAME}")
_NEW_SUFFIX = ".takeover"


def take_over_files(directory: ClusterDirectory) -> list[str]:
    """Make the files of a stopped cluster private to this user, if another UID created them. Return notes.

    Raises:
        InputError: this user cannot access the files, or their owner still runs the cluster.
        SupervisorError: a file cannot be replaced.
    """
    path = directory.path
    with translate_file_errors(f"cannot take over another user's files in {path}"):
        if not _previous_owners(path):
            return []
        descriptor = os.open(path, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
        try:
            # Another start may be taking over the same files.
            fcntl.flock(descriptor, fcntl.LOCK_EX)
            return _take_over(path)
        finally:
            os.close(descriptor)


def _previous_owners(path: Path) -> set[int]:
    owners = {file.lstat().st_uid for name in _MARKER_NAMES if (file := path / name).exists()}
    owners.discard(os.geteuid())
    return owners - {owner_of_new_files(path)} if owners and _is_accessible(path) else owners


def _take_over(path: Path) -> list[str]:
    owners = _previous_owners(path)
    entries = [
        entry
        for entry in path.iterdir()
        if entry.name != VOLUME_ENTRY_NAME and not entry.is_symlink() and entry.stat().st_uid in owners
    ]
    if not entries:
        return []
    entries.sort(key=lambda entry: entry.name in _MARKER_NAMES)
    name = owner_of(entries[-1])
    if denied := next(_inaccessible_paths(path, entries), None):
        raise InputError(
            f"cannot access {denied}, which belongs to {owner_of(denied)}: run this command as {name}, or "
            f"stop the cluster and run `sudo chown -R {os.geteuid()} {shlex.quote(str(path))}`"
        )
    if any(is_locked(file) for pattern in _LOCK_PATTERNS for file in path.glob(pattern)):
        raise InputError(f"{name} is running the cluster in {path}: run this command as {name}")
    for entry in entries:
        _replace(entry)
        sync_directory(path)
    return [f"took over the files of {name} in {path}"]


def _inaccessible_paths(path: Path, entries: list[Path]) -> Iterator[Path]:
    """Yield the folders and data files that this user cannot change, and other files that it cannot read."""
    if not _is_accessible(path):
        yield path
    for entry in entries:
        if entry.is_dir():
            yield from (each for each in (entry, *entry.rglob("*")) if not _is_accessible(each))
        elif entry.is_file() and not os.access(entry, os.R_OK, effective_ids=True):
            yield entry


def _is_accessible(path: Path) -> bool:
    mode = os.R_OK | os.W_OK | (os.X_OK if path.is_dir() else 0)
    return os.access(path, mode, effective_ids=True)


def _replace(entry: Path) -> None:
    """Replace a file by a private copy, and a folder by a private one with the same entries."""
    new, mode = entry.with_name(entry.name + _NEW_SUFFIX), entry.lstat().st_mode
    if stat.S_ISDIR(mode):
        new.mkdir(mode=0o700, exist_ok=True)
        if not stat.S_ISDIR(new.lstat().st_mode):
            raise NotADirectoryError(errno.ENOTDIR, f"{new.name} is not a directory")
        for child in list(entry.iterdir()):
            child.rename(new / child.name)
        sync_directory(new)
        new.rename(entry)
    elif stat.S_ISREG(mode):
        new.unlink(missing_ok=True)
        with open(entry, "rb", opener=_open_private) as source, open(new, "xb", opener=_open_private) as copy:
            shutil.copyfileobj(source, copy)
            copy.flush()
            os.utime(copy.fileno(), ns=(entry.lstat().st_mtime_ns,) * 2)
            os.fsync(copy.fileno())
        new.rename(entry)
    elif stat.S_ISSOCK(mode):
        entry.unlink()


def _open_private(path: str, flags: int) -> int:
    return os.open(path, flags | os.O_NOFOLLOW, 0o600)
