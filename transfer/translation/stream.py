"""Reads what a source sends after the handshake: an image, then commands that change its data. No I/O."""

from collections.abc import Sequence

import attrs
import hiredis

from pycluster.node._engine import RdbSplitter
from pycluster.node.replication.handshake import SyncStart
from pycluster.transfer.errors import SourceError

HEAD_BYTES_MAX = 1_024
MARK_BYTES = 40


@attrs.frozen
class KeyRecord:
    """A key of the image: its expiry is a Unix time in milliseconds, its payload is for RESTORE."""

    db: int
    key: bytes
    expiry_ms: int | None
    payload: bytes


@attrs.frozen
class StreamCommand:
    """A command of the live stream; ``offset`` is that of the stream after it."""

    args: Sequence[bytes]
    offset: int


class SourceStream:
    """Reads one source's stream, in pieces of any size."""

    def __init__(self, start: SyncStart) -> None:
        self.offset = start.offset
        """How many bytes of the live stream were read as complete commands, counted as the source does."""
        self.received_offset = start.offset
        """How many bytes of the live stream were received, incomplete commands included."""
        self.image_done = not start.full
        self.image_bytes = 0
        self.image_bytes_total: int | None = None
        """The size of the image; None if the source has not said it, as it sends the image while it makes
        it."""
        self._head = bytearray()
        self._in_head = start.full
        self._mark = b""
        self._tail = b""
        self._splitter = RdbSplitter()
        self._reader = hiredis.Reader()

    @property
    def functions(self) -> int:
        """How many libraries of functions are in the image, which are left out."""
        return self._splitter.functions

    @property
    def warnings(self) -> list[str]:
        """Messages about the module data in the snapshot, which is skipped."""
        return self._splitter.warnings

    def go_on(self) -> None:
        """The link was lost after the image: a command that was incomplete will come again."""
        self.received_offset = self.offset
        self._reader = hiredis.Reader()

    def feed(self, data: bytes) -> list[KeyRecord | StreamCommand]:
        """Take bytes; returns keys and commands in their order.

        Raises:
            SourceError: this is not the stream of a known server.
        """
        items: list[KeyRecord | StreamCommand] = []
        if self._in_head:
            data = self._feed_head(data)
        if data and not self.image_done:
            data = self._feed_image(data, items)
        if data:
            self._feed_commands(data, items)
        return items

    def _feed_head(self, data: bytes) -> bytes:
        """Read the line that says how the image ends; returns the bytes after it."""
        self._head += data
        # Line breaks only say that the source is still preparing.
        line, found, rest = bytes(self._head).lstrip(b"\n").partition(b"\r\n")
        if not found:
            if len(self._head) > HEAD_BYTES_MAX:
                if self._head.strip(b"\n"):
                    raise SourceError(f"the source announces its image with {bytes(self._head[:60])!r}")
                self._head.clear()
            return b""
        if line.startswith(b"$EOF:") and len(line) == 5 + MARK_BYTES:
            self._mark = line[5:]
        elif line.startswith(b"$") and line[1:].isdigit():
            self.image_bytes_total = int(line[1:])
        else:
            raise SourceError(f"the source announces its image with {line[:60]!r}")
        self._in_head = False
        self._head.clear()
        return rest

    def _feed_image(self, data: bytes, items: list[KeyRecord | StreamCommand]) -> bytes:
        """Read keys; returns the bytes after the image."""
        if not self._splitter.done:
            try:
                items += [KeyRecord(*record) for record in self._splitter.feed(data)]
            except ValueError as exc:
                raise SourceError(f"the source's image cannot be read: {exc}") from exc
            self.image_bytes += len(data)
            if not self._splitter.done:
                return b""
            data = self._splitter.take_rest()
            self.image_bytes -= len(data)
        if not self._mark:
            if self.image_bytes_total not in (None, self.image_bytes):
                raise SourceError("the source's image ends elsewhere than it said")
            self.image_done = True
            return data
        self._tail += data
        if len(self._tail) < MARK_BYTES:
            return b""
        if not self._tail.startswith(self._mark):
            raise SourceError("the source's image does not end as it said")
        self.image_done = True
        data, self._tail = self._tail[MARK_BYTES:], b""
        return data

    def _feed_commands(self, data: bytes, items: list[KeyRecord | StreamCommand]) -> None:
        self.received_offset += len(data)
        self._reader.feed(data)
        try:
            while (args := self._reader.gets()) is not False:
                if not isinstance(args, list) or not all(isinstance(arg, bytes) for arg in args) or not args:
                    raise SourceError(f"the source's stream has {args!r:.60} where a command belongs")
                self.offset += encoded_bytes(args)
                items.append(StreamCommand(args, self.offset))
        except hiredis.ProtocolError as exc:
            raise SourceError(f"the source's stream cannot be read: {exc}") from exc


def encoded_bytes(args: Sequence[bytes]) -> int:
    """The size of a command in the stream, where there is only one way to write it."""
    # "*", "$" and the two line ends of each make 3 and 5.
    return 3 + len(str(len(args))) + sum(5 + len(str(len(arg))) + len(arg) for arg in args)
