"""Reads the keys of an RDB file in bounded memory."""

from collections.abc import Callable, Iterable, Iterator

from pycluster.transfer.backup.manifest import MANIFEST_BYTES_MAX, BackupError
from pycluster.transfer.snapshot_keys import KeyReader, Record


class DumpFile:
    """The keys of one RDB file. Iterate once; iteration raises `BackupError` if the file is damaged.

    Args:
        name: The file's name, for error messages.
        chunks: The file's bytes.
        with_functions: Whether to collect `functions`.
        needs_value: Whether the caller will read the value of a key. Other large values are discarded.

    Attributes:
        trailing_bytes: The number of bytes after the end of the snapshot, set by iteration.
        functions: The code of the function libraries by name, set by iteration.
    """

    def __init__(
        self,
        name: str,
        chunks: Iterable[bytes],
        *,
        with_functions: bool = False,
        needs_value: Callable[[bytes], object] = lambda _key: False,
    ) -> None:
        self._name = name
        self._chunks = chunks
        self._reader = KeyReader(needs_value)
        self._splitter = self._reader.splitter
        self._with_functions = with_functions
        self._code_bytes = 0
        self.trailing_bytes = 0
        self.functions: dict[str, str] = {}

    @property
    def warnings(self) -> list[str]:
        """Warnings about module data that was skipped during iteration."""
        return self._splitter.warnings

    def read_search_catalog(self) -> bytes | None:
        """Return the search catalog, which precedes the keys. Call this instead of iterating."""
        next(iter(self), None)
        return self._splitter.search_catalog

    def read_functions(self) -> dict[str, str]:
        """Return `functions`, which precede the keys. Call this instead of iterating."""
        next(iter(self), None)
        return self.functions

    def __iter__(self) -> Iterator[Record]:
        for chunk in self._chunks:
            try:
                records = self._reader.feed(chunk)
                if self._with_functions:
                    self._collect_functions()
            except ValueError as exc:
                raise BackupError(f"{self._name} cannot be read: {exc}") from exc
            yield from records
            if self._splitter.done:
                self.trailing_bytes += len(self._splitter.take_trailing_bytes())
        if not self._splitter.done:
            raise BackupError(f"{self._name} is truncated")

    def _collect_functions(self) -> None:
        for name, code in self._splitter.libraries().items():
            self._code_bytes += len(code)
            if self._code_bytes > MANIFEST_BYTES_MAX:
                raise BackupError(f"{self._name} has more than {MANIFEST_BYTES_MAX >> 20} MiB of functions")
            self.functions[name] = code.decode("utf-8", "surrogateescape")
