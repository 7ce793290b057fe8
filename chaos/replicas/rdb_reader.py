"""The primitive encodings of the RDB format: lengths, strings, listpacks and intsets.

Source: ``rdb.h``, ``listpack.c`` and ``intset.c`` of Redis.
"""

from typing import IO

_INTEGER_STRING_WIDTHS = {0xC0: 1, 0xC1: 2, 0xC2: 4}
_LONG_LENGTH_WIDTHS = {0x80: 4, 0x81: 8}
_LISTPACK_INTEGER_WIDTHS = {0xF1: 2, 0xF2: 3, 0xF3: 4, 0xF4: 8}
_LISTPACK_HEADER_BYTES, _LISTPACK_END = 6, 0xFF
_BACK_LENGTH_LIMITS = (128, 16_383, 2_097_151, 268_435_455)
"""From each of these sizes on, the length that follows a listpack element takes one more byte."""


class SnapshotFormatError(Exception):
    """A snapshot is truncated, or uses an encoding that the reader does not support."""


class RdbReader:
    """Reads the snapshot of a full sync, which is never compressed. Raises `SnapshotFormatError`."""

    def __init__(self, file: IO[bytes]) -> None:
        self._file = file

    def raw(self, count: int) -> bytes:
        """Read exactly ``count`` bytes."""
        if len(data := self._file.read(count)) != count:
            raise SnapshotFormatError("the snapshot is truncated")
        return data

    def integer(self, width: int) -> int:
        """Read a signed little-endian integer of ``width`` bytes."""
        return _signed(self.raw(width))

    def length(self) -> int:
        """Read a variable-length unsigned integer."""
        return self._finish_length(self.raw(1)[0])

    def string(self) -> bytes:
        """Read a string. One that is stored as an integer is returned as its digits."""
        first = self.raw(1)[0]
        if width := _INTEGER_STRING_WIDTHS.get(first):
            return b"%d" % self.integer(width)
        return self.raw(self._finish_length(first))

    def intset(self) -> list[bytes]:
        """Read an intset, and return the digits of its members."""
        data = self.string()
        width = data[0]
        return [b"%d" % _signed(data[start : start + width]) for start in range(8, len(data), width)]

    def listpack(self) -> list[bytes]:
        """Read a listpack, and return its elements. Integers are returned as their digits."""
        data, start, elements = self.string(), _LISTPACK_HEADER_BYTES, []
        while data[start] != _LISTPACK_END:
            element, size = _listpack_element(data, start)
            elements.append(element)
            start += size + 1 + sum(size >= limit for limit in _BACK_LENGTH_LIMITS)
        return elements

    def _finish_length(self, first: int) -> int:
        if first < 0x40:
            return first
        if first < 0x80:
            return (first & 0x3F) << 8 | self.raw(1)[0]
        if width := _LONG_LENGTH_WIDTHS.get(first):
            return int.from_bytes(self.raw(width), "big")
        raise SnapshotFormatError(f"the snapshot has the unsupported encoding {first:#x}")


def _listpack_element(data: bytes, start: int) -> tuple[bytes, int]:
    """Return the element at ``start`` and its encoded size."""
    first = data[start]
    if first < 0x80:
        return b"%d" % first, 1
    if 0xC0 <= first < 0xE0:
        number = (first & 0x1F) << 8 | data[start + 1]
        return b"%d" % (number - 0x2000 if number >= 0x1000 else number), 2
    if width := _LISTPACK_INTEGER_WIDTHS.get(first):
        return b"%d" % _signed(data[start + 1 : start + 1 + width]), 1 + width
    if first < 0xC0:
        header, length = 1, first & 0x3F
    elif first < 0xF0:
        header, length = 2, (first & 0x0F) << 8 | data[start + 1]
    else:
        header, length = 5, _signed(data[start + 1 : start + 5])
    return data[start + header : start + header + length], header + length


def _signed(data: bytes) -> int:
    return int.from_bytes(data, "little", signed=True)
