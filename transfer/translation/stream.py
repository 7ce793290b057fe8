"""Parses what a source sends after the replication handshake: an RDB snapshot, then write commands. No
I/O.
"""

from collections.abc import Sequence

import attrs
import hiredis

from pycluster.node._engine import RdbSplitter
from pycluster.node.replication.handshake import SyncStart
from pycluster.transfer.errors import SourceError

HEADER_BYTES_MAX = 1_024
EOF_MARK_BYTES = 40


@attrs.frozen
class KeyRecord:
    """A key from the snapshot, with its expiry in Unix milliseconds and its DUMP payload."""

    db: int
    key: bytes
    expiry_ms: int | None
    payload: bytes


@attrs.frozen
class StreamCommand:
    """A command from the replication stream. ``offset`` is the replication offset after it."""

    args: Sequence[bytes]
    offset: int


class SourceStream:
    """An incremental parser for one source's replication stream. Accepts chunks of any size."""

    def __init__(self, start: SyncStart) -> None:
        self.offset = start.offset
        """The replication offset after the last complete command."""
        self.received_offset = start.offset
        """The replication offset after the last received byte, including an incomplete command."""
        self.snapshot_done = not start.full
        self.snapshot_bytes = 0
        self.snapshot_bytes_total: int | None = None
        """The snapshot size, or None for a diskless sync, where it is not known in advance."""
        self._header = bytearray()
        self._in_header = start.full
        self._eof_mark = b""
        self._tail = b""
        self._splitter = RdbSplitter()
        self._reader = hiredis.Reader()

    @property
    def function_library_count(self) -> int:
        """The number of function libraries in the snapshot, which are skipped."""
        return self._splitter.functions

    @property
    def warnings(self) -> list[str]:
        """Messages about the module data in the snapshot, which is skipped."""
        return self._splitter.warnings

    def resume(self) -> None:
        """Prepare for a partial resync: discard any incomplete command, which the source will resend."""
        self.received_offset = self.offset
        self._reader = hiredis.Reader()

    def feed(self, data: bytes) -> list[KeyRecord | StreamCommand]:
        """Parse `data` and return the completed keys and commands in order.

        Raises:
            SourceError: the stream is malformed or in an unsupported format.
        """
        items: list[KeyRecord | StreamCommand] = []
        if self._in_header:
            data = self._feed_header(data)
        if data and not self.snapshot_done:
            data = self._feed_snapshot(data, items)
        if data:
            self._feed_commands(data, items)
        return items

    def _feed_header(self, data: bytes) -> bytes:
        """Parse the snapshot header, which gives its length or EOF marker. Return the remaining bytes."""
        self._header += data
        # Leading newlines are keepalives, sent while the source prepares the snapshot.
        line, found, rest = bytes(self._header).lstrip(b"\n").partition(b"\r\n")
        if not found:
            if len(self._header) > HEADER_BYTES_MAX:
                if self._header.strip(b"\n"):
                    raise SourceError(
                        f"the source sent an invalid snapshot header: {bytes(self._header[:60])!r}"
                    )
                self._header.clear()
            return b""
        if line.startswith(b"$EOF:") and len(line) == 5 + EOF_MARK_BYTES:
            self._eof_mark = line[5:]
        elif line.startswith(b"$") and line[1:].isdigit():
            self.snapshot_bytes_total = int(line[1:])
        else:
            raise SourceError(f"the source sent an invalid snapshot header: {line[:60]!r}")
        self._in_header = False
        self._header.clear()
        return rest

    def _feed_snapshot(self, data: bytes, items: list[KeyRecord | StreamCommand]) -> bytes:
        """Parse snapshot keys into `items`. Return the bytes that follow the snapshot."""
        if not self._splitter.done:
            try:
                items += [KeyRecord(*record) for record in self._splitter.feed(data)]
            except ValueError as exc:
                raise SourceError(f"cannot parse the source's snapshot: {exc}") from exc
            self.snapshot_bytes += len(data)
            if not self._splitter.done:
                return b""
            data = self._splitter.take_trailing_bytes()
            self.snapshot_bytes -= len(data)
        if not self._eof_mark:
            if self.snapshot_bytes_total not in (None, self.snapshot_bytes):
                raise SourceError("the source's snapshot does not have the announced length")
            self.snapshot_done = True
            return data
        self._tail += data
        if len(self._tail) < EOF_MARK_BYTES:
            return b""
        if not self._tail.startswith(self._eof_mark):
            raise SourceError("the source's snapshot does not end with the announced EOF marker")
        self.snapshot_done = True
        data, self._tail = self._tail[EOF_MARK_BYTES:], b""
        return data

    def _feed_commands(self, data: bytes, items: list[KeyRecord | StreamCommand]) -> None:
        self.received_offset += len(data)
        self._reader.feed(data)
        try:
            while (args := self._reader.gets()) is not False:
                if not isinstance(args, list) or not all(isinstance(arg, bytes) for arg in args) or not args:
                    raise SourceError(
                        f"expected a command in the source's replication stream, got {args!r:.60}"
                    )
                self.offset += encoded_size(args)
                items.append(StreamCommand(args, self.offset))
        except hiredis.ProtocolError as exc:
            raise SourceError(f"cannot parse the source's replication stream: {exc}") from exc


def encoded_size(args: Sequence[bytes]) -> int:
    """Return a command's size in the replication stream, where its RESP encoding is canonical."""
    # The framing is 3 bytes for the array ("*", CRLF) and 5 per argument ("$", two CRLFs).
    return 3 + len(str(len(args))) + sum(5 + len(str(len(arg))) + len(arg) for arg in args)
