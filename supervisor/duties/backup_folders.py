"""Opens and removes backup folders safely in a directory that other users can write to."""

import fcntl
import os
import shutil
import stat
from contextlib import AbstractContextManager
from pathlib import Path

from pycluster.runtime.files import owner_of_new_files

_METADATA_FILES = ("backup.json", "SHA256SUMS")


class ForeignDirectoryError(OSError):
    """A path is not a backup folder of this user, and must be left alone."""


class LockedDirectory(AbstractContextManager["LockedDirectory"]):
    """An exclusively locked directory of this user. Use it as a context manager.

    File operations go through `descriptor`, so replacing the path with a symlink cannot redirect them.

    Raises:
        ForeignDirectoryError: the path is a symlink, is not a directory, or belongs to another user.
        BlockingIOError: another process holds the lock.
    """

    def __init__(self, path: Path) -> None:
        self._path = path
        _check_owner(path, path.lstat())
        self.descriptor = os.open(path, os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW)
        try:
            _check_owner(path, os.fstat(self.descriptor))
            fcntl.flock(self.descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
            if not self.is_at_path():
                # The previous lock holder has just renamed it.
                raise BlockingIOError
        except BaseException:
            os.close(self.descriptor)
            raise

    def __exit__(self, *exc_info: object) -> None:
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
            if name not in _METADATA_FILES and not name.endswith(".rdb"):
                raise ForeignDirectoryError(f"{self._path} contains {name!r}, which is not part of a backup")

    def remove(self) -> None:
        """Delete the directory with its contents, without following symlinks."""
        for entry in list(os.scandir(self.descriptor)):
            if entry.is_dir(follow_symlinks=False):
                shutil.rmtree(entry.name, dir_fd=self.descriptor)
            else:
                os.unlink(entry.name, dir_fd=self.descriptor)
        self._path.rmdir()


def is_owned_directory(path: Path) -> bool:
    """True if `path` is a directory of this user, and not a symlink."""
    try:
        _check_owner(path, path.lstat())
    except (ForeignDirectoryError, FileNotFoundError):
        return False
    return True


def _check_owner(path: Path, status: os.stat_result) -> None:
    if not stat.S_ISDIR(status.st_mode):
        raise ForeignDirectoryError(f"{path} is a symlink or not a directory")
    if status.st_uid != os.geteuid() and status.st_uid != owner_of_new_files(path.parent):
        raise ForeignDirectoryError(f"{path} belongs to another user")
