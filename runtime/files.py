"""Atomic file replacement and owner-only permissions."""

import contextlib
import errno
import os
import stat
from collections.abc import Callable
from pathlib import Path
lazy import tempfile

GROUP_OTHER_BITS = 0o077
"""The permission bits for group and others."""
TRIAL_PREFIX = ".trial-"
"""The prefix of the temporary entries that test a file system."""


def set_private_umask() -> None:
    """Set the umask so that files created by this process and its children are accessible only to the
    owner.
    """
    os.umask(GROUP_OTHER_BITS)


def make_private(path: Path) -> None:
    """Remove group and other permissions from a file or directory, if it exists. Raises OSError."""
    with contextlib.suppress(FileNotFoundError):
        mode = stat.S_IMODE(path.stat().st_mode)
        if mode & GROUP_OTHER_BITS:
            path.chmod(mode & ~GROUP_OTHER_BITS)


def owner_of_new_files(directory: Path) -> int:
    """Return the uid that this process's files get, which a network file system may map. Raises OSError."""
    # The file keeps its name until it is closed: SMB and FUSE may be unable to `fstat` a deleted file.
    with tempfile.NamedTemporaryFile(prefix=TRIAL_PREFIX, dir=directory) as file:
        return os.fstat(file.fileno()).st_uid


def copy_owner(source: Path, descriptor: int) -> None:
    """As root, give a newly created file to the owner of `source`, who could otherwise not open it."""
    if os.geteuid() == 0:
        # A container or a network file system may deny the change.
        with contextlib.suppress(FileNotFoundError, PermissionError):
            if (status := source.lstat()).st_uid:
                os.fchown(descriptor, status.st_uid, status.st_gid)


def replace_file(path: Path, data: bytes | Callable[[int], bytes], *, mode: int | None = None) -> None:
    """Atomically replace a file's contents with ``data``. After a crash, it has either the old or the new
    contents. If ``data`` is a function, it takes the new file's descriptor and returns the contents.

    Only one process at a time may replace a given file: the temporary file has a fixed name, so that
    leftovers from a crash are overwritten. ``mode`` sets the new file's permissions; None uses the umask.
    Raises OSError, in which case the old file is unchanged.
    """
    temporary = path.with_name(f"{path.name}.tmp")
    # A leftover temporary file may have different permissions.
    temporary.unlink(missing_ok=True)
    flags = os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_CLOEXEC
    descriptor = os.open(temporary, flags, 0o666 if mode is None else 0o600)
    try:
        with os.fdopen(descriptor, "wb") as file:
            if mode is not None:
                os.fchmod(file.fileno(), mode)
            copy_owner(path, descriptor)
            file.write(data(descriptor) if callable(data) else data)
            file.flush()
            os.fsync(file.fileno())
        temporary.replace(path)
    except OSError:
        temporary.unlink(missing_ok=True)
        raise
    # The rename is durable only once the directory has been fsynced.
    sync_directory(path.parent)


def sync_directory(path: Path) -> None:
    """Fsync a directory, if its file system supports that. Raises OSError."""
    descriptor = os.open(path, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
    try:
        os.fsync(descriptor)
    except OSError as exc:
        # Some file systems do not support fsync on directories and persist the entries themselves.
        if exc.errno not in (errno.EINVAL, errno.EBADF, errno.EOPNOTSUPP, errno.ENOSYS):
            raise
    finally:
        os.close(descriptor)
