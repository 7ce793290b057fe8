"""A backup that is there: a folder, an archive, or a stream, which is kept until it is whole."""

import hashlib
import os
import stat
import tempfile
import zipfile
import zlib
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import IO, BinaryIO, Protocol

from pycluster.transfer.backup.dump_file import DumpFile
from pycluster.transfer.backup.manifest import (
    MANIFEST_BYTES_MAX,
    MANIFEST_NAME,
    BackupError,
    DataSet,
    Manifest,
)
from pycluster.transfer.backup.writing import SUMS_NAME

PIECE_BYTES = 1024 * 1024
SPOOL_FOLDER_DEFAULT = "/var/tmp"
"""For large files; ``/tmp`` may be memory. ``TMPDIR`` names another one."""
_HEAD_BYTES = 16
_ARCHIVE_ERRORS = (zipfile.BadZipFile, zlib.error, RuntimeError, ValueError)
"""What `zipfile` raises for damaged, encrypted or unsupported archives."""
_COMPRESSORS = {
    b"\x1f\x8b": "gzip",
    b"\x28\xb5\x2f\xfd": "zstd",
    b"\xfd7zXZ": "xz",
    b"BZh": "bzip2",
    b"\x04\x22\x4d\x18": "lz4",
}
"""Programs by how their files begin."""


class Files(Protocol):
    """The files of a backup."""

    def open(self, name: str) -> IO[bytes]:
        """Raises KeyError or OSError if there is none of that name."""


class _Folder:
    def __init__(self, path: Path) -> None:
        self._path = path

    def open(self, name: str) -> IO[bytes]:
        path = self._path / name
        # A pipe or a device may never end.
        if not stat.S_ISREG(path.stat().st_mode):
            raise BackupError(f"{name} is not a regular file")
        return path.open("rb", buffering=0)


class Backup:
    """A backup, all of whose files are known to be as they were written.

    Attributes:
        manifest: what it says of itself.
    """

    def __init__(self, files: Files) -> None:
        """Raises BackupError if it cannot be read by this version."""
        self._files = files
        self.manifest = Manifest.from_bytes(self._read(MANIFEST_NAME))

    def check(self, show: Callable[[int], None] = lambda _done_bytes: None) -> None:
        """Compare all files with their digests; ``show`` is told how far that is. Raises BackupError."""
        sums = _parse_sums(self._read(SUMS_NAME))
        wanted = {MANIFEST_NAME, *(part.file for data in self.manifest.data for part in data.parts)}
        if missing := wanted - sums.keys():
            raise BackupError(f"{SUMS_NAME} lacks {min(missing)}")
        done_bytes = 0
        for name in sorted(wanted):
            digest = hashlib.sha256()
            for piece in self.pieces(name):
                digest.update(piece)
                done_bytes += len(piece)
                show(done_bytes)
            if digest.hexdigest() != sums[name]:
                raise BackupError(f"{name} is not what was written: it was cut off or altered")

    def pieces(self, name: str) -> Iterator[bytes]:
        """A file's bytes; raises BackupError."""
        try:
            with self._files.open(name) as file:
                while piece := file.read(PIECE_BYTES):
                    yield piece
        except (KeyError, FileNotFoundError) as exc:
            raise BackupError(f"{name} is missing") from exc
        except (OSError, EOFError, *_ARCHIVE_ERRORS) as exc:
            raise BackupError(f"{name} cannot be read: {exc}") from exc

    def share_alive(self, data: DataSet, unix_ms: float) -> float:
        """Return the fraction of `data`, by size, that has not expired at `unix_ms`; raises `BackupError`."""
        alive_bytes = total_bytes = 0
        for part in data.parts:
            for _database, key, expiry_ms, value in DumpFile(part.file, self.pieces(part.file)):
                total_bytes += len(key) + len(value)
                if expiry_ms is None or expiry_ms > unix_ms:
                    alive_bytes += len(key) + len(value)
        return alive_bytes / max(total_bytes, 1)

    def _read(self, name: str) -> bytes:
        """Read the manifest or the digests into memory; raises `BackupError`."""
        text = bytearray()
        for piece in self.pieces(name):
            text += piece
            if len(text) > MANIFEST_BYTES_MAX:
                raise BackupError(f"{name} is larger than {MANIFEST_BYTES_MAX >> 20} MiB")
        return bytes(text)


@contextmanager
def open_backup(place: str, stream: BinaryIO) -> Iterator[Backup]:
    """The backup in a folder or file, or in ``stream`` for ``-``.

    Raises:
        BackupError: there is none, or a stream cannot be kept.
        OSError: it cannot be read.
    """
    path = Path(place)
    if place == "-":
        folder = os.environ.get("TMPDIR") or SPOOL_FOLDER_DEFAULT
        with _kept(folder) as file:
            while piece := stream.read(PIECE_BYTES):
                _keep(piece, file, folder)
            with _open_archive(file) as archive:
                yield Backup(archive)
    elif path.is_dir():
        if not (path / MANIFEST_NAME).exists():
            raise BackupError(f"there is no {MANIFEST_NAME} in it")
        yield Backup(_Folder(path))
    else:
        with path.open("rb") as given, _open_archive(given) as archive:
            yield Backup(archive)


def _kept(folder: str) -> IO[bytes]:
    """A file that is gone when it is closed; raises BackupError."""
    try:
        return tempfile.TemporaryFile(dir=folder, buffering=0)
    except OSError as exc:
        raise _no_place(folder, exc) from exc


def _keep(piece: bytes, file: IO[bytes], folder: str) -> None:
    try:
        view = memoryview(piece)
        while view:
            view = view[file.write(view) :]
    except OSError as exc:
        raise _no_place(folder, exc) from exc


def _no_place(folder: str, exc: OSError) -> BackupError:
    return BackupError(
        f"it has to be kept until it is whole, and {folder} cannot take it: {exc.strerror}; TMPDIR names "
        "another place"
    )


def _open_archive(file: IO[bytes]) -> zipfile.ZipFile:
    try:
        archive = zipfile.ZipFile(file)
    except _ARCHIVE_ERRORS as exc:
        file.seek(0)
        raise BackupError(_why_no_archive(file.read(_HEAD_BYTES))) from exc
    # With any other method, `zipfile` does not limit the memory that one read may take.
    if any(each.compress_type not in (zipfile.ZIP_STORED, zipfile.ZIP_DEFLATED) for each in archive.filelist):
        archive.close()
        raise BackupError("its files use a compression other than deflate: unpack it first (`unzip`)")
    return archive


def _why_no_archive(head: bytes) -> str:
    """What a file is that begins like this."""
    if not head:
        return "it is empty"
    if b"PK\x03\x04".startswith(head[:4]):
        return "it is cut off: its end is missing"
    if head.startswith((b"REDIS", b"VALKEY")):
        return (
            "it is a single dump file: name the backup's folder, or have a server load the file "
            "and `import` from that"
        )
    if head.startswith(b'{\n  "format"'):
        return f"it is only a {MANIFEST_NAME}: name the folder that it is in"
    for magic, program in _COMPRESSORS.items():
        if head.startswith(magic):
            return f"it is compressed by {program}: unpack it first (`{program} -dc | pycluster restore -`)"
    return "it is no backup: that is a folder, or the zip archive that `backup -` writes"


def _parse_sums(text: bytes) -> Mapping[str, str]:
    """Digests by names of files."""
    lines = (line.split("  ", maxsplit=1) for line in text.decode("utf-8", "replace").splitlines())
    return {name: digest for digest, name in (line for line in lines if len(line) == 2)}
