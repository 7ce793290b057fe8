"""Checks that the file system of a cluster directory supports the operations that the processes need."""

import errno
import fcntl
import os
import socket
import tempfile
from collections.abc import Callable
from pathlib import Path

from pycluster.runtime.files import TRIAL_PREFIX
from pycluster.supervisor.errors import InputError

_UNSUPPORTED = frozenset(
    {errno.EOPNOTSUPP, errno.ENOSYS, errno.EPERM, errno.EINVAL, errno.ENOLCK, errno.ENODEV, errno.EBADF}
)
"""The errors with which file systems refuse an operation that they do not implement."""
_LOCAL_DISK = "choose a directory on a local disk or a block volume with --dir"


def check_file_system(directory: Path) -> None:
    """Raise `InputError` if the file system of `directory`, which need not exist, lacks a required feature.

    Other failures, such as a full disk, are left to the step that needs to write.
    """
    existing = next(path for path in (directory, *directory.parents) if os.access(path, os.F_OK))
    try:
        scratch = tempfile.TemporaryDirectory(prefix=TRIAL_PREFIX, dir=existing, ignore_cleanup_errors=True)
    except OSError:
        return
    with scratch as folder:
        for feature, probe, remedy in _PROBES:
            try:
                probe(Path(folder))
            except OSError as exc:
                if exc.errno in _UNSUPPORTED:
                    problem = f"the file system of {directory} does not support {feature} ({exc.strerror})"
                    raise InputError(f"{problem}; {remedy}") from exc


def _lock(folder: Path) -> None:
    with (folder / "lock").open("wb") as first, (folder / "lock").open("ab") as second:
        fcntl.flock(first, fcntl.LOCK_EX | fcntl.LOCK_NB)
        try:
            fcntl.flock(second, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            return
    raise OSError(errno.ENOLCK, "a file can be locked twice")


def _bind_socket(folder: Path) -> None:
    descriptor = os.open(folder, os.O_PATH)
    try:
        with socket.socket(socket.AF_UNIX) as listener:
            # The folder's own path may be too long for a socket.
            listener.bind(f"/proc/self/fd/{descriptor}/socket")
    finally:
        os.close(descriptor)


def _modify(folder: Path) -> None:
    path = folder / "log"
    path.write_bytes(b"12")
    with path.open("ab", buffering=0) as file:
        file.write(b"3")
        file.truncate(1)


def _replace(folder: Path) -> None:
    for name in ("old", "new"):
        (folder / name).touch()
    (folder / "new").replace(folder / "old")


def _restrict(folder: Path) -> None:
    (path := folder / "secret").touch()
    path.chmod(0o600)


_PROBES: tuple[tuple[str, Callable[[Path], None], str], ...] = (
    ("file locks", _lock, f"enable locking on the mount and its server, or {_LOCAL_DISK}"),
    ("Unix sockets", _bind_socket, _LOCAL_DISK),
    ("appending to a file", _modify, _LOCAL_DISK),
    ("replacing a file by a rename", _replace, _LOCAL_DISK),
    ("file permissions", _restrict, _LOCAL_DISK),
)
