"""Enforces size limits on replies. hiredis has no limits: it buffers lines of any length, and allocates an
array as soon as it has read the header.

Parsing every reply twice would be too slow, so only a few bytes of each chunk are examined, unless an element
spans chunks.
"""

import re
from typing import Final

import hiredis

LINE_BYTES_MAX: Final = 4 << 20
"""The limit for everything but bulk strings: status replies, errors, numbers and headers."""
BULK_BYTES_MAX: Final = 4 << 30
"""Higher than the default `proto-max-bulk-len` of 512 MiB, which servers can raise and DUMP can exceed."""
ELEMENTS_MAX: Final = 100_000_000
PUSH_ELEMENTS_MAX: Final = 1_000_000
"""Lower than `ELEMENTS_MAX`, because hiredis also initializes a push message's memory up front."""

CHUNK_START_SCAN_BYTES: Final = 64
CHUNK_END_SCAN_BYTES: Final = 14
"""The number of bytes at the start and end of a chunk that are searched for a large header. If such a header
reaches hiredis from the middle of a chunk, the command fails with an allocation error or times out.
"""
BUFFER_HEAD_BYTES: Final = 2_048
"""hiredis retains less than 1 KiB of parsed input, so this much of its buffer includes the pending header."""

_find_large_header: Final = re.compile(rb"[*%~|>][0-9]{7}").search
"""Finds candidates only: the match may be inside a bulk string."""
_NEWLINE, _DOLLAR, _ZERO, _NINE = b"\n$09"
_LENGTH_HEADER_PATTERN: Final = re.compile(rb"([$=*%~|>])([0-9]{1,20})")


class ReplyLimits:
    """Checks input against the limits before feeding it to a hiredis reader.

    The caller must drain all complete replies from the reader before feeding the next chunk.
    """

    __slots__ = ("_has_failed", "_head", "_head_end", "_previous", "_reader", "_since_head")

    def __init__(self, reader: hiredis.Reader) -> None:
        self._reader = reader
        self._has_failed = False
        self._previous = b"\n"
        # The start of the unparsed input, the number of bytes received from there on, and an end offset. That
        # offset is the end of the last element that starts in `_head`, or None until it is needed.
        self._head = b""
        self._since_head = 0
        self._head_end: int | None = None

    def feed(self, data: bytes) -> None:
        """Append received bytes; raises `hiredis.ProtocolError` if they exceed a limit."""
        if not data:
            return
        try:
            # hiredis consumes the type byte of an incomplete element, so `has_data` can be false even though
            # an element has started.
            if self._reader.has_data() or self._previous[-1] != _NEWLINE:
                self._check_continuation(data)
            else:
                self._since_head = 0
                # The hot path: a short reply or a bulk string needs no regular expression.
                if (
                    len(data) > 9
                    and (data[0] != _DOLLAR or _ZERO <= data[-9] <= _NINE)
                    and _may_have_large_header(data)
                ):
                    _check_headers(data)
            self._reader.feed(data)
        except hiredis.ProtocolError, MemoryError:
            # The chunk is lost, so later chunks would be parsed out of context.
            self._has_failed, self._previous = True, b"?"
            raise
        self._previous = data

    def _check_continuation(self, data: bytes) -> None:
        """Check a chunk that continues an incomplete element."""
        if self._has_failed:
            raise hiredis.ProtocolError("an earlier reply on this connection was rejected")
        buffered = self._reader.len()
        self._update_buffer_head(buffered)
        if self._since_head <= BUFFER_HEAD_BYTES:
            # A header may be split between the chunks.
            if _find_large_header(
                self._head[-CHUNK_END_SCAN_BYTES:]
                + data[:CHUNK_START_SCAN_BYTES]
                + data[-CHUNK_END_SCAN_BYTES:]
            ):
                _check_headers(self._head + data)
            return
        if self._head_end is None:
            self._head_end = _check_headers(self._head)
        if buffered > self._head_end + LINE_BYTES_MAX:
            raise hiredis.ProtocolError(f"a reply line is longer than {LINE_BYTES_MAX >> 20} MiB")
        if 0 <= (rest := self._head_end - self._since_head) < len(data) and _may_have_large_header(
            data[rest:]
        ):
            _check_headers(data[rest:])

    def _update_buffer_head(self, buffered: int) -> None:
        """Account for the previous chunk, and keep `_head` at an element boundary."""
        previous = self._previous
        start = max(len(previous) - buffered, 0)
        if start or not self._since_head:
            # The reader's buffer starts at the type byte of an element, or right after it.
            if start and previous[start - 1] != _NEWLINE:
                start -= 1
            self._head, self._since_head = previous[start : start + BUFFER_HEAD_BYTES], len(previous) - start
            self._head_end = None
            return
        if len(self._head) < BUFFER_HEAD_BYTES:
            self._head += previous[: BUFFER_HEAD_BYTES - len(self._head)]
        self._since_head += len(previous)


def _may_have_large_header(data: bytes) -> bool:
    """Return whether either end of `data`, which starts at an element boundary, may hold a large header."""
    if data[0] != _DOLLAR and _find_large_header(data, 0, CHUNK_START_SCAN_BYTES):
        return True
    return _find_large_header(data, len(data) - CHUNK_END_SCAN_BYTES) is not None


def _check_headers(data: bytes) -> int:
    """Check all headers in input that starts at an element boundary; raises `hiredis.ProtocolError`.

    Returns the offset after the last element with a complete header, which may be beyond `data`.
    """
    offset = elements = 0
    while (line_end := data.find(b"\r\n", offset)) >= 0:
        header = _LENGTH_HEADER_PATTERN.fullmatch(data, offset, line_end)
        offset = line_end + 2
        if header is None:
            continue
        kind, count = header[1], int(header[2])
        if kind in b"$=":
            if count > BULK_BYTES_MAX:
                raise hiredis.ProtocolError(
                    f"a reply declares a string of {count} bytes, which exceeds the limit"
                )
            offset += count + 2
        elif (elements := elements + count) > ELEMENTS_MAX or (kind == b">" and count > PUSH_ELEMENTS_MAX):
            raise hiredis.ProtocolError(f"a reply declares {elements} elements, which exceeds the limit")
    return offset
