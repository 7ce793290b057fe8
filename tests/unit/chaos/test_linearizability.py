"""The linearizability checker, tested against examples and a brute-force search."""

from itertools import permutations

from hypothesis import given, settings
from hypothesis import strategies as st

from pycluster.chaos.history import INDETERMINATE_END_TIME
from pycluster.chaos.linearizability import Operation, Result, check


def is_linearizable(operations: list[Operation]) -> bool:
    """Return whether `check` proves the history of one register linearizable."""
    return check([each.to_transaction("") for each in operations]) is Result.LINEARIZABLE


def write(begin, end, value):
    """Build a write to the single test key."""
    return Operation(begin=begin, end=end, is_write=True, value=value)


def read(begin, end, value):
    """Build a read of the single test key."""
    return Operation(begin=begin, end=end, is_write=False, value=value)


def test_reads_see_the_last_write():
    assert is_linearizable([write(0, 1, "a"), read(2, 3, "a"), write(4, 5, "b"), read(6, 7, "b")])
    assert not is_linearizable([write(0, 1, "a"), write(2, 3, "b"), read(4, 5, "a")])
    assert not is_linearizable([write(0, 1, "a"), read(2, 3, None)])


def test_concurrent_writes_may_apply_in_either_order():
    for value in ("a", "b"):
        assert is_linearizable([write(0, 5, "a"), write(1, 4, "b"), read(6, 7, value)])
    assert not is_linearizable([write(0, 5, "a"), write(1, 4, "b"), read(6, 7, "a"), read(8, 9, "b")])


def test_unacknowledged_write_applies_at_most_once():
    lost = write(2, INDETERMINATE_END_TIME, "b")
    assert is_linearizable([write(0, 1, "a"), lost, read(3, 4, "a")])
    assert is_linearizable([write(0, 1, "a"), lost, read(3, 4, "a"), read(5, 6, "b")])
    assert not is_linearizable([write(0, 1, "a"), lost, read(3, 4, "b"), read(5, 6, "a")])


def test_read_of_unwritten_value_is_rejected():
    assert not is_linearizable([write(0, 1, "a"), read(2, 3, "c")])


def test_long_history_is_checked_quickly():
    history = []
    for index in range(3_000):
        history += [
            write(3 * index, 3 * index + 4, str(index)),
            read(3 * index + 5, 3 * index + 6, str(index)),
        ]
    assert is_linearizable([*history, read(10_000, 10_001, "2999")])
    assert not is_linearizable([*history, read(10_000, 10_001, "2997")])


def test_many_unacknowledged_writes_are_checked_quickly():
    history = []
    for index in range(300):
        history += [
            write(10 * index, INDETERMINATE_END_TIME, f"lost {index}"),
            write(10 * index + 1, 10 * index + 2, str(index)),
        ]
        seen = f"lost {index - 5}" if index % 7 == 6 else str(index)
        history.append(read(10 * index + 3, 10 * index + 4, seen))
    assert is_linearizable(history)
    assert not is_linearizable(
        [*history, read(5_000, 5_001, "lost 1"), read(5_002, 5_003, "lost 2"), read(5_004, 5_005, "lost 1")]
    )


def is_valid_order(order):
    """Return whether `order` is consistent with all replies and with real-time order."""
    value = None
    for index, each in enumerate(order):
        if any(later.end < each.begin for later in order[index + 1 :]):
            return False
        if each.is_write:
            value = each.value
        elif each.value != value:
            return False
    return True


def brute_force(history):
    """Check linearizability by trying every permutation (the reference implementation)."""
    completed = [each for each in history if each.end != INDETERMINATE_END_TIME]
    open_writes = [each for each in history if each.end == INDETERMINATE_END_TIME and each.is_write]
    for count in range(2 ** len(open_writes)):
        applied = [each for bit, each in enumerate(open_writes) if count >> bit & 1]
        if any(is_valid_order(order) for order in permutations([*completed, *applied])):
            return True
    return False


operations = st.builds(
    lambda begin, length, is_write, value: Operation(
        begin=begin, end=begin + length, is_write=is_write, value=value
    ),
    st.integers(0, 12),
    st.sampled_from([0.5, 1.5, 3.5, 7.5, INDETERMINATE_END_TIME]),
    st.booleans(),
    st.sampled_from("ab"),
)


@settings(deadline=None, max_examples=300)
@given(st.lists(operations, max_size=5))
def test_checker_agrees_with_brute_force(history):
    assert is_linearizable(history) == brute_force(history)
