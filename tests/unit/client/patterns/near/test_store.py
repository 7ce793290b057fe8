"""The near cache's local store (size bound, invalidation by key) and its hot key detection."""

import random
from typing import Any

import pytest

from pycluster.client.patterns.near.hot_keys import COUNTED_MAX, REPORT_TTL_MS, REPORTS_MAX, HotKeys
from pycluster.client.patterns.near.store import MISSING, NearStore


def store_with(size: int, *keys: str) -> NearStore:
    store = NearStore(size)
    store.valid_until_ns = 1_000
    for key in keys:
        put(store, [key], key)
    return store


def get(store: NearStore, key: str, now_ns: int) -> Any:
    return store.get(key, lambda: now_ns)


def put(store: NearStore, keys: list[str], value: Any) -> None:
    store.put(store.reserve(keys), lambda: value, 500)


def test_a_copy_ends_with_its_time_or_when_no_server_was_heard_from() -> None:
    store = store_with(9, "a")
    assert get(store, "a", 499) == "a"
    assert get(store, "a", 500) is MISSING
    store.valid_until_ns = 100
    assert get(store, "a", 100) is MISSING


def test_a_change_of_any_key_ends_what_depends_on_it() -> None:
    store = store_with(9, "a", "b")
    put(store, ["page", "tag:x"], "page")
    put(store, ["other", "tag:x"], None)
    assert get(store, "other", 0) is None
    store.drop(["tag:x", "b", "never seen"])
    assert [get(store, key, 0) for key in ("a", "b", "page", "other")] == ["a", MISSING, MISSING, MISSING]


@pytest.mark.parametrize("change", ["drop", "clear"])
def test_what_changes_while_it_is_read_is_not_kept(change: str) -> None:
    store = store_with(9)
    copy = store.reserve(["a", "tag:x"])
    store.drop(["tag:x"]) if change == "drop" else store.clear()
    store.put(copy, lambda: "old", 500)
    assert get(store, "a", 0) is MISSING


def test_callers_do_not_share_what_they_could_change() -> None:
    store = store_with(9)
    store.put(store.reserve(["list"]), lambda: [1], 500)
    get(store, "list", 0).append(2)
    assert get(store, "list", 0) == [1]


def test_the_oldest_copy_that_nobody_reads_makes_room() -> None:
    store = store_with(3, "a", "b", "c")
    get(store, "a", 0)
    put(store, ["d"], "d")
    assert [get(store, key, 0) for key in "abcd"] == ["a", MISSING, "c", "d"]
    put(store, ["e"], "e")  # all entries were read, but one must still be evicted
    assert len(store) == 3


def test_nothing_is_left_of_copies_that_are_gone() -> None:
    rng, store = random.Random(3), store_with(20)
    for _ in range(5_000):
        keys = [f"k{rng.randrange(60)}", f"t{rng.randrange(5)}"]
        match rng.randrange(5):
            case 0:
                store.drop(keys[:1])
            case 1:
                store.abandon(store.reserve(keys))
            case 2:
                store.drop(keys[1:]) if rng.random() < 0.1 else get(store, keys[0], 0)
            case _:
                put(store, keys, 1)
        assert len(store) <= 20
    indexed = set().union(*store._by_key.values())
    assert indexed == set(store._entries.values())
    store.drop([f"t{number}" for number in range(5)])
    assert (len(store), store._by_key) == (0, {})


def test_a_key_is_hot_from_its_thousandth_read_in_a_second_to_the_end_of_the_next() -> None:
    hot = HotKeys(1_000)
    assert [hot.count("a", 5) for _ in range(1_001)] == [False] * 1_000 + [True]
    assert not hot.count("b", 5)
    assert hot.count("a", 1_005)
    assert not hot.count("a", 2_005)
    assert not hot.count("a", 99_000)


def test_counting_takes_bounded_memory() -> None:
    hot = HotKeys(2)
    for number in range(2 * COUNTED_MAX):
        hot.count(str(number), 0)
    assert len(hot._counts) == COUNTED_MAX
    assert [hot.count("1", 0) for _ in range(2)] == [False, True]


def said(key: str, reads: int, writes: int = 0) -> dict[bytes, object]:
    return {b"key": key.encode(), b"reads-per-second": reads, b"writes-per-second": writes}


def test_a_key_is_hot_because_its_server_says_so_for_a_minute() -> None:
    hot = HotKeys(1_000)
    assert not hot.count("a", 0)
    hot.record_reports([said("a", 1_001), said("b", 1_000)], 5)
    assert hot.count("a", 10)
    assert not hot.count("b", 10)
    assert hot.reported_count(10) == 1
    assert not hot.count("a", 5 + REPORT_TTL_MS)
    assert hot.reported_count(5 + REPORT_TTL_MS) == 0


def test_a_key_that_is_written_often_gets_a_copy_only_where_it_is_read_more() -> None:
    hot = HotKeys(1_000)
    hot.record_reports([[b"key", b"a", b"reads-per-second", 5_000, b"writes-per-second", 2]], 0)
    assert [hot.count("a", 1) for _ in range(5)] == [False] * 4 + [True]


def test_only_keys_that_this_process_reads_now_and_then_are_asked_about() -> None:
    hot = HotKeys(1_000)
    for _ in range(11):
        hot.count("often", 0)
    hot.count("once", 0)
    assert hot.candidates() == ["often"]
    hot.count("once", 1_500)
    assert hot.candidates() == ["often"]
    hot.count("once", 9_000)
    assert hot.candidates() == []


def test_what_servers_say_takes_bounded_memory() -> None:
    hot = HotKeys(1)
    for number in range(3):
        hot.record_reports([said(f"{number}:{key}", 9) for key in range(REPORTS_MAX)], number)
    assert hot.reported_count(3) == REPORTS_MAX
    assert hot.count("2:7", 3)
    assert not hot.count("0:7", 3)
