"""Hash slots: keys, ranges and the even split."""

from itertools import pairwise

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from support.tiers import RUN_ALL

from pycluster.cluster.slots import (
    SLOT_COUNT,
    SlotRange,
    are_normalized,
    compress_to_ranges,
    key_slot,
    split_evenly,
)


@pytest.mark.parametrize(
    ("key", "slot"),
    [
        (b"", 0),
        (b"123456789", 0x31C3),
        (b"foo", 12182),
        (b"{user1000}.following", 3443),
        (b"{user1000}.followers", 3443),
        (b"foo{bar}{zap}", 5061),
    ],
)
def test_key_slot_agrees_with_the_cluster_specification(key: bytes, slot: int) -> None:
    assert key_slot(key) == slot


def test_empty_hash_tag_hashes_the_entire_key() -> None:
    assert key_slot(b"foo{}{bar}") == 8363
    assert key_slot(b"{}a") != key_slot(b"{}b")


def test_the_tag_ends_at_the_first_closing_brace() -> None:
    assert key_slot(b"foo{{bar}}zap") == key_slot(b"{bar")


@given(tag=st.binary(min_size=1).filter(lambda tag: b"}" not in tag), before=st.binary(), after=st.binary())
def test_keys_with_the_same_tag_share_a_slot(tag: bytes, before: bytes, after: bytes) -> None:
    before = before.replace(b"{", b"")
    assert key_slot(before + b"{" + tag + b"}" + after) == key_slot(tag) or b"{" in tag
    assert 0 <= key_slot(before + after) < SLOT_COUNT


@given(st.sets(st.integers(0, SLOT_COUNT - 1), max_size=200))
def test_compressed_ranges_hold_exactly_the_slots(slots: set[int]) -> None:
    ranges = compress_to_ranges(slots)
    assert {slot for slot_range in ranges for slot in slot_range} == slots
    assert are_normalized(ranges)


def test_adjacent_overlapping_or_unsorted_ranges_fail_the_normalized_check() -> None:
    assert not are_normalized((SlotRange(0, 1), SlotRange(2, 3)))
    assert not are_normalized((SlotRange(0, 5), SlotRange(5, 9)))
    assert not are_normalized((SlotRange(8, 9), SlotRange(0, 1)))


@pytest.mark.parametrize(("start", "end"), [(-1, 0), (0, SLOT_COUNT), (5, 4)])
def test_out_of_bounds_or_reversed_range_is_rejected(start: int, end: int) -> None:
    with pytest.raises(ValueError, match=r"start|end|before"):
        SlotRange(start, end)


def test_even_split_matches_redis_cli() -> None:
    assert [str(slot_range) for slot_range in split_evenly(3)] == ["0-5460", "5461-10922", "10923-16383"]
    assert [str(slot_range) for slot_range in split_evenly(5)] == [
        "0-3276",
        "3277-6553",
        "6554-9829",
        "9830-13106",
        "13107-16383",
    ]


@settings(max_examples=100 if RUN_ALL else 20)
@given(st.integers(1, SLOT_COUNT))
def test_a_split_covers_every_slot_once_and_evenly(primary_count: int) -> None:
    ranges = split_evenly(primary_count)
    assert len(ranges) == primary_count
    assert ranges[0].start == 0
    assert ranges[-1].end == SLOT_COUNT - 1
    assert all(left.end + 1 == right.start for left, right in pairwise(ranges))
    assert max(map(len, ranges)) - min(map(len, ranges)) <= 1


@pytest.mark.parametrize("primary_count", [0, -1, SLOT_COUNT + 1])
def test_split_rejects_an_invalid_primary_count(primary_count: int) -> None:
    with pytest.raises(ValueError, match="primaries"):
        split_evenly(primary_count)
