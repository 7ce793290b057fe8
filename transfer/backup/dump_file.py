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
    """

    def __init__(self, name: str, pieces: Iterable[bytes]) -> None:
        self._name = name
        self._pieces = pieces
        self._splitter = RdbSplitter()

    def __iter__(self) -> Iterator[Record]:
        for piece in self._pieces:
            try:
                records = self._splitter.feed(piece)
            except ValueError as exc:
                raise BackupError(f"{self._name} cannot be read: {exc}") from exc
            yield from records
        if not self._splitter.done:
            raise BackupError(f"{self._name} ends too early")
