"""Parses what a source sends after the replication handshake: an RDB snapshot, then write commands. No
I/O.
"""

from collections.abc import Sequence

import attrs
import hiredis

from pycluster.node.replication.handshake import SyncStart
from pycluster.transfer.errors import SourceError
from pycluster.transfer.snapshot_framing import SnapshotFraming
from pycluster.transfer.snapshot_keys import KeyReader, Payload


@attrs.frozen
class KeyRecord:
    """A key from the snapshot, with its expiry in Unix milliseconds and its DUMP payload."""

    db: int
    key: bytes
    expiry_ms: int | None
    payload: Payload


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
        self.snapshot_done = not start.full
        self._framing = SnapshotFraming()
        self._keys = KeyReader(needs_value=lambda _key: True)
        self._splitter = self._keys.splitter
        self._reader = hiredis.Reader()

    @property
    def warnings(self) -> list[str]:
        """Messages about the module data in the snapshot, which is skipped."""
        return self._splitter.warnings

    def resume(self) -> None:
        """Prepare for a partial resync: discard any incomplete command, which the source will resend."""
        self._reader = hiredis.Reader()

    def feed(self, data: bytes) -> list[KeyRecord | StreamCommand]:
        """Parse `data` and return the completed keys and commands in order.

        Raises:
            SourceError: the stream is malformed or in an unsupported format.
            TransferError: a large value cannot be spooled.
        """
        items: list[KeyRecord | StreamCommand] = []
        if data and not self.snapshot_done:
            data = self._feed_snapshot(data, items)
        if data:
            self._feed_commands(data, items)
        return items

    def _feed_snapshot(self, data: bytes, items: list[KeyRecord | StreamCommand]) -> bytes:
        """Parse snapshot keys into `items`. Return the bytes that follow the snapshot."""
        snapshot, rest = self._framing.feed(data)
        if snapshot and not self._splitter.done:
            try:
                items += [KeyRecord(*record) for record in self._keys.feed(snapshot)]
            except ValueError as exc:
                raise SourceError(f"cannot parse the source's snapshot: {exc}") from exc
            snapshot = self._splitter.take_trailing_bytes() if self._splitter.done else b""
        self.snapshot_done = self._framing.is_done
        if self._framing.eof_mark:
            if snapshot or (self.snapshot_done and not self._splitter.done):
                raise SourceError("the source's snapshot does not end with the announced EOF marker")
        elif snapshot or self.snapshot_done != self._splitter.done:
            raise SourceError("the source's snapshot does not have the announced length")
        return rest

    def _feed_commands(self, data: bytes, items: list[KeyRecord | StreamCommand]) -> None:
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
