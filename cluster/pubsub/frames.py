"""Parses the frames on pub/sub links between nodes, as far as the bus needs to forward them. No I/O.

The complete format is defined in `crates/server/src/cluster/links/frame.rs`. The bus parses only the
recipients of a batch and not its messages, so the parsing cost does not depend on the number of messages.
"""

import struct

_HEADER = struct.Struct("<BII")
_HELLO, _SHARD_MESSAGE, _BATCH = 1, 3, 4
_GAP_CHANNEL = b"\0subscribers:gap"
_PROTOCOL_ID = b"pycluster-link 1"
_NODES_BYTES_MAX = 1 << 20
_BATCH_BYTES_MAX = 64 << 20
"""An upper bound on the size of any batch that an engine sends."""

GAP_NOTICE = _HEADER.pack(_SHARD_MESSAGE, len(_GAP_CHANNEL), 0) + _GAP_CHANNEL
"""A message that makes a node disconnect its subscribers, because earlier messages may have been lost."""

Batch = tuple[bytes, bytes]
"""The space-separated ids of the receiving nodes, and the encoded messages for them."""


class LinkError(Exception):
    """The data received on a link violates the protocol."""


def encode_hello(sender: str) -> bytes:
    """Encode the first frame of a link."""
    name = sender.encode()
    return _HEADER.pack(_HELLO, len(name), len(_PROTOCOL_ID)) + name + _PROTOCOL_ID


class BatchReader:
    """An incremental parser that splits the byte stream from one node into batches."""

    def __init__(self) -> None:
        self._buffer = bytearray()
        self._needed = _HEADER.size
        """The number of buffered bytes needed before parsing can continue."""
        self.sender = ""
        """The id of the sending node; empty until its hello has been parsed."""
        self._is_used = False

    @property
    def expects_more(self) -> bool:
        """Whether the end of the stream would be a gap: the node has sent messages, and no end frame."""
        return self._is_used or bool(self.sender and self._buffer)

    def feed(self, data: bytes | bytearray) -> list[Batch]:
        """Buffer `data` and return the completed batches. Consecutive batches for the same nodes are merged.

        Raises:
            LinkError: the data violates the protocol, and the link must be closed.
        """
        self._buffer += data
        merged: list[tuple[bytearray, list[bytearray]]] = []
        offset = 0
        while len(self._buffer) - offset >= self._needed:
            self._needed = self._frame_length_at(offset)
            if len(self._buffer) - offset < self._needed:
                break
            middle = offset + _HEADER.size + _HEADER.unpack_from(self._buffer, offset)[1]
            start, offset = offset + _HEADER.size, offset + self._needed
            recipients, payload = self._buffer[start:middle], self._buffer[middle:offset]
            self._needed = _HEADER.size
            if not self.sender:
                self._handle_hello(recipients, payload)
                continue
            # The end frame is an empty batch for no node.
            self._is_used = bool(recipients or payload)
            if merged and merged[-1][0] == recipients:
                merged[-1][1].append(payload)
            else:
                merged.append((recipients, [payload]))
        del self._buffer[:offset]
        return [(bytes(recipients), b"".join(pieces)) for recipients, pieces in merged]

    def _frame_length_at(self, offset: int) -> int:
        """Validate the header of the frame at offset `offset`, and return the frame's length including the
        header.
        """
        kind, first_bytes, second_bytes = _HEADER.unpack_from(self._buffer, offset)
        if kind != (_BATCH if self.sender else _HELLO):
            raise LinkError(f"received an unexpected frame of kind {kind}")
        if first_bytes > _NODES_BYTES_MAX or second_bytes > _BATCH_BYTES_MAX:
            raise LinkError(f"received an oversized frame of {first_bytes + second_bytes} bytes")
        return int(_HEADER.size + first_bytes + second_bytes)

    def _handle_hello(self, sender: bytearray, protocol: bytearray) -> None:
        if protocol != _PROTOCOL_ID or not sender:
            raise LinkError("the peer uses a different link protocol")
        self.sender = sender.decode(errors="replace")
