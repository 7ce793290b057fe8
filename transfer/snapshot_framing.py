"""Separates the RDB snapshot of a full sync from its framing and from the stream that follows. No I/O."""

from pycluster.transfer.errors import SourceError

HEADER_BYTES_MAX = 1_024
EOF_MARK_BYTES = 40


class SnapshotFraming:
    """An incremental parser for ``$LENGTH`` and ``$EOF:MARKER`` framing. Accepts chunks of any size.

    Attributes:
        eof_mark: The marker that ends a diskless sync; empty if the header announced a length.
        is_done: Whether the whole snapshot has been returned.
    """

    def __init__(self) -> None:
        self.eof_mark = b""
        self.is_done = False
        self._remaining_bytes: int | None = None
        self._held = b""
        """An incomplete header, or the bytes that may be the start of the marker."""

    def feed(self, data: bytes) -> tuple[bytes, bytes]:
        """Return the snapshot's bytes in `data`, and the bytes that follow the snapshot.

        Raises:
            SourceError: the header is malformed.
        """
        data, self._held = self._held + data, b""
        if not self.eof_mark and self._remaining_bytes is None:
            data = self._feed_header(data)
        if self._remaining_bytes is not None:
            snapshot = data[: self._remaining_bytes]
            self._remaining_bytes -= len(snapshot)
            self.is_done = self._remaining_bytes == 0
            return snapshot, data[len(snapshot) :]
        if not data:
            return b"", b""
        snapshot, found, rest = data.partition(self.eof_mark)
        self.is_done = bool(found)
        if not found:
            held = next(size for size in range(EOF_MARK_BYTES, -1, -1) if data.endswith(self.eof_mark[:size]))
            snapshot, self._held = data[: len(data) - held], self.eof_mark[:held]
        return snapshot, rest

    def _feed_header(self, data: bytes) -> bytes:
        """Parse the header if it is complete, and return the bytes that follow it."""
        # Leading newlines are keepalives, sent while the source prepares the snapshot.
        line, found, rest = data.lstrip(b"\r\n").partition(b"\r\n")
        if not found and len(line) <= HEADER_BYTES_MAX:
            self._held = line
        elif line.startswith(b"$EOF:") and len(line) == 5 + EOF_MARK_BYTES:
            self.eof_mark = line[5:]
        elif line.startswith(b"$") and line[1:].isdigit() and len(line) <= HEADER_BYTES_MAX:
            self._remaining_bytes = int(line[1:])
        else:
            raise SourceError(f"the source sent an invalid snapshot header: {line[:200]!r}")
        return rest
