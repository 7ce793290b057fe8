"""Lowers the RDB version in DUMP payloads to the oldest that supports the value's type. No I/O.

A payload consists of the type, the value, the RDB version (2 bytes) and a checksum (8 bytes). Servers reject
any version newer than their own, regardless of the type. A payload extracted from an RDB file inherits the
file's version. A single value of a newer type therefore raises the version for all keys.

Source: ``rdb.h`` and ``crc64.c`` of Redis.
"""

from functools import cache

FOOTER_BYTES = 10
_VERSION_SLICE = slice(-FOOTER_BYTES, -8)
_CHECKSUM_SLICE = slice(-8, None)
_VERSION_BY_MAX_TYPE = {15: 9, 19: 10, 21: 11}
"""Maps the highest type ID of each RDB version (streams, listpacks, listpack sets) to that version. Higher
type IDs are vendor-specific.
"""
_CRC64_POLYNOMIAL = 0x95AC9329AC4BC9B5


def lower_rdb_version(payload: bytes) -> bytes:
    """Return the payload with the oldest RDB version that supports its type. Copies the data once if it
    changes.
    """
    version = int.from_bytes(payload[_VERSION_SLICE], "little")
    min_version = next(
        (min_version for max_type, min_version in _VERSION_BY_MAX_TYPE.items() if payload[0] <= max_type),
        version,
    )
    if min_version >= version:
        return payload
    # CRC-64 with a zero initial value is linear, so XOR in the CRC of the version difference instead of
    # rehashing.
    checksum = int.from_bytes(payload[_CHECKSUM_SLICE], "little") ^ _checksum(version ^ min_version)
    return (
        payload[: _VERSION_SLICE.start] + min_version.to_bytes(2, "little") + checksum.to_bytes(8, "little")
    )


@cache
def _checksum(version: int) -> int:
    """Return the CRC-64 of a two-byte version."""
    checksum = version
    for _bit in range(16):
        checksum = checksum >> 1 ^ (_CRC64_POLYNOMIAL if checksum & 1 else 0)
    return checksum
