"""Writes a backup to a folder, which gets its final name only when complete, or to a stream."""

import contextlib
import errno
import hashlib
import logging
import os
import stat
import time
import zipfile
from abc import ABC, abstractmethod
from collections.abc import Iterator
from contextlib import AbstractContextManager, contextmanager
from pathlib import Path
from typing import IO, BinaryIO, Protocol, cast

import attrs

from pycluster.runtime.files import sync_directory
from pycluster.supervisor.duties.backup_folders import (
    STAGING_NAME,
    ForeignDirectoryError,
    LockedDirectory,
    rename,
)
from pycluster.supervisor.duties.backup_schedule import PARTIAL_SUFFIX
from pycluster.transfer.backup.manifest import MANIFEST_NAME, BackupError, Manifest

log = logging.getLogger(__name__)

CHECKSUM_FILE_NAME = "SHA256SUMS"
"""The checksum file, in the format of ``sha256sum --check``."""
FILE_MODE = 0o600
"""A backup contains all values and the hashes of all passwords."""
PAGE_CACHE_DROP_BYTES = 8 << 20
_PARTIAL_SUBDIR_NAME = "backup" + PARTIAL_SUFFIX
_IGNORED_NAMES = (_PARTIAL_SUBDIR_NAME, "lost+found")
"""A folder with only these entries counts as empty."""


class Output(Protocol):
    """The destination for one file of a backup."""

    def write(self, data: memoryview | bytes, /) -> object:
        """Write all of `data`. Raises OSError."""


@attrs.define
class HashedFile:
    """Wraps an output and computes the SHA-256 and size of everything written."""

    _output: Output
    bytes_count: int = 0
    _digest: hashlib._Hash = attrs.field(factory=hashlib.sha256)

    def write(self, data: memoryview | bytes) -> None:
        """Write all of `data`. Raises OSError."""
        self._digest.update(data)
        self._output.write(data)
        self.bytes_count += len(data)

    @property
    def digest(self) -> str:
        """The SHA-256 hex digest."""
        return self._digest.hexdigest()


class BackupWriter(ABC):
    """The base class for backup destinations.

    Attributes:
        is_sequential: whether files must be written one at a time and cannot be rewritten.
    """

    is_sequential: bool

    def __init__(self) -> None:
        self._digests: dict[str, str] = {}
        self.bytes_count = 0
        """The total size of all completed files."""

    @contextmanager
    def create_file(self, name: str) -> Iterator[HashedFile]:
        """Create a file in the backup. Raises OSError."""
        with self._open(name) as output:
            hashed = HashedFile(output)
            yield hashed
        self._digests[name] = hashed.digest
        self.bytes_count += hashed.bytes_count

    def finish(self, manifest: Manifest) -> None:
        """Write the manifest and checksums, and finalize the backup. Raises OSError or BackupError."""
        with self.create_file(MANIFEST_NAME) as file:
            file.write(manifest.to_bytes())
        sums = "".join(f"{digest}  {name}\n" for name, digest in sorted(self._digests.items()))
        with self._open(CHECKSUM_FILE_NAME) as output:
            output.write(sums.encode())
        self._finalize()

    @abstractmethod
    def _open(self, name: str) -> AbstractContextManager[Output]: ...

    @abstractmethod
    def _finalize(self) -> None: ...


class DirectoryWriter(BackupWriter, AbstractContextManager["DirectoryWriter"]):
    """Writes into a private `.partial` folder. Use it as a context manager; it then removes that folder.

    The files are in a subfolder, which is renamed to the destination while the `.partial` folder is still
    locked. An existing destination may be a mount point, which a rename cannot replace: the `.partial` folder
    is then inside it, and the files are moved up with the manifest last.
    """

    is_sequential = False

    def __init__(self, path: Path) -> None:
        """Raise BackupError if `path` is already in use, or OSError if it is not writable."""
        super().__init__()
        is_symlink = path.is_symlink()
        if is_symlink and not _has_trusted_owner(path):
            raise BackupError(f"{path} is a symlink owned by another user: pass the folder that it points to")
        self.path = Path(os.path.realpath(path)) if is_symlink else path.absolute()
        self._check_destination_unused()
        # Another user's empty folder is replaced if possible: that user could swap the files in it.
        self._is_in_place = self.path.is_dir() and (
            is_symlink or self.path.is_mount() or _has_trusted_owner(self.path)
        )
        self._moved: list[Path] = []
        if self._is_in_place:
            self._partial = self.path / _PARTIAL_SUBDIR_NAME
        else:
            self._partial = self.path.with_name(self.path.name + PARTIAL_SUFFIX)
            self.path.parent.mkdir(parents=True, exist_ok=True)
        try:
            with contextlib.suppress(FileNotFoundError), LockedDirectory(self._partial) as leftover:
                leftover.check_only_backup_files()
                # The leftover folder is not reused, because other users may have access to it.
                leftover.remove()
            self._partial.mkdir(mode=0o700)
            self._folder = LockedDirectory(self._partial)
        except BlockingIOError, FileExistsError:
            raise BackupError(f"another backup is being written to {path}") from None
        except ForeignDirectoryError as exc:
            raise BackupError(f"{exc}: remove it, or choose another name for the backup") from exc
        try:
            os.mkdir(STAGING_NAME, 0o700, dir_fd=self._folder.descriptor)
        except OSError:
            self.__exit__()
            raise

    def __exit__(self, *exc_info: object) -> None:
        try:
            with self._folder:
                for path in self._moved:
                    path.unlink(missing_ok=True)
                if self._folder.is_at_path():
                    self._folder.remove()
        except OSError as exc:
            # This must neither fail a complete backup nor hide the error of a failed backup.
            log.warning("warning: cannot remove %s: %s", self._partial, exc)

    def _check_destination_unused(self) -> None:
        is_empty = self.path.is_dir() and all(each.name in _IGNORED_NAMES for each in self.path.iterdir())
        if os.path.lexists(self.path) and not is_empty:
            raise BackupError(f"{self.path} already exists: choose a new or empty folder")

    @contextmanager
    def _open(self, name: str) -> Iterator[Output]:
        path, folder = Path(STAGING_NAME, name), self._folder.descriptor
        descriptor = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, FILE_MODE, dir_fd=folder)
        try:
            # Chunks are large, so buffering would only add a copy.
            with os.fdopen(descriptor, "wb", buffering=0) as file:
                yield _UncachedFile(_WriteAllFile(file), descriptor)
                os.fsync(descriptor)
        except BaseException:
            with contextlib.suppress(FileNotFoundError):
                os.unlink(path, dir_fd=folder)
            raise

    def _finalize(self) -> None:
        if not self._folder.is_at_path():
            raise BackupError(f"{self._partial} was moved or replaced during the backup")
        if self._is_in_place:
            self._move_files_to_parent()
        else:
            sync_directory(self._partial / STAGING_NAME)
            # On SMB, a rename does not replace an empty folder.
            with contextlib.suppress(FileNotFoundError):
                self.path.rmdir()
            rename(Path(STAGING_NAME), self.path, source_directory=self._folder.descriptor)
            sync_directory(self.path.parent)

    def _move_files_to_parent(self) -> None:
        # Another backup may have completed before this one got the lock.
        self._check_destination_unused()
        for names in ([*self._digests.keys() - {MANIFEST_NAME}, CHECKSUM_FILE_NAME], [MANIFEST_NAME]):
            for name in names:
                self._moved.append(self.path / name)
                rename(Path(STAGING_NAME, name), self.path / name, source_directory=self._folder.descriptor)
            sync_directory(self.path)
        self._moved.clear()


def _has_trusted_owner(path: Path) -> bool:
    """True if `path` itself, not its symlink target, belongs to this user or to root."""
    return path.lstat().st_uid in (0, os.geteuid())


@attrs.define
class _WriteAllFile:
    """Wraps an unbuffered file and retries short writes, which occur when the disk is nearly full.

    Once ``is_discarding`` is set, writes are discarded.
    """

    _file: BinaryIO
    is_discarding: bool = False

    def write(self, data: memoryview | bytes) -> int:
        """Write all of `data`. Raises OSError."""
        view = memoryview(data)
        while view and not self.is_discarding:
            view = view[self._file.write(view) :]
        return len(data)

    def flush(self) -> None:
        """Do nothing: the file is unbuffered."""


@attrs.define
class _UncachedFile:
    """Wraps a file and drops its written pages from the page cache, to leave the host's memory to the
    nodes.
    """

    _output: Output
    _descriptor: int
    _cached_bytes: int = 0

    def write(self, data: memoryview | bytes) -> None:
        """Write all of `data`. Raises OSError."""
        self._output.write(data)
        self._cached_bytes += len(data)
        if self._cached_bytes >= PAGE_CACHE_DROP_BYTES:
            self._cached_bytes = 0
            # Starts writeback of dirty pages and drops clean pages. The final fsync reports any I/O errors.
            with contextlib.suppress(OSError):
                os.posix_fadvise(self._descriptor, 0, 0, os.POSIX_FADV_DONTNEED)


def _make_private(descriptor: int) -> None:
    """Restrict a file that the shell has created, unless it is another user's or its mode is fixed."""
    if stat.S_ISREG(os.fstat(descriptor).st_mode):
        try:
            os.fchmod(descriptor, FILE_MODE)
        except OSError as exc:
            if exc.errno not in (errno.EPERM, errno.EACCES, errno.ENOTSUP, errno.ENOSYS):
                raise


class StreamWriter(BackupWriter, AbstractContextManager["StreamWriter"]):
    """Writes an uncompressed zip archive to a non-seekable descriptor."""

    is_sequential = True

    def __init__(self, descriptor: int) -> None:
        super().__init__()
        _make_private(descriptor)
        self._output = _WriteAllFile(open(descriptor, "wb", buffering=0, closefd=False))  # noqa: SIM115
        self._archive = zipfile.ZipFile(cast("IO[bytes]", self._output), "w", zipfile.ZIP_STORED)

    def __exit__(self, *exc_info: object) -> None:
        # Discard the central directory that `close` writes, so that an incomplete archive does not look
        # valid.
        self._output.is_discarding = True
        with contextlib.suppress(ValueError):
            self._archive.close()

    @contextmanager
    def _open(self, name: str) -> Iterator[Output]:
        entry = zipfile.ZipInfo(name, time.localtime()[:6])
        entry.external_attr = FILE_MODE << 16
        with self._archive.open(entry, "w", force_zip64=True) as file:
            yield file

    def _finalize(self) -> None:
        self._archive.close()
