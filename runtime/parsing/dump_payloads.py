"""Reads the start of a value from its DUMP payload. No I/O.

Source: ``rdb.h`` and ``lzf_d.c`` of Redis.
"""

TYPE_STRING = 0

_LENGTH_14_BITS, _LENGTH_32_BITS, _INTEGER, _LZF = 0x40, 0x80, 0xC0, 0xC3
_LZF_LITERALS_MAX = 32
_LZF_LONG_MATCH = 7


def string_start(payload: bytes, bytes_max: int) -> bytes:
    """Return up to `bytes_max` bytes of the string in a payload, or b"" for an integer.

    The result for corrupt compressed data is arbitrary. RESTORE rejects such a payload.
    """
    if payload[1] == _LZF:
        compressed_bytes, offset = _read_length(payload, 2)
        _, offset = _read_length(payload, offset)
        return _decompress_start(memoryview(payload)[offset : offset + compressed_bytes], bytes_max)
    if payload[1] >= _INTEGER:
        return b""
    length, offset = _read_length(payload, 1)
    return payload[offset : offset + min(length, bytes_max)]


def _read_length(payload: bytes, offset: int) -> tuple[int, int]:
    """Return the length that is encoded at `offset`, and the offset after it."""
    first = payload[offset]
    if first < _LENGTH_14_BITS:
        return first, offset + 1
    if first < _LENGTH_32_BITS:
        return (first - _LENGTH_14_BITS) << 8 | payload[offset + 1], offset + 2
    end = offset + (5 if first == _LENGTH_32_BITS else 9)
    return int.from_bytes(payload[offset + 1 : end]), end


def _decompress_start(compressed: memoryview, bytes_max: int) -> bytes:
    output, offset = bytearray(), 0
    while len(output) < bytes_max and offset + 1 < len(compressed):
        control = compressed[offset]
        if control < _LZF_LITERALS_MAX:
            output += compressed[offset + 1 : offset + control + 2]
            offset += control + 2
            continue
        length = (control >> 5) + 2
        if control >> 5 == _LZF_LONG_MATCH:
            offset += 1
            length += compressed[offset]
        distance = ((control & 0x1F) << 8) + int.from_bytes(compressed[offset + 1 : offset + 2]) + 1
        offset += 2
        # A match that is longer than its distance repeats its own output.
        output += (output[-distance:] * (length // distance + 1))[:length]
    return bytes(output[:bytes_max])
