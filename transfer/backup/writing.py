"""Where a backup goes: a folder that has its name only when all is in it, or one stream."""

import contextlib
import fcntl
import hashlib
import os
import shutil
import time
import zipfile
from abc import ABC, abstractmethod
from collections.abc import Iterator
from contextlib import AbstractContextManager, contextmanager
from pathlib import Path
from typing import IO, BinaryIO, Protocol, cast

import attrs

from pycluster.runtime.files import sync_directory
from pycluster.transfer.backup.manifest import MANIFEST_NAME, BackupError, Manifest

SUMS_NAME = "SHA256SUMS"
"""As ``sha256sum --check`` reads it."""
PARTIAL_SUFFIX = ".partial"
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
        """A file of the backup, which replaces one of that name; raises OSError."""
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
        if self.path.exists() and not (self.path.is_dir() and not any(self.path.iterdir())):
            raise BackupError(f"{path} is there already: name a folder that is not, or an empty one")
        self._partial = self.path.with_name(self.path.name + PARTIAL_SUFFIX)
        self._partial.mkdir(mode=0o700, parents=True, exist_ok=True)
        self._descriptor = os.open(self._partial, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
        try:
            fcntl.flock(self._descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
            if not os.path.samestat(os.fstat(self._descriptor), self._partial.stat()):
                raise FileNotFoundError
        except (BlockingIOError, FileNotFoundError):
            # In the second case, the other one has just been completed.
            os.close(self._descriptor)
            raise BackupError(f"another backup is being written to {path}") from None
        # What a backup has left that was killed.
        for each in self._partial.iterdir():
            each.unlink()

    def __enter__(self) -> "FolderWriter":
        return self

    def __exit__(self, *exc_info: object) -> None:
        if self._partial.exists() and os.path.samestat(os.fstat(self._descriptor), self._partial.stat()):
            shutil.rmtree(self._partial)
        os.close(self._descriptor)

    @contextmanager
    def _open(self, name: str) -> Iterator[Output]:
        path = self._partial / name
        try:
            # Pieces are large: a buffer would only copy them.
            with path.open("wb", buffering=0) as file:
                yield _Uncached(_Whole(file), file.fileno())
                os.fsync(file.fileno())
        except BaseException:
            path.unlink(missing_ok=True)
            raise

    def _complete(self) -> None:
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
