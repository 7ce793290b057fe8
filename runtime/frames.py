"""Length-prefixed CBOR frames: the wire format between supervisor, bus, nodes and the CLI.

A frame is a 4-byte big-endian length followed by one CBOR map of that size. Only basic CBOR is allowed:
64-bit integers, floats, text, bytes, booleans, null, arrays and maps with text or byte keys. Tags, indefinite
lengths and duplicate keys are rejected, so memory use is proportional to the bytes that a peer sends.
"""

import io
from collections.abc import Iterator, Mapping
from typing import Any, NoReturn

import cbor2
import trio

HEADER_BYTES = 4
FRAME_BYTES_MAX = 16 * 1024 * 1024
NESTING_MAX = 32
RECEIVE_BYTES = 64 * 1024
BURST_BYTES = 2 * 1024
"""A receiver handles this many bytes of buffered frames before it yields to other tasks. An event-loop
iteration costs more than handling a small frame.
"""


class FrameError(Exception):
    """The peer sent an invalid frame, or an outgoing message is too long. The stream is no longer usable."""


class FrameDecoder:
    """An incremental, sans-I/O decoder that splits a byte stream into frames.

    ``bytes_max`` is the maximum body size and may be changed between frames.
    """

    def __init__(self, *, bytes_max: int = FRAME_BYTES_MAX) -> None:
        self.bytes_max = bytes_max
        self._buffer = bytearray()

    @property
    def buffered_bytes(self) -> int:
        """The number of buffered bytes that belong to incomplete or unconsumed frames."""
        return len(self._buffer)

    def feed(self, data: bytes | bytearray | memoryview) -> None:
        """Buffer received bytes. Chunks may have any size."""
        self._buffer += data

    def next_frame(self) -> dict[str, Any] | None:
        """Decode the next complete frame, or return None if more bytes are needed.

        Raises:
            FrameError: the declared length exceeds ``bytes_max``, or the body is not a basic CBOR map.
        """
        body = self.next_body()
        return None if body is None else decode_body(body)

    def next_body(self) -> bytes | None:
        """Return the undecoded body of the next complete frame, or None if more bytes are needed."""
        if len(self._buffer) < HEADER_BYTES:
            return None
        length = int.from_bytes(self._buffer[:HEADER_BYTES], "big")
        if length > self.bytes_max:
            raise FrameError(f"frame of {length} bytes exceeds the limit of {self.bytes_max}")
        end = HEADER_BYTES + length
        if len(self._buffer) < end:
            return None
        body = bytes(self._buffer[HEADER_BYTES:end])
        del self._buffer[:end]
        return body


class FrameStream:
    """Sends and receives frames over a trio stream. One task may send while another receives.

    ``trio.BrokenResourceError`` and ``trio.ClosedResourceError`` propagate from the underlying stream.
    """

    def __init__(self, stream: trio.abc.Stream) -> None:
        self._stream = stream
        self._decoder = FrameDecoder()
        self._send_lock = trio.Lock()
        self._burst_bytes = 0

    async def send(self, message: Mapping[str, Any]) -> None:
        """Send one complete frame. Concurrent sends are serialized.

        A cancelled send may leave a partial frame on the stream, which must then be closed.

        Raises:
            FrameError: the message exceeds ``FRAME_BYTES_MAX`` or has a value that CBOR cannot encode.
        """
        await self.send_encoded(encode_frame(message))

    async def send_encoded(self, data: bytes) -> None:
        """Send a frame built by :func:`encode_frame`, so that one encoding can serve many streams."""
        # If the lock is free, take it without a checkpoint, so that the send does not wait for other runnable
        # tasks.
        if self._send_lock.locked():
            await self._send_lock.acquire()
        else:
            self._send_lock.acquire_nowait()
        try:
            await self._stream.send_all(data)
        finally:
            self._send_lock.release()

    async def receive(self) -> dict[str, Any] | None:
        """Return the next frame, or None if the peer closed the stream at a frame boundary.

        Raises:
            FrameError: the peer sent an invalid frame or closed the stream mid-frame.
        """
        if self._burst_bytes >= BURST_BYTES and self._decoder.buffered_bytes:
            self._burst_bytes = 0
            await trio.lowlevel.checkpoint()
        else:
            await trio.lowlevel.checkpoint_if_cancelled()
        while (body := self._decoder.next_body()) is None:
            self._burst_bytes = 0
            data = await self._stream.receive_some(RECEIVE_BYTES)
            if not data:
                if self._decoder.buffered_bytes:
                    raise FrameError(f"stream ended {self._decoder.buffered_bytes} bytes into a frame")
                return None
            self._decoder.feed(data)
        self._burst_bytes += HEADER_BYTES + len(body)
        return decode_body(body)

    async def aclose(self) -> None:
        """Close the underlying stream. Idempotent."""
        await self._stream.aclose()

    async def __aenter__(self) -> FrameStream:
        return self

    async def __aexit__(self, *exc_info: object) -> None:
        await self.aclose()


def encode_frame(message: Mapping[str, Any]) -> bytes:
    """Encode a message as header and body. Raises FrameError if it is too long or cannot be encoded as
    CBOR.
    """
    try:
        body = cbor2.dumps(message)
    except (cbor2.CBOREncodeError, UnicodeEncodeError) as exc:
        raise FrameError(f"cannot encode message: {exc}") from exc
    if len(body) > FRAME_BYTES_MAX:
        raise FrameError(f"message of {len(body)} bytes exceeds the limit of {FRAME_BYTES_MAX}")
    return len(body).to_bytes(HEADER_BYTES, "big") + body


def decode_body(body: bytes) -> dict[str, Any]:
    """Decode a frame body or a state file. Raises FrameError unless it is exactly one basic CBOR map."""
    source = io.BytesIO(body)
    try:
        message = cbor2.CBORDecoder(
            source,
            semantic_decoders=_REJECTING_TAG_DECODERS,
            max_depth=NESTING_MAX,
            allow_indefinite=False,
            allow_duplicate_keys=False,
            strict_hashable_types=True,
        ).decode()
    except cbor2.CBORError as exc:
        raise FrameError(f"malformed frame: {exc}") from exc
    if source.tell() != len(body):
        raise FrameError(f"{len(body) - source.tell()} trailing bytes after the frame's map")
    if type(message) is not dict or not all(type(key) is str for key in message):
        raise FrameError("a frame must be a single map with text keys")
    return message


def _reject_tag(*_args: object) -> NoReturn:
    raise ValueError("CBOR tags are not supported")


class _RejectAllTags(Mapping[int, Any]):
    """Maps every tag to a decoder that rejects it, so that cbor2's own decoders (dates, regexes, ...) never
    run.
    """

    def __getitem__(self, tag: int) -> Any:
        return _reject_tag

    def __iter__(self) -> Iterator[int]:
        return iter(())

    def __len__(self) -> int:
        return 0


_REJECTING_TAG_DECODERS = _RejectAllTags()
