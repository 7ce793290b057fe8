"""Locks, renames and removes backup folders in a directory that other users and other hosts can write to.

The directory may be on NFS, SMB or FUSE. SMB cannot rename a folder that contains an open file, and none of
them can remove such a folder. Hard links, symlinks and changes of mode may be unsupported, and are not used.
"""

import errno
import fcntl
import os
import shutil
import stat
import time
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, ExitStack, contextmanager, suppress
from pathlib import Path

from pycluster.runtime.files import TRIAL_PREFIX, owner_of_new_files

LOCK_FILE_NAME = "backup.lock"
"""The lock file inside a backup folder that is being written or deleted."""
STAGING_NAME = "files"
"""The subfolder of a partial folder that becomes the backup. The open lock file is not beneath it."""
RETRY_DELAYS_S = (0.01, 0.1, 0.5, 1.5)
"""A file server learns of a closed file with a delay, and its virus scanner briefly opens each new file."""
_METADATA_NAMES = ("backup.json", "SHA256SUMS", LOCK_FILE_NAME, STAGING_NAME)
_DELETED_PREFIXES = (".nfs", ".fuse_hidden", ".__smb")
"""A deleted file has such a name until it is closed, or permanently if the client crashes."""
_UNSUPPORTED = (errno.ENOSYS, errno.EOPNOTSUPP)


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
                # The previous lock holder has just renamed or removed it.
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

    def check_only_backup_files(self) -> None:
        """Raise `ForeignDirectoryError` if the directory has an entry that no backup writes."""
        for name in os.listdir(self.descriptor):  # noqa: PTH208
            if not _is_backup_file(name):
                raise ForeignDirectoryError(f"{self._path} contains {name!r}, which is not part of a backup")
        for path in (self._path / STAGING_NAME).glob("*"):
            if path.name == STAGING_NAME or not _is_backup_file(path.name):
                raise ForeignDirectoryError(f"{path} is not part of a backup")

    def remove(self) -> None:
        """Delete the directory with its contents, without following symlinks, and release the lock."""
        for entry in list(os.scandir(self.descriptor)):
            if entry.is_dir(follow_symlinks=False):
                shutil.rmtree(entry.name, dir_fd=self.descriptor)
            elif entry.name != LOCK_FILE_NAME:
                os.unlink(entry.name, dir_fd=self.descriptor)
        self._lock.close()
        _retry_while_in_use(self._remove_unless_replaced, errno.ENOTEMPTY)

    def _remove_unless_replaced(self) -> None:
        # Without the lock, another backup may have removed the directory and created its own.
        if self.is_at_path():
            self._path.rmdir()


def rename(source: Path, target: Path, *, source_directory: int | None = None) -> None:
    """Rename a file or folder that this process does not have open. Raises `OSError`."""
    try:
        _retry_while_in_use(lambda: os.rename(source, target, src_dir_fd=source_directory), errno.EACCES)
    except OSError as exc:
        # gcsfuse reports EMFILE for a folder with more files than its `--rename-dir-limit`.
        if exc.errno not in (*_UNSUPPORTED, errno.EXDEV, errno.EMFILE):
            raise
        reason = (
            f"its file system refuses a rename ({exc.strerror}); enable renames on the mount, or write a "
            "single file with `backup - > FILE`"
        )
        raise OSError(errno.EOPNOTSUPP, reason, str(target.parent)) from exc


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
    with ExitStack() as stack:
        try:
            # SMB reports ENOENT or EBUSY for a deleted file that is still open.
            descriptor = os.open(path.name, os.O_RDWR | os.O_CREAT | os.O_NOFOLLOW, 0o600, dir_fd=directory)
            stack.callback(os.close, descriptor)
            _check_owner(path, os.fstat(descriptor))
            _lock(path, descriptor)
            is_current = os.path.samestat(os.fstat(descriptor), os.lstat(path.name, dir_fd=directory))
        except OSError as exc:
            if exc.errno not in (errno.ENOENT, errno.EBUSY, errno.ESTALE):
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


def _lock(path: Path, descriptor: int) -> None:
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except OSError as exc:
        if exc.errno == errno.EACCES:
            # Linux's SMB client reports a conflict in this way.
            raise BlockingIOError from exc
        if exc.errno in (errno.ENOLCK, *_UNSUPPORTED):
            reason = "its file system does not support locks; enable locking on the mount and its server"
            raise OSError(errno.ENOLCK, reason, str(path.parent)) from exc
        raise


def _retry_while_in_use(operation: Callable[[], None], in_use_errno: int) -> None:
    for delay_s in RETRY_DELAYS_S:
        try:
            return operation()
        except OSError as exc:
            if exc.errno not in (in_use_errno, errno.EBUSY):
                raise
        time.sleep(delay_s)
    return operation()


def _is_backup_file(name: str) -> bool:
    return (
        name in _METADATA_NAMES
        or name.endswith(".rdb")
        or name.startswith((*_DELETED_PREFIXES, TRIAL_PREFIX))
    )


def _check_directory(path: Path, status: os.stat_result) -> None:
    if not stat.S_ISDIR(status.st_mode):
        raise ForeignDirectoryError(f"{path} is a symlink or not a directory")
    _check_owner(path, status)


def _check_owner(path: Path, status: os.stat_result) -> None:
    if status.st_uid != os.geteuid() and status.st_uid != owner_of_new_files(path.parent):
        raise ForeignDirectoryError(f"{path} belongs to another user")
