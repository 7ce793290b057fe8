"""Hash slots: mapping keys to slots, operations on slot ranges, and the even split across primaries."""

import math
import re
from binascii import crc_hqx
from collections.abc import Iterable, Iterator
from itertools import pairwise
from operator import attrgetter

import attrs
from attrs.validators import and_, ge, instance_of, lt

SLOT_COUNT = 16_384
_ONE_BITS_PATTERN = re.compile("1+")


def key_slot(key: bytes) -> int:
    """Map a key to its hash slot, hashing only the hash tag when the key has one.

    Args:
        key: The raw key, possibly empty; bytes, never decoded.
    Returns:
        Slot index, ``0 <= slot < 16384``; equal for all keys that share a non-empty hash tag.
    Source: Redis cluster specification, "Key distribution model" and "Hash tags".
    """
    opening = key.find(b"{")
    if opening >= 0:
        closing = key.find(b"}", opening + 1)
        # An empty tag hashes the whole key, so keys that merely contain "{}" still spread over the slots.
        if closing > opening + 1:
            key = key[opening + 1 : closing]
    return crc_hqx(key, 0) % SLOT_COUNT


@attrs.frozen(order=True)
class SlotRange:
    """An inclusive range of slots, as reported by `CLUSTER SLOTS`."""

    start: int = attrs.field(validator=and_(instance_of(int), ge(0), lt(SLOT_COUNT)))
    end: int = attrs.field(validator=and_(instance_of(int), ge(0), lt(SLOT_COUNT)))

    def __attrs_post_init__(self) -> None:
        if self.end < self.start:
            raise ValueError(f"slot range ends at {self.end}, before its start {self.start}")

    def __len__(self) -> int:
        return self.end - self.start + 1

    def __iter__(self) -> Iterator[int]:
        return iter(range(self.start, self.end + 1))

    def __contains__(self, slot: object) -> bool:
        return isinstance(slot, int) and self.start <= slot <= self.end

    def __str__(self) -> str:
        """Format the range as `CLUSTER NODES` does: `0-5460`, or `7` for a single slot."""
        return str(self.start) if self.start == self.end else f"{self.start}-{self.end}"


def compress_to_ranges(slots: Iterable[int]) -> tuple[SlotRange, ...]:
    """Return the fewest ascending ranges that cover exactly these slots. Duplicates are ignored."""
    ranges: list[SlotRange] = []
    start = previous = -1
    for slot in sorted(set(slots)):
        if slot != previous + 1 or start < 0:
            if start >= 0:
                ranges.append(SlotRange(start, previous))
            start = slot
        previous = slot
    if start >= 0:
        ranges.append(SlotRange(start, previous))
    return tuple(ranges)


def to_bitset(ranges: Iterable[SlotRange]) -> int:
    """Convert ranges to an integer bitset with one bit per slot, which makes set operations fast."""
    bits = 0
    for slots in ranges:
        bits |= ((1 << len(slots)) - 1) << slots.start
    return bits


def from_bitset(bits: int) -> tuple[SlotRange, ...]:
    """Convert a bitset to normalized ranges, as produced by :func:`compress_to_ranges`."""
    # Reverse the binary digits, so that a string index equals a slot number.
    return tuple(
        SlotRange(run.start(), run.end() - 1) for run in _ONE_BITS_PATTERN.finditer(f"{bits:b}"[::-1])
    )


def normalize_ranges(ranges: Iterable[SlotRange]) -> tuple[SlotRange, ...]:
    """Return the same slots as normalized ranges: ascending, disjoint and not adjacent."""
    return from_bitset(to_bitset(ranges))


def lowest_slot(bits: int) -> int:
    """Return the lowest slot in a non-empty bitset (see :func:`to_bitset`)."""
    return (bits & -bits).bit_length() - 1


def to_bitmap(ranges: Iterable[SlotRange]) -> bytes:
    """Return a 2048-byte bitmap of the slots. Slot 0 is the least significant bit of the first byte."""
    return to_bitset(ranges).to_bytes(SLOT_COUNT // 8, "little")


def is_subset(ranges: Iterable[SlotRange], others: tuple[SlotRange, ...]) -> bool:
    """Whether every slot of `ranges` is in `others`, which must be normalized (see
    :func:`are_normalized`).
    """
    return all(
        any(outer.start <= inner.start and inner.end <= outer.end for outer in others) for inner in ranges
    )


def first_overlap(ranges: Iterable[SlotRange]) -> int | None:
    """Return the lowest slot that is in two of the ranges, or None. The ranges may be in any order."""
    # Sort by integer key: comparing range objects is ten times slower, and this runs on the serving thread.
    ordered = sorted(ranges, key=attrgetter("start"))
    return next((right.start for left, right in pairwise(ordered) if right.start <= left.end), None)


def are_normalized(ranges: tuple[SlotRange, ...]) -> bool:
    """Whether the ranges are ascending, disjoint and not adjacent, as produced by
    :func:`compress_to_ranges`.
    """
    return all(left.end + 1 < right.start for left, right in pairwise(ranges))


def split_evenly(primary_count: int) -> tuple[SlotRange, ...]:
    """Split all slots into one range per primary, as `redis-cli --cluster create` does.

    The sizes of the ranges differ by at most one.

    Raises:
        ValueError: `primary_count` is not between 1 and 16384.
    """
    if not 1 <= primary_count <= SLOT_COUNT:
        raise ValueError(f"{SLOT_COUNT} slots cannot be divided among {primary_count} primaries")
    share = SLOT_COUNT / primary_count
    # Round halves up; Python's `round()` would round them to even.
    ends = [math.floor(share * (index + 1) - 1 + 0.5) for index in range(primary_count)]
    starts = [0, *(end + 1 for end in ends[:-1])]
    return tuple(SlotRange(start, end) for start, end in zip(starts, ends, strict=True))
