"""Parses and formats slot ranges in command-line syntax: `0-100 200` or `0-100,200`."""

from collections.abc import Iterable, Sequence
from itertools import pairwise

from pycluster.cluster.slots import SLOT_COUNT, SlotRange, compress_to_ranges, from_bitset, to_bitset
from pycluster.supervisor.errors import InputError

RANGES_SHOWN_MAX = 4


def parse_slots(args: Sequence[str]) -> tuple[SlotRange, ...]:
    """Parse slot numbers and ranges. Raise `InputError` if one is invalid or a slot is repeated."""
    slots: list[int] = []
    for part in (part for arg in args for part in arg.replace(",", " ").split()):
        first, _, last = part.partition("-")
        if not (first.isdecimal() and (last or first).isdecimal()):
            raise InputError(f"invalid slot {part!r}: expected a number or a range, such as 0-100")
        start, end = int(first), int(last or first)
        if max(start, end) >= SLOT_COUNT:
            raise InputError(f"slot {max(start, end)} is out of range: the highest slot is {SLOT_COUNT - 1}")
        if end < start:
            raise InputError(f"invalid slot range {part}: the end is lower than the start")
        slots += range(start, end + 1)
    if not slots:
        raise InputError("specify the slots, such as 0-100")
    duplicate = next((slot for slot, after in pairwise(sorted(slots)) if slot == after), None)
    if duplicate is not None:
        raise InputError(f"slot {duplicate} is specified more than once")
    return compress_to_ranges(slots)


def unassigned_slots(owned: Iterable[SlotRange]) -> tuple[SlotRange, ...]:
    """Return the slots that are in none of the `owned` ranges."""
    return from_bitset(((1 << SLOT_COUNT) - 1) & ~to_bitset(owned))


def format_slots(slots: Sequence[SlotRange]) -> str:
    """Format slots as their ranges, or as a count if there are many ranges."""
    text = " ".join(map(str, slots))
    count = sum(map(len, slots))
    if len(slots) > RANGES_SHOWN_MAX:
        return f"{count} slots"
    return f"slot {text}" if count == 1 else f"slots {text}"
