"""Reads the keys of an RDB file in bounded memory."""

from collections.abc import Iterable, Iterator

from pycluster.node._engine import RdbSplitter
from pycluster.transfer.backup.manifest import BackupError

Record = tuple[int, bytes, int | None, bytes]
"""Database, key, Unix time of its expiry in milliseconds, and its value as RESTORE takes it."""


class DumpFile:
    """The keys of one RDB file. Iterate once; iteration raises `BackupError` if the file is damaged.

    Args:
        name: The file's name, for error messages.
        pieces: The file's bytes.

    Attributes:
        trailing_bytes: The number of bytes after the end of the snapshot, set by iteration.
    """

    def __init__(self, name: str, pieces: Iterable[bytes]) -> None:
        self._name = name
        self._pieces = pieces
        self._splitter = RdbSplitter()
        self.trailing_bytes = 0

    @property
    def functions(self) -> int:
        """The number of function libraries that iteration has skipped."""
        return self._splitter.functions

    def __iter__(self) -> Iterator[Record]:
        for piece in self._pieces:
            try:
                records = self._splitter.feed(piece)
            except ValueError as exc:
                raise BackupError(f"{self._name} cannot be read: {exc}") from exc
            yield from records
            if self._splitter.done:
                self.trailing_bytes += len(self._splitter.take_rest())
        if not self._splitter.done:
            raise BackupError(f"{self._name} ends too early")
