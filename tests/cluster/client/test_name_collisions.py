"""Locks, rate limiters and cached values with the same name do not interfere with each other."""

from collections.abc import Callable
from typing import Any

import pytest
from client_servers.valkey import send_command
from support.waiting import wait_until

from pycluster.client import Cluster
from pycluster.client.patterns import (
    Cache,
    Lock,
    NearCache,
    SlidingWindow,
    SpreadKeys,
    TokenBucket,
    WriteBehind,
    WriteThrough,
)


def test_lock_and_cached_value_can_share_a_name(scripted: tuple[str, int]) -> None:
    with Cluster(*scripted) as cluster:
        cache = Cache(cluster)
        with Lock(cluster, "report") as held:
            assert cache.get_or_load("report", lambda: 1, 60) == 1
            cache.set("report", 2, 60)
            lock = Lock(cluster, "report", wait=0, outage="refuse")
            assert held.token < Lock(cluster, "other").acquire().token
            assert not _is_free(lock)
        assert cache.get_or_load("report", lambda: 3, 60) == 2
        with Lock(cluster, "report", wait=0):
            assert not _is_free(lock)
            cluster.delete("report")  # deleting the value does not release the lock
            assert not _is_free(lock)
        assert _is_free(lock)


WRITERS: dict[str, Callable[[Cache, str], object]] = {
    "set": lambda cache, key: cache.set(key, 1, 60),
    "load": lambda cache, key: cache.get_or_load(key, lambda: 1, 60),
    "uncached-load": lambda cache, key: cache.get_or_load(key, lambda: None, 60, absent_ttl=0),
    "batch-load": lambda cache, key: cache.get_or_load_many([key], lambda _: {key: 1}, 60),
    "write-through": lambda cache, key: WriteThrough[int](cache, lambda *_: None, 60).set(key, 1),
    "write-behind": lambda cache, key: WriteBehind(cache, key, len, ttl=60).set(key, 1),
}


@pytest.mark.parametrize("name", WRITERS)
def test_lock_survives_the_deletion_of_a_value_that_replaced_it(scripted: tuple[str, int], name: str) -> None:
    with Cluster(*scripted) as cluster:
        cache, rival = Cache(cluster), Lock(cluster, name, wait=0)
        with Lock(cluster, name, ttl=600):
            WRITERS[name](cache, name)
            cache.delete(name)
            assert not _is_free(rival)
        assert _is_free(rival)


def test_new_value_does_not_revive_a_deleted_lock(scripted: tuple[str, int]) -> None:
    with Cluster(*scripted) as cluster:
        cache = Cache(cluster)
        Lock(cluster, "forced", ttl=600).acquire()
        cache.delete("forced")
        cache.set("forced", 1, 60)
        assert _is_free(Lock(cluster, "forced", wait=0))


def test_set_replaces_another_data_type(scripted: tuple[str, int]) -> None:
    with Cluster(*scripted) as cluster:
        cache = Cache(cluster)
        cluster.rpush("was-a-list", 1)
        cache.set("was-a-list", 2, 60)
        assert cache.get("was-a-list") == 2


def _is_free(lock: Lock) -> bool:
    try:
        lock.release(lock.acquire())
    except TimeoutError:
        return False
    return True


def test_cached_value_does_not_overwrite_a_redis_py_lock(scripted: tuple[str, int]) -> None:
    with Cluster(*scripted) as cluster:
        cache = Cache(cluster)
        for token in ("0123456789abcdef", "0123456789abcdef" * 2):
            send_command(cluster.primary_of("theirs"), "SET", "theirs", token)
            assert cache.get_or_load("theirs", lambda: 1, 60) == 1
            assert cluster.get("theirs") == token.encode()


def test_sliding_window_and_token_bucket_can_share_a_name(scripted: tuple[str, int]) -> None:
    with Cluster(*scripted) as cluster:
        window = SlidingWindow(cluster, "both", limit=2, period=60)
        bucket = TokenBucket(cluster, "both", rate=0.01, size=3)
        assert [bool(one.allow("ada")) for one in (window, bucket) * 3] == [
            True,
            True,
            True,
            True,
            False,
            True,
        ]
        assert not bucket.allow("ada")


@pytest.mark.parametrize(("key", "alias"), [(b"k\xc3\xa9", "k\xe9"), (b"\xff", "\udcff"), (7007, "7007")])
def test_near_cache_treats_all_spellings_of_a_key_as_one(
    address: tuple[str, int], key: Any, alias: str
) -> None:
    with Cluster(*address) as cluster, NearCache(cluster, hot_reads=0, bound=600) as near:
        cluster.set(key, "old")
        assert (near.get(key), near.get(alias), len(near)) == (b"old", b"old", 1)
        cluster.set(alias, "new")
        wait_until(lambda: near.get(key) == b"new", "the invalidation")
        near.drop([key])
        assert not len(near)


def test_limiters_and_spread_keys_treat_bytes_and_text_as_one_key(scripted: tuple[str, int]) -> None:
    key: Any = b"ada"
    with Cluster(*scripted) as cluster:
        limit, spread = SlidingWindow(cluster, "spelling", limit=1, period=600), SpreadKeys(cluster)
        assert (limit.allow("ada").allowed, limit.allow(key).allowed) == (True, False)
        spread.set("ada", "old", 600)
        spread.delete(key)
        assert spread.get("ada") is None
