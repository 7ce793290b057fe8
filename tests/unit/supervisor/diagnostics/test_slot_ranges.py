"""Parsing and formatting of slot ranges on the command line."""

import pytest

from pycluster.cluster.slots import SlotRange, compress_to_ranges
from pycluster.supervisor.diagnostics.slot_ranges import format_slots, parse_slots
from pycluster.supervisor.errors import InputError


def test_single_slots_and_ranges_are_parsed() -> None:
    for args in (["0-2", "5"], ["0-2,5"], ["5, 1-2 0"]):
        assert parse_slots(args) == (SlotRange(0, 2), SlotRange(5, 5))


@pytest.mark.parametrize(
    ("args", "message"),
    [
        (["16384"], "slot 16384 is out of range: the highest slot is 16383"),
        (["5-3"], "invalid slot range 5-3"),
        (["0-10", "10-20"], "slot 10 is specified more than once"),
        (["-1"], "invalid slot '-1'"),
        (["1-2-3"], "invalid slot '1-2-3'"),
        (["all"], "invalid slot 'all'"),
        ([","], "specify the slots"),
    ],
)
def test_invalid_slot_is_named_in_error(args: list[str], message: str) -> None:
    with pytest.raises(InputError, match=message):
        parse_slots(args)


def test_many_ranges_are_formatted_as_a_count() -> None:
    assert format_slots(compress_to_ranges([7])) == "slot 7"
    assert format_slots(compress_to_ranges([1, 2, 9])) == "slots 1-2 9"
    assert format_slots(compress_to_ranges(range(0, 100, 2))) == "50 slots"
