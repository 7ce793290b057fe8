"""The near cache's local store (size bound, invalidation by key) and its hot key detection."""

import contextlib
import random
import sys
from typing import Any

import pytest

from pycluster.client.patterns.near.hot_keys import COUNTED_KEYS_MAX, REPORT_TTL_MS, REPORTS_MAX, HotKeys
from pycluster.client.patterns.near.store import MISSING, NearStore


def store_with(size: int, *keys: str) -> NearStore:
    store = NearStore(size)
    for key in keys:
        put(store, [key], key)
    return store


def get(store: NearStore, key: str, now_ns: int) -> Any:
    return store.get(key, None, lambda: now_ns)


def put(store: NearStore, keys: list[str], value: Any) -> None:
    store.put(store.reserve(keys), lambda: value, 500)


def test_entry_that_was_in_use_is_remembered_after_it_expires() -> None:
    store = store_with(9, "a", "unused")
    assert get(store, "a", 499) == "a"
    assert get(store, "a", 500) is MISSING
    assert store.has_just_expired("a", 499)
    assert not store.has_just_expired("a", 500)
    assert not store.has_just_expired("unused", 499)


def test_invalidating_a_key_drops_all_entries_that_depend_on_it() -> None:
    store = store_with(9, "a", "b")
    put(store, ["page", "tag:x"], "page")
    put(store, ["other", "tag:x"], None)
    assert get(store, "other", 0) is None
    store.drop(["tag:x", "b", "never seen"])
    assert [get(store, key, 0) for key in ("a", "b", "page", "other")] == ["a", MISSING, MISSING, MISSING]


@pytest.mark.parametrize("change", ["drop", "clear"])
def test_value_invalidated_during_its_read_is_not_stored(change: str) -> None:
    store = store_with(9)
    entry = store.reserve(["a", "tag:x"])
    store.drop(["tag:x"]) if change == "drop" else store.clear()
    store.put(entry, lambda: "old", 500)
    assert get(store, "a", 0) is MISSING


def test_callers_get_separate_copies_of_mutable_values() -> None:
    store = store_with(9)
    store.put(store.reserve(["list"]), lambda: [1], 500)
    get(store, "list", 0).append(2)
    assert get(store, "list", 0) == [1]


def test_eviction_removes_the_oldest_unread_entry() -> None:
    store = store_with(3, "a", "b", "c")
    get(store, "a", 0)
    put(store, ["d"], "d")
    assert [get(store, key, 0) for key in "abcd"] == ["a", MISSING, "c", "d"]
    put(store, ["e"], "e")  # all entries were read, but one must still be evicted
    assert len(store) == 3


def test_removed_entries_leave_nothing_in_the_key_index() -> None:
    rng, store = random.Random(3), store_with(20)
    for _ in range(5_000):
        keys = [f"k{rng.randrange(60)}", f"t{rng.randrange(5)}"]
        match rng.randrange(5):
            case 0:
                store.drop(keys[:1])
            case 1:
                store.cancel_reservation(store.reserve(keys))
            case 2:
                store.drop(keys[1:]) if rng.random() < 0.1 else get(store, keys[0], 0)
            case _:
                put(store, keys, 1)
        assert len(store) <= 20
    indexed = set().union(*store._by_key.values())
    assert indexed == set(store._entries.values())
    store.drop([f"t{number}" for number in range(5)])
    assert (len(store), store._by_key) == (0, {})


def test_frequently_read_key_stays_hot_through_the_next_second() -> None:
    hot = HotKeys(1_000)
    assert [hot.record_read("a", 5) for _ in range(1_001)] == [False] * 1_000 + [True]
    assert not hot.record_read("b", 5)
    assert hot.record_read("a", 1_005)
    assert not hot.record_read("a", 2_005)
    assert not hot.record_read("a", 99_000)


def test_read_counters_use_bounded_memory() -> None:
    hot = HotKeys(2)
    for number in range(2 * COUNTED_KEYS_MAX):
        hot.record_read(str(number), 0)
    assert len(hot._counts) == COUNTED_KEYS_MAX
    assert [hot.record_read("1", 0) for _ in range(2)] == [False, True]


def hot_key_report(key: str, reads: int, writes: int = 0) -> dict[bytes, object]:
    return {b"key": key.encode(), b"reads-per-second": reads, b"writes-per-second": writes}


def test_key_reported_by_its_server_is_hot_until_the_report_expires() -> None:
    hot = HotKeys(1_000)
    assert not hot.record_read("a", 0)
    hot.record_reports([hot_key_report("a", 1_001), hot_key_report("b", 1_000)], 5)
    assert hot.record_read("a", 10)
    assert not hot.record_read("b", 10)
    assert hot.reported_count(10) == 1
    assert not hot.record_read("a", 5 + REPORT_TTL_MS)
    assert hot.reported_count(5 + REPORT_TTL_MS) == 0


def test_frequently_written_key_is_hot_only_if_local_reads_outweigh_writes() -> None:
    hot = HotKeys(1_000)
    hot.record_reports([[b"key", b"a", b"reads-per-second", 5_000, b"writes-per-second", 2]], 0)
    assert [hot.record_read("a", 1) for _ in range(5)] == [False] * 4 + [True]


def test_hot_key_candidates_need_repeated_recent_reads() -> None:
    hot = HotKeys(1_000)
    for _ in range(11):
        hot.record_read("often", 0)
    hot.record_read("once", 0)
    assert hot.is_candidate("often")
    assert not hot.is_candidate("once")
    hot.record_read("once", 1_500)
    assert hot.is_candidate("often")
    hot.record_read("once", 9_000)
    assert not hot.is_candidate("often")


def test_server_reports_use_bounded_memory() -> None:
    hot = HotKeys(1)
    for number in range(3):
        hot.record_reports([hot_key_report(f"{number}:{key}", 9) for key in range(REPORTS_MAX)], number)
    assert hot.reported_count(3) == REPORTS_MAX
    assert hot.record_read("2:7", 3)
    assert not hot.record_read("0:7", 3)


def test_total_size_of_the_copies_is_bounded() -> None:
    store = NearStore(100, 4_000)
    for _ in range(2):
        for key in "abcdeff":
            store.put(store.reserve([key]), bytes, 500, 1_000)
        assert [key for key in "abcdef" if get(store, key, 0) is not MISSING] == list("cdef")
        store.clear()


@pytest.mark.parametrize("change", ["drop", "clear"])
def test_copy_can_be_dropped_after_an_interrupted_removal(change: str) -> None:
    def interrupt(_frame: object, event: str, _arg: object) -> None:
        if event in ("call", "c_return") and next(countdown) == 0:
            raise TimeoutError

    for step in range(20):
        store, countdown = store_with(9, "a"), iter(range(step, -100, -1))
        with contextlib.suppress(TimeoutError):
            sys.setprofile(interrupt)
            store.drop(["a"]) if change == "drop" else store.clear()
            sys.setprofile(None)
        store.drop(["a"])
        assert get(store, "a", 0) is MISSING
