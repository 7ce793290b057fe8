"""Parsing and formatting of slot ranges on the command line."""

import pytest

from pycluster.cluster.slots import SlotRange, compress
from pycluster.supervisor.diagnostics.slot_ranges import format_slots, parse_slots
from pycluster.supervisor.errors import InputError


def test_slots_are_given_one_by_one_or_in_ranges() -> None:
    for words in (["0-2", "5"], ["0-2,5"], ["5, 1-2 0"]):
        assert parse_slots(words) == (SlotRange(0, 2), SlotRange(5, 5))


@pytest.mark.parametrize(
    ("words", "complaint"),
    [
        (["16384"], "there is no slot 16384: the last one is 16383"),
        (["5-3"], "5-3 ends before it begins"),
        (["0-10", "10-20"], "slot 10 is named twice"),
        (["-1"], "'-1' is no slot"),
        (["1-2-3"], "'1-2-3' is no slot"),
        (["all"], "'all' is no slot"),
        ([","], "name the slots"),
    ],
)
def test_what_is_no_slot_is_refused_by_name(words: list[str], complaint: str) -> None:
    with pytest.raises(InputError, match=complaint):
        parse_slots(words)


def test_many_ranges_are_counted() -> None:
    assert format_slots(compress([7])) == "slot 7"
    assert format_slots(compress([1, 2, 9])) == "slots 1-2 9"
    assert format_slots(compress(range(0, 100, 2))) == "50 slots"
