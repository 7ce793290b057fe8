"""Splits an RDB snapshot into keys in bounded memory, by spooling large values to temporary files."""

import os
import tempfile
import weakref
from collections.abc import Callable, Iterator
from contextlib import contextmanager

from pycluster.node._engine import RdbSplitter
from pycluster.transfer.errors import TransferError
from pycluster.transfer.payloads import FOOTER_BYTES, lower_rdb_version

MEMORY_BYTES_MAX = 16 * 1024 * 1024
"""A payload that exceeds this size is spooled."""
SPOOL_DIR_DEFAULT = "/var/tmp"
"""The default spool directory, since ``/tmp`` may be a tmpfs. ``TMPDIR`` overrides it."""
_HEAD_BYTES = 1024


class SpooledPayload:
    """A DUMP payload in an unnamed temporary file, which is freed with this object.

    Args:
        key: The payload's key, for error messages.
        is_kept: If false, only the size and `head` are recorded.

    Attributes:
        head: The payload's first bytes.
    """

    def __init__(self, key: bytes, *, is_kept: bool) -> None:
        self.head = b""
        self._key = key
        self._size_bytes = 0
        self._file = None
        if is_kept:
            with self._translate_errors():
                self._file = tempfile.TemporaryFile(dir=spool_dir(), buffering=0)  # noqa: SIM115
            weakref.finalize(self, self._file.close)

    def __len__(self) -> int:
        return self._size_bytes

    def append(self, part: bytes) -> None:
        """Add the next part. Raises TransferError."""
        self.head += part[: _HEAD_BYTES - len(self.head)]
        self._size_bytes += len(part)
        unwritten = memoryview(part)
        with self._translate_errors():
            while self._file is not None and unwritten:
                unwritten = unwritten[self._file.write(unwritten) :]

    def finish(self, last_part: bytes) -> None:
        """Add the last part, and lower the RDB version in its footer. Raises TransferError."""
        self.append(last_part[:-FOOTER_BYTES])
        self.append(lower_rdb_version(self.head[:1] + last_part[-FOOTER_BYTES:])[1:])

    def __getitem__(self, span: slice) -> bytes:
        """Read a range of a payload that is kept. Raises TransferError."""
        assert self._file is not None
        start, stop, _step = span.indices(self._size_bytes)
        with self._translate_errors():
            return os.pread(self._file.fileno(), stop - start, start)

    @contextmanager
    def _translate_errors(self) -> Iterator[None]:
        try:
            yield
        except OSError as exc:
            raise TransferError(
                f"cannot spool the large key {self._key!r:.100} to {spool_dir()}: {exc.strerror}; "
                "set TMPDIR to another directory"
            ) from exc


Payload = bytes | SpooledPayload
Record = tuple[int, bytes, int | None, Payload]
"""(database, key, expiry in Unix milliseconds or None, DUMP payload)."""


class KeyReader:
    """Reads the keys of one snapshot from chunks.

    Args:
        needs_value: Whether the caller will read the value of a key. Other large values are discarded.

    Attributes:
        splitter: The parser, which has the snapshot's other contents.
    """

    def __init__(self, needs_value: Callable[[bytes], object] = lambda _key: False) -> None:
        self.splitter = RdbSplitter()
        self._needs_value = needs_value
        self._unfinished: SpooledPayload | None = None

    def feed(self, chunk: bytes) -> list[Record]:
        """Parse the next chunk and return the completed keys.

        Raises:
            ValueError: the snapshot is corrupt or unsupported.
            TransferError: a value cannot be spooled.
        """
        parsed = self.splitter.feed(chunk)
        records: list[Record] = [*parsed]
        if parsed and self._unfinished is not None:
            database, key, expiry_ms, last_part = parsed[0]
            self._unfinished.finish(last_part)
            records[0], self._unfinished = (database, key, expiry_ms, self._unfinished), None
        if taken := self.splitter.take_payload_part(MEMORY_BYTES_MAX if self._unfinished is None else 1):
            key, part = taken
            if self._unfinished is None:
                self._unfinished = SpooledPayload(key, is_kept=bool(self._needs_value(key)))
            self._unfinished.append(part)
        return records


def head_of(payload: Payload) -> bytes:
    """Return enough of a payload to recognize its type and the start of a string."""
    return payload if isinstance(payload, bytes) else payload.head


def spool_dir() -> str:
    """Return the directory for large temporary files."""
    is_usable = os.access(SPOOL_DIR_DEFAULT, os.W_OK)
    return os.environ.get("TMPDIR") or (SPOOL_DIR_DEFAULT if is_usable else "/tmp")
