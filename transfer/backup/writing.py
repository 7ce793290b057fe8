"""Where a backup goes: a folder that has its name only when all is in it, or one stream."""

import contextlib
import hashlib
import os
import time
import zipfile
from abc import ABC, abstractmethod
from collections.abc import Iterator
from contextlib import AbstractContextManager, contextmanager
from pathlib import Path
from typing import IO, BinaryIO, Protocol, cast

import attrs

from pycluster.runtime.files import sync_directory
from pycluster.supervisor.backups.folders import ForeignFolderError, LockedFolder
from pycluster.supervisor.backups.schedule import PARTIAL_SUFFIX
from pycluster.transfer.backup.manifest import MANIFEST_NAME, BackupError, Manifest

SUMS_NAME = "SHA256SUMS"
"""As ``sha256sum --check`` reads it."""
RELEASE_EVERY_BYTES = 8 << 20


class Output(Protocol):
    """What a file of a backup is written to."""

    def write(self, data: memoryview | bytes, /) -> object:
        """Take all of this; raises OSError."""


@attrs.define
class HashedFile:
    """Passes on what is written, and knows the digest of all that."""

    _output: Output
    bytes_count: int = 0
    _digest: "hashlib._Hash" = attrs.field(factory=hashlib.sha256)

    def write(self, data: memoryview | bytes) -> None:
        """Write all of this; raises OSError."""
        self._digest.update(data)
        self._output.write(data)
        self.bytes_count += len(data)

    @property
    def digest(self) -> str:
        """In hexadecimal digits."""
        return self._digest.hexdigest()


class BackupWriter(ABC):
    """A backup that is being written.

    Attributes:
        is_one_stream: files come one after the other, and none can be begun anew.
    """

    is_one_stream: bool

    def __init__(self) -> None:
        self._digests: dict[str, str] = {}
        self.bytes_count = 0
        """Of all files that are complete."""

    @contextmanager
    def file(self, name: str) -> Iterator[HashedFile]:
        """A new file of the backup; raises OSError."""
        with self._open(name) as output:
            hashed = HashedFile(output)
            yield hashed
        self._digests[name] = hashed.digest
        self.bytes_count += hashed.bytes_count

    def finish(self, manifest: Manifest) -> None:
        """Write what says what all is; then the backup is whole. Raises OSError, BackupError."""
        with self.file(MANIFEST_NAME) as file:
            file.write(manifest.to_bytes())
        sums = "".join(f"{digest}  {name}\n" for name, digest in sorted(self._digests.items()))
        with self._open(SUMS_NAME) as output:
            output.write(sums.encode())
        self._complete()

    @abstractmethod
    def _open(self, name: str) -> AbstractContextManager[Output]: ...

    @abstractmethod
    def _complete(self) -> None: ...


class FolderWriter(BackupWriter):
    """Writes into a folder beside the one that is wanted; to be used as a context, which removes the rest."""

    is_one_stream = False

    def __init__(self, path: Path) -> None:
        """Raises BackupError if there is something already, OSError if nothing can be written there."""
        super().__init__()
        self.path = path.absolute()
        is_empty_folder = self.path.is_dir() and not any(self.path.iterdir())
        if self.path.is_symlink() or (self.path.exists() and not is_empty_folder):
            raise BackupError(f"{path} is there already: name a folder that is not, or an empty one")
        self._partial = self.path.with_name(self.path.name + PARTIAL_SUFFIX)
        self.path.parent.mkdir(parents=True, exist_ok=True)
        try:
            with contextlib.suppress(FileNotFoundError), LockedFolder(self._partial) as leftover:
                leftover.check_only_backup_files()
                # Not reused: other users may have access to it.
                leftover.remove()
            self._partial.mkdir(mode=0o700)
            self._folder = LockedFolder(self._partial)
        except (BlockingIOError, FileExistsError):
            raise BackupError(f"another backup is being written to {path}") from None
        except ForeignFolderError as exc:
            raise BackupError(f"{exc}: remove it, or choose another name for the backup") from exc

    def __enter__(self) -> "FolderWriter":
        return self

    def __exit__(self, *exc_info: object) -> None:
        with self._folder:
            if self._folder.is_at_path():
                self._folder.remove()

    @contextmanager
    def _open(self, name: str) -> Iterator[Output]:
        folder = self._folder.descriptor
        descriptor = os.open(name, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o666, dir_fd=folder)
        try:
            # Pieces are large: a buffer would only copy them.
            with os.fdopen(descriptor, "wb", buffering=0) as file:
                yield _Uncached(_Whole(file), descriptor)
                os.fsync(descriptor)
        except BaseException:
            with contextlib.suppress(FileNotFoundError):
                os.unlink(name, dir_fd=folder)
            raise

    def _complete(self) -> None:
        if not self._folder.is_at_path():
            raise BackupError(f"{self._partial} was moved or replaced during the backup")
        sync_directory(self._partial)
        self._partial.rename(self.path)
        sync_directory(self.path.parent)


@attrs.define
class _Whole:
    """A file without a buffer, which may take a part of what it is given when the disk is nearly full.

    What comes when it ``is_over`` is dropped.
    """

    _file: BinaryIO
    is_over: bool = False

    def write(self, data: memoryview | bytes) -> int:
        """Write all of this; raises OSError."""
        view = memoryview(data)
        while view and not self.is_over:
            view = view[self._file.write(view) :]
        return len(data)

    def flush(self) -> None:
        """There is nothing to be flushed."""


@attrs.define
class _Uncached:
    """A file that leaves the page cache as it reaches the disk: the host's memory is for the nodes' keys."""

    _output: Output
    _descriptor: int
    _fresh_bytes: int = 0

    def write(self, data: memoryview | bytes) -> None:
        """Write all of this; raises OSError."""
        self._output.write(data)
        self._fresh_bytes += len(data)
        if self._fresh_bytes >= RELEASE_EVERY_BYTES:
            self._fresh_bytes = 0
            # It begins to write the new pages, and drops those that are written. The sync reports errors.
            with contextlib.suppress(OSError):
                os.posix_fadvise(self._descriptor, 0, 0, os.POSIX_FADV_DONTNEED)


class StreamWriter(BackupWriter):
    """Writes a zip archive, whose files are stored as they are, to a descriptor that cannot go back."""

    is_one_stream = True

    def __init__(self, descriptor: int) -> None:
        super().__init__()
        self._output = _Whole(open(descriptor, "wb", buffering=0, closefd=False))  # noqa: SIM115
        self._archive = zipfile.ZipFile(cast("IO[bytes]", self._output), "w", zipfile.ZIP_STORED)

    def __enter__(self) -> "StreamWriter":
        return self

    def __exit__(self, *exc_info: object) -> None:
        # An archive that is not complete shall not look as if it were.
        self._output.is_over = True
        with contextlib.suppress(ValueError):
            self._archive.close()

    @contextmanager
    def _open(self, name: str) -> Iterator[Output]:
        entry = zipfile.ZipInfo(name, time.localtime()[:6])
        entry.external_attr = 0o600 << 16
        with self._archive.open(entry, "w", force_zip64=True) as file:
            yield file

    def _complete(self) -> None:
        self._archive.close()
