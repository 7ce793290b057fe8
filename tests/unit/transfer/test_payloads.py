"""Lowering the RDB version of DUMP payloads so that older servers accept them."""

import pytest

from pycluster.transfer.payloads import lower_rdb_version


def payload(kind: int, value: bytes, version: int) -> bytes:
    """Build a DUMP payload with a bitwise CRC-64, as a reference implementation."""
    body = bytes([kind]) + value + version.to_bytes(2, "little")
    checksum = 0
    for byte in body:
        checksum ^= byte
        for _bit in range(8):
            checksum = checksum >> 1 ^ (0x95AC9329AC4BC9B5 if checksum & 1 else 0)
    return body + checksum.to_bytes(8, "little")


def test_checksum_matches_redis():
    # The reply of Redis 7.0 to DUMP for the string "1".
    assert payload(0, b"\xc0\x01", 10) == b"\x00\xc0\x01\n\x00&x\xe7\xb6\xd1\x01\x11\xfc"


@pytest.mark.parametrize(("kind", "first"), [(0, 9), (15, 9), (16, 10), (19, 10), (20, 11), (21, 11)])
@pytest.mark.parametrize("version", [12, 80])
def test_version_is_lowered_to_first_that_supports_the_type(kind: int, first: int, version: int):
    assert lower_rdb_version(payload(kind, b"value", version)) == payload(kind, b"value", first)


def test_trailing_data_after_string_is_preserved():
    # The engine stores memcached metadata after the value.
    assert lower_rdb_version(payload(0, b"\x01v\xfamore", 12)) == payload(0, b"\x01v\xfamore", 9)


def test_other_payloads_are_unchanged():
    for unchanged in (payload(0, b"value", 6), payload(25, b"value", 12), payload(22, b"value", 80)):
        assert lower_rdb_version(unchanged) is unchanged
