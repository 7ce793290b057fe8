"""A RESP client that keeps replies as raw bytes, so that two servers can be compared byte for byte."""

import select
import socket
import time
from collections.abc import Iterable, Iterator, Sequence

import attrs

type Argv = tuple[bytes, ...]

RECEIVE_BYTES_MAX = 1 << 20
REPLY_TIMEOUT_S = 60.0
_AGGREGATES = frozenset(b"*~%>|")
_BULKS = frozenset(b"$!=")


class WireError(Exception):
    """The server violated the protocol or did not reply within ``REPLY_TIMEOUT_S``."""


@attrs.frozen
class Frame:
    """A RESP value: its header line and payload, each including its CRLF, and its nested values."""

    head: bytes
    payload: bytes = b""
    items: tuple[Frame, ...] = ()

    @property
    def kind(self) -> bytes:
        """The type byte."""
        return self.head[:1]

    @property
    def raw(self) -> bytes:
        """The bytes as they were received."""
        if not self.items:
            return self.head + self.payload
        return b"".join([self.head, self.payload, *(item.raw for item in self.items)])

    @property
    def is_error(self) -> bool:
        """True for a simple error or a bulk error."""
        return self.kind in (b"-", b"!")

    @property
    def is_null(self) -> bool:
        """True for RESP3's null and RESP2's null bulk string and null array."""
        return self.head in (b"_\r\n", b"$-1\r\n", b"*-1\r\n")

    @property
    def text(self) -> bytes:
        """The content of a scalar, without RESP framing."""
        return (self.payload or self.head[1:])[:-2]

    def __iter__(self) -> Iterator[Frame]:
        return iter(self.items)


CLOSED = Frame(b"<connection closed>\r\n")
"""Placeholder for each reply that is missing because the connection closed."""


class _IncompleteError(Exception):
    """The buffer does not yet contain a complete frame."""


@attrs.define
class FrameReader:
    """Splits a byte stream into frames. Supports all RESP2 and RESP3 types."""

    _buffer: bytearray = attrs.field(factory=bytearray, init=False)

    def feed(self, received: bytes) -> None:
        """Append bytes in chunks of any size."""
        self._buffer += received

    def next_frame(self) -> Frame | None:
        """Return the next complete frame, or None if more bytes are needed. Raises WireError on invalid
        RESP.
        """
        try:
            frame, end = self._frame_at(0)
        except _IncompleteError:
            return None
        del self._buffer[:end]
        return frame

    @property
    def pending(self) -> bytes:
        """Received bytes that have not been returned as a frame yet."""
        return bytes(self._buffer)

    def _frame_at(self, start: int) -> tuple[Frame, int]:
        line_end = self._buffer.find(b"\r\n", start)
        if line_end < 0:
            raise _IncompleteError
        head = bytes(self._buffer[start : line_end + 2])
        position = line_end + 2
        kind = head[0]
        if kind in _BULKS:
            length = _length(head)
            if length < 0:
                return Frame(head), position
            end = position + length + 2
            if len(self._buffer) < end:
                raise _IncompleteError
            return Frame(head, bytes(self._buffer[position:end])), end
        if kind in _AGGREGATES:
            count = _length(head) * (2 if kind in b"%|" else 1)
            items = []
            for _ in range(count):
                item, position = self._frame_at(position)
                items.append(item)
            return Frame(head, b"", tuple(items)), position
        if kind not in b"+-:_#,(":
            raise WireError(f"unknown RESP type: {head[:80]!r}")
        return Frame(head), position


def _length(head: bytes) -> int:
    try:
        return int(head[1:-2])
    except ValueError as exc:
        raise WireError(f"invalid length: {head[:80]!r}") from exc


def encode(argv: Iterable[bytes]) -> bytes:
    """Encode a command as a RESP array of bulk strings."""
    parts = list(argv)
    return b"".join([b"*%d\r\n" % len(parts), *(b"$%d\r\n%s\r\n" % (len(part), part) for part in parts)])


class Wire:
    """A client connection that reads while it writes, so that large pipelines cannot deadlock."""

    def __init__(self, port: int, *, resp: int = 2) -> None:
        self._socket = socket.create_connection(("127.0.0.1", port), timeout=REPLY_TIMEOUT_S)
        self._socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self._socket.setblocking(False)
        self._reader = FrameReader()
        self.closed = False
        self.pushes: list[Frame] = []
        if resp != 2:
            self.call(b"HELLO", b"%d" % resp)

    def __enter__(self) -> Wire:
        return self

    def __exit__(self, *_exc: object) -> None:
        self.close()

    def close(self) -> None:
        """Close the connection; safe to call twice."""
        self.closed = True
        self._socket.close()

    def fileno(self) -> int:
        """Return the socket's file descriptor."""
        return self._socket.fileno()

    def call(self, *argv: bytes) -> Frame:
        """Send a command and return its reply, or ``CLOSED`` if the server closed the connection."""
        return self.exchange([argv])[0]

    def exchange(self, commands: Sequence[Argv]) -> list[Frame]:
        """Pipeline commands and return one frame per command, with ``CLOSED`` for each missing reply.

        RESP3 pushes do not count as replies and are collected in ``pushes``.
        """
        return self.exchange_raw(b"".join(map(encode, commands)), len(commands))

    def exchange_raw(self, request: bytes, reply_count: int) -> list[Frame]:
        """Like ``exchange``, but send raw bytes, which may be malformed."""
        frames: list[Frame] = []
        unsent = memoryview(request)
        deadline_s = time.monotonic() + REPLY_TIMEOUT_S
        while True:
            while len(frames) < reply_count and (frame := self._reader.next_frame()) is not None:
                (self.pushes if frame.kind == b">" else frames).append(frame)
            if len(frames) == reply_count or self.closed:
                break
            unsent = self._transfer(unsent, deadline_s)
        return frames + [CLOSED] * (reply_count - len(frames))

    def frames(self, count: int) -> list[Frame]:
        """Read the next ``count`` frames, including RESP3 pushes, with ``CLOSED`` for each missing one."""
        frames: list[Frame] = []
        deadline_s = time.monotonic() + REPLY_TIMEOUT_S
        while len(frames) < count:
            if (frame := self._reader.next_frame()) is not None:
                frames.append(frame)
            elif self.closed:
                frames.append(CLOSED)
            else:
                self._transfer(memoryview(b""), deadline_s)
        return frames

    def send_raw(self, request: bytes) -> None:
        """Send bytes without waiting for a reply."""
        unsent = memoryview(request)
        deadline_s = time.monotonic() + REPLY_TIMEOUT_S
        while unsent and not self.closed:
            unsent = self._transfer(unsent, deadline_s)

    def read_to_end(self) -> bytes:
        """Return all remaining bytes, reading until the server closes the connection."""
        deadline_s = time.monotonic() + REPLY_TIMEOUT_S
        while not self.closed:
            self._transfer(memoryview(b""), deadline_s)
        return self._reader.pending

    def _transfer(self, unsent: memoryview, deadline_s: float) -> memoryview:
        """Wait until the socket is ready, send and receive what is possible, and return the unsent bytes."""
        poller = select.poll()
        poller.register(self._socket, select.POLLIN | (select.POLLOUT if unsent else 0))
        ready = poller.poll(max(0.0, deadline_s - time.monotonic()) * 1000)
        if not ready:
            raise WireError(
                f"no reply within {REPLY_TIMEOUT_S} s; received so far {self._reader.pending[:200]!r}"
            )
        events = ready[0][1]
        try:
            if events & (select.POLLIN | select.POLLHUP | select.POLLERR):
                received = self._socket.recv(RECEIVE_BYTES_MAX)
                self._reader.feed(received)
                self.closed = not received
            if events & select.POLLOUT and not self.closed:
                unsent = unsent[self._socket.send(unsent) :]
        except ConnectionResetError, BrokenPipeError:
            self.closed = True
        return unsent
