"""Opens a backup: a folder, a zip archive or an RDB file. A stream is spooled to disk first."""

import base64
import hashlib
import stat
import tempfile
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from typing import IO, BinaryIO

import attrs

from pycluster.transfer.backup.archive import ARCHIVE_ERRORS, archive_opener
from pycluster.transfer.backup.dump_file import DumpFile
from pycluster.transfer.backup.manifest import (
    MANIFEST_BYTES_MAX,
    MANIFEST_NAME,
    BackupError,
    DataSet,
    Manifest,
    Part,
)
from pycluster.transfer.backup.writer import CHECKSUM_FILE_NAME
from pycluster.transfer.search.definitions import Definitions
from pycluster.transfer.snapshot_framing import EOF_MARK_BYTES
from pycluster.transfer.snapshot_keys import Record, spool_dir

CHUNK_BYTES = 1024 * 1024
_HEAD_BYTES = 16
_RDB_DISPLAY_NAME = "the RDB file"
_DATABASES_MAX = 65_536
_TIME_SERIES_ID_PREFIX = b"\x81" + base64.urlsafe_b64decode("TSDB-TYP")
"""The start of every time series in an RDB file: a 64-bit module type ID, with six bits per letter."""
_COMPRESSION_BY_MAGIC = {
    b"\x1f\x8b": "gzip",
    b"\x28\xb5\x2f\xfd": "zstd",
    b"\xfd7zXZ": "xz",
    b"BZh": "bzip2",
    b"\x04\x22\x4d\x18": "lz4",
}
"""Compression programs by magic number."""


def _open_regular_file(folder: Path, name: str) -> IO[bytes]:
    path = folder / name
    # Reading a pipe or a device might never finish.
    if not stat.S_ISREG(path.stat().st_mode):
        raise BackupError(f"{name} is not a regular file")
    return path.open("rb", buffering=0)


class Backup:
    """An opened backup. Call `check` to verify its files.

    Attributes:
        manifest: The parsed ``backup.json``.
        warnings: Messages about content that cannot be restored, possibly repeated.
    """

    def __init__(self, open_file: Callable[[str], IO[bytes]]) -> None:
        """Load the manifest. Raises BackupError if this version cannot read it."""
        self._open_file = open_file
        """Opens a file by name. Raises KeyError or OSError if it does not exist."""
        self.warnings: list[str] = []
        self.manifest = self._load_manifest()

    def _load_manifest(self) -> Manifest:
        manifest = Manifest.from_bytes(self._read(MANIFEST_NAME))
        if not manifest.omits_functions:
            return manifest
        return attrs.evolve(manifest, data=tuple(map(self._with_functions, manifest.data)))

    def _with_functions(self, data: DataSet) -> DataSet:
        functions: dict[str, str] = {}
        for part in data.parts:
            functions |= DumpFile(part.file, self.chunks(part.file), with_functions=True).read_functions()
        return attrs.evolve(data, functions=functions)

    def check(self, on_progress: Callable[[int], None] = lambda _done_bytes: None) -> None:
        """Verify the checksums of all files, passing the bytes read so far to ``on_progress``.

        Raises:
            BackupError: a file is damaged or contains a time series.
        """
        sums = _parse_checksums(self._read(CHECKSUM_FILE_NAME))
        file_names = {MANIFEST_NAME, *(part.file for data in self.manifest.data for part in data.parts)}
        if missing := file_names - sums.keys():
            raise BackupError(f"{CHECKSUM_FILE_NAME} has no entry for {min(missing)}")
        done_bytes = 0
        for name in sorted(file_names):
            digest, tail, may_have_time_series = hashlib.sha256(), b"", False
            for chunk in self.chunks(name):
                digest.update(chunk)
                may_have_time_series |= _TIME_SERIES_ID_PREFIX in tail + chunk
                tail = chunk[-len(_TIME_SERIES_ID_PREFIX) :]
                done_bytes += len(chunk)
                on_progress(done_bytes)
            if digest.hexdigest() != sums[name]:
                raise BackupError(f"checksum mismatch in {name}: the file is truncated or was modified")
            if may_have_time_series:
                # Parsing names the key. It is slower than the search, so other files are not parsed twice.
                for _record in DumpFile(name, self.chunks(name)):
                    pass

    def records(self, part: Part, needs_value: Callable[[bytes], object]) -> Iterator[Record]:
        """Yield the keys of `part`, and add what was skipped to `warnings`; raises `BackupError`."""
        dump = DumpFile(part.file, self.chunks(part.file), needs_value=needs_value)
        yield from dump
        self.warnings.extend(dump.warnings)

    def search_definitions(self, data: DataSet) -> Definitions:
        """Return the search indexes that the files of `data` define; raises `BackupError`."""
        catalogs = [DumpFile(part.file, self.chunks(part.file)).read_search_catalog() for part in data.parts]
        try:
            return Definitions.from_catalogs(catalog for catalog in catalogs if catalog)
        except ValueError as exc:
            raise BackupError(f"the definitions of its search indexes cannot be read: {exc}") from exc

    def chunks(self, name: str) -> Iterator[bytes]:
        """Yield a file's contents in chunks. Raises BackupError."""
        try:
            with self._open_file(name) as file:
                while chunk := file.read(CHUNK_BYTES):
                    yield chunk
        except (KeyError, FileNotFoundError) as exc:
            raise BackupError(f"{name} is missing") from exc
        except (OSError, EOFError, *ARCHIVE_ERRORS) as exc:
            raise BackupError(f"{name} cannot be read: {exc}") from exc

    def _read(self, name: str) -> bytes:
        """Read the manifest or the checksum file into memory. Raises `BackupError`."""
        text = bytearray()
        for chunk in self.chunks(name):
            text += chunk
            if len(text) > MANIFEST_BYTES_MAX:
                raise BackupError(f"{name} is larger than {MANIFEST_BYTES_MAX >> 20} MiB")
        return bytes(text)


def _reopen(file: IO[bytes]) -> IO[bytes]:
    file.seek(0)
    return open(file.fileno(), "rb", buffering=0, closefd=False)


class _BareRdbBackup(Backup):
    """An RDB file without a manifest. Opening it reads and validates the complete file."""

    def _load_manifest(self) -> Manifest:
        dump = DumpFile(_RDB_DISPLAY_NAME, self.chunks(_RDB_DISPLAY_NAME), with_functions=True)
        keys, size_bytes, databases = 0, 0, set[int]()
        for database, key, _expiry_ms, value in dump:
            keys += 1
            size_bytes += len(key) + len(value)
            databases.add(database)
            if len(databases) > _DATABASES_MAX:
                raise BackupError(f"it has keys in more than {_DATABASES_MAX} databases")
        # `redis-cli --rdb -` leaves the EOF marker of a diskless transfer after the RDB data.
        if dump.trailing_bytes not in (0, EOF_MARK_BYTES):
            raise BackupError(
                "it has data after the snapshot, like an append-only file: load it into a server "
                "and run `import` from that server"
            )
        self.warnings += dump.warnings
        part = Part(
            file=_RDB_DISPLAY_NAME,
            keys=keys,
            databases=tuple(sorted(databases)),
            memory_bytes=size_bytes,
            size_bytes=size_bytes,
        )
        data = DataSet(parts=(part,), functions=dump.functions)
        return Manifest(release="", unix_ms=0, source=_RDB_DISPLAY_NAME, data=(data,))

    def check(self, on_progress: Callable[[int], None] = lambda _done_bytes: None) -> None:
        """Do nothing: the RDB file's own checksum was verified when it was opened."""


@contextmanager
def open_backup(location: str, stream: BinaryIO) -> Iterator[Backup]:
    """Open the backup in a folder or file, or read it from ``stream`` if the path is ``-``.

    Raises:
        BackupError: it is not a backup, or the stream cannot be spooled.
        OSError: it cannot be read.
    """
    path = Path(location)
    if location == "-":
        folder = spool_dir()
        with _translate_spool_errors(folder):
            file = tempfile.TemporaryFile(dir=folder, buffering=0)  # noqa: SIM115
        with file:
            while chunk := memoryview(stream.read(CHUNK_BYTES)):
                with _translate_spool_errors(folder):
                    while chunk:
                        chunk = chunk[file.write(chunk) :]
            yield _open_file(file)
    elif path.is_dir():
        if not (path / MANIFEST_NAME).exists():
            raise BackupError(f"the folder contains no {MANIFEST_NAME}")
        yield Backup(partial(_open_regular_file, path))
    else:
        with path.open("rb", buffering=0) as given:
            yield _open_file(given)


@contextmanager
def _translate_spool_errors(folder: str) -> Iterator[None]:
    try:
        yield
    except OSError as exc:
        raise BackupError(
            f"cannot spool the stream to {folder}: {exc.strerror}; set TMPDIR to another directory"
        ) from exc


def _open_file(file: IO[bytes]) -> Backup:
    """Open the RDB file or zip archive in an unbuffered, seekable file."""
    file.seek(0)
    head = file.read(_HEAD_BYTES)
    if head.startswith((b"REDIS", b"VALKEY")):
        return _BareRdbBackup(lambda _name: _reopen(file))
    try:
        open_file = archive_opener(file)
    except ARCHIVE_ERRORS as exc:
        raise BackupError(_diagnose_format(head)) from exc
    return Backup(open_file)


def _diagnose_format(head: bytes) -> str:
    """Explain why a file that starts with `head` is not a valid backup."""
    if not head:
        return "it is empty"
    if b"PK\x03\x04".startswith(head[:4]):
        return "the archive is truncated"
    if head.startswith(b'{\n  "format"'):
        return f"it is only a {MANIFEST_NAME}: pass the folder that contains it"
    for magic, program in _COMPRESSION_BY_MAGIC.items():
        if head.startswith(magic):
            return (
                f"it is compressed with {program}: decompress it first (`{program} -dc | pycluster "
                "restore -`)"
            )
    return "it is not a backup: expected a folder, a zip archive or an RDB file"


def _parse_checksums(text: bytes) -> Mapping[str, str]:
    """Parse a SHA256SUMS file into digests by file name."""
    lines = (line.split("  ", maxsplit=1) for line in text.decode("utf-8", "replace").splitlines())
    return {name: digest for digest, name in (line for line in lines if len(line) == 2)}
