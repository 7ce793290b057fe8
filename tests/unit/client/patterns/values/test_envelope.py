"""The storage format of cached values, which future versions must be able to read."""

import os

import pytest
from hypothesis import given
from hypothesis import strategies as st

from pycluster.client.patterns import SerializationError, UnreadableValueError
from pycluster.client.patterns.values.envelope import (
    FLAG_COMPRESSED,
    Entry,
    LoadLock,
    pack_envelope,
    parse_envelope,
    with_fresh_until,
)
from pycluster.client.patterns.values.parts import PART_BYTES, join_parts, part_keys, split_envelope

STORED = bytes.fromhex("fc01006a0000018bcfe568000000002a0000") + b'{"a":1}'


def entry_of(raw: bytes) -> Entry:
    entry = parse_envelope(raw)
    assert isinstance(entry, Entry)
    return entry


def test_envelope_matches_the_golden_bytes() -> None:
    assert pack_envelope(b'{"a":1}', code=ord("j"), fresh_until_ms=1_700_000_000_000, cost_us=42) == STORED
    entry = entry_of(STORED)
    assert (entry.code, entry.fresh_until_ms, entry.cost_us) == (ord("j"), 1_700_000_000_000, 42)
    assert entry.payload() == b'{"a":1}'


@given(raw=st.binary() | st.binary().map(lambda tail: b"\xfc\x01" + tail))
def test_arbitrary_bytes_parse_or_raise_unreadable_value_error(raw: bytes) -> None:
    try:
        found = parse_envelope(raw)
        if isinstance(found, Entry):
            found.payload()
            part_keys("key", found)
    except UnreadableValueError:
        pass


def test_newer_format_version_is_reported_in_the_error() -> None:
    with pytest.raises(UnreadableValueError, match="version 2"):
        parse_envelope(b"\xfc\x02" + STORED[2:])


def test_large_values_are_compressed_only_if_they_shrink() -> None:
    packed = entry_of(pack_envelope(b"a" * 10_000, code=1, fresh_until_ms=0, compress_above=4_096))
    assert packed.flags & FLAG_COMPRESSED
    assert len(packed.raw) < 200
    assert packed.payload() == b"a" * 10_000
    noise = os.urandom(10_000)
    assert (
        not entry_of(pack_envelope(noise, code=1, fresh_until_ms=0, compress_above=4_096)).flags
        & FLAG_COMPRESSED
    )


def test_load_lock_is_not_parsed_as_a_value() -> None:
    assert parse_envelope(LoadLock(b"token").raw) == LoadLock(b"token")


def test_updating_the_freshness_deadline_preserves_other_fields() -> None:
    later = entry_of(with_fresh_until(STORED, 2**41))
    assert (later.fresh_until_ms, later.cost_us, later.payload()) == (2**41, 42, b'{"a":1}')


def test_large_value_is_split_into_parts_and_rejoined() -> None:
    payload = os.urandom(2 * PART_BYTES + 1)
    envelope = pack_envelope(payload, code=1, fresh_until_ms=5, tags=b"line\n")
    parts = split_envelope("key", envelope, len(b"line\n"), lambda: "0" * 16)
    assert parts is not None
    assert [len(part) for part in parts.rest.values()] == [PART_BYTES, PART_BYTES, 1]
    head = entry_of(parts.head)
    assert part_keys("key", head) == list(parts.rest)
    joined = join_parts(head, list(parts.rest.values()))
    assert joined is not None
    assert (joined.payload(), joined.tags, joined.raw) == (payload, b"line\n", envelope)
    assert join_parts(head, [b"", None, b""]) is None


def test_value_splitting_respects_the_part_size_and_the_maximum_size() -> None:
    assert split_envelope("key", bytes(PART_BYTES), 0, str) is None

    class Huge(bytes):
        def __len__(self) -> int:
            return 2**40

    with pytest.raises(SerializationError, match="MiB"):
        split_envelope("key", Huge(), 0, lambda: "0" * 16)
