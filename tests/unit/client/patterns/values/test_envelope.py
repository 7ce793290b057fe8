"""The storage format of cached values, which future versions must be able to read."""

import os

import pytest
from hypothesis import given
from hypothesis import strategies as st

from pycluster.client.patterns import SerializationError, UnreadableValueError
from pycluster.client.patterns.values.envelope import (
    FLAG_COMPRESSED,
    FLAG_MULTIPART,
    Entry,
    LoadLock,
    pack_envelope,
    parse_envelope,
    parse_if_tagged,
    replace_tags,
    stored_tags,
    with_fresh_until,
)
from pycluster.client.patterns.values.parts import join_parts, part_keys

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


def test_parts_of_an_earlier_release_are_rejoined() -> None:
    head = entry_of(
        pack_envelope(b"a" * 16 + b"\0\2", code=1, flags=FLAG_MULTIPART, fresh_until_ms=5, tags=b"line\n")
    )
    assert part_keys("key", head) == [f"key:part:{'a' * 16}:{index}" for index in range(2)]
    joined = join_parts(head, [b"pay", b"load"])
    assert joined is not None
    assert joined.raw == pack_envelope(b"payload", code=1, fresh_until_ms=5, tags=b"line\n")
    assert join_parts(head, [b"", None]) is None


def test_value_above_the_maximum_size_is_rejected() -> None:
    class Huge(bytes):
        def __len__(self) -> int:
            return 2**40

    with pytest.raises(SerializationError, match="MiB"):
        pack_envelope(Huge(), code=1, fresh_until_ms=5)


@pytest.mark.parametrize("entry_id", [None, (3, 4)])
@pytest.mark.parametrize("payload", [b"a", b"a" * 100], ids=["raw", "compressed"])
def test_fingerprint_is_not_part_of_the_tag_list(payload: bytes, entry_id: tuple[int, int] | None) -> None:
    fingerprint, tags = b"0123456789abcdef", b"longer tags\n"
    raw = pack_envelope(
        payload,
        code=1,
        fresh_until_ms=1,
        tags=b"tags\n",
        fingerprint=fingerprint,
        entry_id=entry_id,
        compress_above=9,
    )
    entry = parse_if_tagged(raw, b"tags\n")
    assert entry is not None
    replaced = parse_envelope(replace_tags(entry, tags).raw)
    assert isinstance(replaced, Entry)
    assert (replaced.tags, stored_tags(replaced.raw)) == (tags, tags)
    assert (replaced.fingerprint, replaced.entry_id, replaced.payload()) == (fingerprint, entry_id, payload)
