"""Reads a backup from a zip archive without extracting it."""

import io
import zipfile
import zlib
from collections.abc import Callable
from typing import IO, cast

from pycluster.transfer.backup.manifest import MANIFEST_NAME, BackupError

ARCHIVE_ERRORS = (zipfile.BadZipFile, zlib.error, RuntimeError, ValueError)
"""The exceptions that `zipfile` raises for corrupt, encrypted or unsupported archives."""
ZIP_DIRECTORY_BYTES_MAX = 8 << 20
"""The size limit for the central directory, which `zipfile` loads into memory."""


def archive_opener(file: IO[bytes]) -> Callable[[str], IO[bytes]]:
    """Return a function that opens the files of a zip archive's backup, at the top level or in a folder.

    Raises:
        BackupError: The archive is unsupported, or does not contain exactly one backup.
        ARCHIVE_ERRORS: The file is not a valid zip archive.
    """
    archive = zipfile.ZipFile(cast("IO[bytes]", _BoundedReader(file)))
    entries = archive.filelist
    # With other compression methods, `zipfile` does not bound the memory used by one read.
    if any(each.compress_type not in (zipfile.ZIP_STORED, zipfile.ZIP_DEFLATED) for each in entries):
        raise BackupError(
            "the archive uses a compression method other than deflate: extract it first (`unzip`)"
        )
    manifests = {each.filename for each in entries if each.filename.rpartition("/")[2] == MANIFEST_NAME}
    if not manifests:
        raise BackupError(f"the archive contains no {MANIFEST_NAME}")
    if len(manifests) > 1:
        raise BackupError(
            f"the archive contains {len(manifests)} backups: extract it (`unzip`) and pass one "
            "backup's folder"
        )
    prefix = manifests.pop().removesuffix(MANIFEST_NAME)
    return lambda name: archive.open(prefix + name)


class _BoundedReader(io.RawIOBase):
    """A seekable file wrapper that rejects very large reads. `zipfile` makes such reads only for the central
    directory.
    """

    def __init__(self, file: IO[bytes]) -> None:
        self._file = file

    def seekable(self) -> bool:
        return True

    def seek(self, offset: int, whence: int = io.SEEK_SET, /) -> int:
        return self._file.seek(offset, whence)

    def read(self, size: int = -1, /) -> bytes:
        if size > ZIP_DIRECTORY_BYTES_MAX:
            raise BackupError(
                "the archive contains too many files: extract it (`unzip`) and pass the backup's folder"
            )
        return self._file.read(size)
