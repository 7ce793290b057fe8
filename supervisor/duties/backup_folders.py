"""Locks and removes backup folders safely in a directory that other users and other hosts can write to."""

import errno
import fcntl
import os
import shutil
import stat
from collections.abc import Iterator
from contextlib import AbstractContextManager, ExitStack, contextmanager, suppress
from pathlib import Path

from pycluster.runtime.files import owner_of_new_files

LOCK_FILE_NAME = "backup.lock"
"""The lock file inside a backup folder that is being written or deleted."""
_METADATA_FILES = ("backup.json", "SHA256SUMS", LOCK_FILE_NAME)
_NFS_DELETED_PREFIX = ".nfs"
"""NFS gives a deleted file such a name until it is closed, or permanently if the client crashes."""


class ForeignDirectoryError(OSError):
    """A path is not a backup folder or lock file of this user, and must be left alone."""


class LockedDirectory(AbstractContextManager["LockedDirectory"]):
    """An exclusively locked directory of this user. Use it as a context manager.

    File operations go through `descriptor`, so replacing the path with a symlink cannot redirect them.

    Raises:
        ForeignDirectoryError: the path is a symlink, is not a directory, or belongs to another user.
        BlockingIOError: another process holds the lock, on this host or another.
    """

    def __init__(self, path: Path) -> None:
        self._path = path
        _check_directory(path, path.lstat())
        self.descriptor = os.open(path, os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW)
        self._lock = ExitStack()
        try:
            _check_directory(path, os.fstat(self.descriptor))
            self._lock.enter_context(_lock_file(path / LOCK_FILE_NAME, self.descriptor))
            if not self.is_at_path():
                # The previous lock holder has just renamed it.
                raise BlockingIOError
        except BaseException:
            self.__exit__()
            raise

    def __exit__(self, *exc_info: object) -> None:
        try:
            self._lock.close()
        finally:
            os.close(self.descriptor)

    def is_at_path(self) -> bool:
        """True if the path still names this directory."""
        try:
            return os.path.samestat(os.fstat(self.descriptor), self._path.lstat())
        except FileNotFoundError:
            return False

    def rename(self, path: Path) -> None:
        """Rename the directory to `path`."""
        self._path = self._path.rename(path)

    def check_only_backup_files(self) -> None:
        """Raise `ForeignDirectoryError` if the directory has an entry that no backup writes."""
        for name in os.listdir(self.descriptor):  # noqa: PTH208
            if not (name in _METADATA_FILES or name.endswith(".rdb") or name.startswith(_NFS_DELETED_PREFIX)):
                raise ForeignDirectoryError(f"{self._path} contains {name!r}, which is not part of a backup")

    def remove(self) -> None:
        """Delete the directory with its contents, without following symlinks, and release the lock."""
        for entry in list(os.scandir(self.descriptor)):
            if entry.is_dir(follow_symlinks=False):
                shutil.rmtree(entry.name, dir_fd=self.descriptor)
            elif entry.name != LOCK_FILE_NAME:
                os.unlink(entry.name, dir_fd=self.descriptor)
        # NFS cannot remove a directory while a file in it is open.
        self._lock.close()
        self._path.rmdir()


@contextmanager
def lock_series(folder: Path, series: str) -> Iterator[None]:
    """Hold the right to take and rotate the backups of `series` in `folder`, which is created if necessary.

    Raises:
        ForeignDirectoryError: the lock file belongs to another user.
        BlockingIOError: another host holds the lock.
    """
    folder.mkdir(parents=True, exist_ok=True)
    descriptor = os.open(folder, os.O_RDONLY | os.O_DIRECTORY)
    try:
        # Each user rotates only its own backups, and cannot open another user's lock file.
        with _lock_file(folder / f".{series}.{owner_of_new_files(folder)}.lock", descriptor):
            yield
    finally:
        os.close(descriptor)


def is_owned_directory(path: Path) -> bool:
    """True if `path` is a directory of this user, and not a symlink."""
    try:
        _check_directory(path, path.lstat())
    except ForeignDirectoryError, FileNotFoundError:
        return False
    return True


@contextmanager
def _lock_file(path: Path, directory: int) -> Iterator[None]:
    """Create and lock a file in the open `directory`, and delete it afterwards. Raises `BlockingIOError`.

    Linux's NFS client sends a lock to the server only if it is on a regular file that is open for writing.
    """
    descriptor = os.open(path.name, os.O_RDWR | os.O_CREAT | os.O_NOFOLLOW, 0o600, dir_fd=directory)
    try:
        try:
            _check_owner(path, os.fstat(descriptor))
            fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
            is_current = os.path.samestat(os.fstat(descriptor), os.lstat(path.name, dir_fd=directory))
        except OSError as exc:
            if exc.errno == errno.ENOLCK:
                reason = "its file system does not support locks; enable locking on the mount and its server"
                raise OSError(errno.ENOLCK, reason, str(path.parent)) from exc
            if exc.errno not in (errno.ENOENT, errno.ESTALE):
                raise
            is_current = False
        if not is_current:
            # The previous lock holder has just deleted the file.
            raise BlockingIOError
        try:
            yield
        finally:
            with suppress(FileNotFoundError):
                os.unlink(path.name, dir_fd=directory)
    finally:
        os.close(descriptor)


def _check_directory(path: Path, status: os.stat_result) -> None:
    if not stat.S_ISDIR(status.st_mode):
        raise ForeignDirectoryError(f"{path} is a symlink or not a directory")
    _check_owner(path, status)


def _check_owner(path: Path, status: os.stat_result) -> None:
    if status.st_uid != os.geteuid() and status.st_uid != owner_of_new_files(path.parent):
        raise ForeignDirectoryError(f"{path} belongs to another user")
