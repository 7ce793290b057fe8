"""A large value's bytes leave the server with its key, including the parts that earlier releases wrote."""

import os

import pytest
from client_servers.django_backend import url

from pycluster.client.patterns import Cache
from pycluster.client.patterns.django import ClusterCache
from pycluster.client.patterns.values.compare_and_set import CompareAndSet, Swap
from pycluster.client.patterns.values.envelope import (
    FLAG_MULTIPART,
    FOREVER_MS,
    pack_envelope,
    with_unique_id,
)

PREFIX, TOKEN = "large:1:", "0123456789abcdef"
REMOVALS = {
    "set": lambda backend, _: backend.set("a", 1),
    "set-xx": lambda backend, _: backend.set("a", 1, xx=True),
    "set-expired": lambda backend, _: backend.set("a", 1, 0),
    "set_many": lambda backend, _: backend.set_many({"b": 1, "a": 1}),
    "touch-expired": lambda backend, _: backend.touch("a", 0),
    "delete": lambda backend, _: backend.delete("a"),
    "delete_many": lambda backend, _: backend.delete_many(["b", "a"]),
    "delete_pattern": lambda backend, _: backend.delete_pattern("a"),
    "incr_version": lambda backend, _: backend.incr_version("a"),
    "Cache.set": lambda _, cache: cache.set("a", 1, 60),
    "Cache.delete": lambda _, cache: cache.delete("a"),
    "reload": lambda _, cache: cache.get_or_load("a", lambda: 1, 60, tags=["other"]),
}


@pytest.fixture
def backend(address):
    backend = ClusterCache(url(address), {"KEY_PREFIX": "large"})
    yield backend
    backend.clear()


@pytest.fixture
def cache(backend):
    return Cache(backend._client, prefix=PREFIX)


def store_in_parts(backend, *, tags=b"", fresh_until_ms=FOREVER_MS):
    """Store `b"onetwo"` under the key `a` in the format of 0.7.0, and return the keys of its parts."""
    parts = {f"{PREFIX}a:part:{TOKEN}:{index}": part for index, part in enumerate((b"one", b"two"))}
    head = pack_envelope(
        TOKEN.encode() + b"\0\2",
        code=ord("b"),
        flags=FLAG_MULTIPART,
        fresh_until_ms=fresh_until_ms,
        tags=tags,
    )
    for key, value in {**parts, f"{PREFIX}a": head}.items():
        backend._client.set(key, value, ex=60)
    return list(parts)


def test_large_value_occupies_one_key(backend, cache):
    value = os.urandom(1_100_000)
    backend.set("a", value)
    assert not backend.add("a", value)
    cache.set("b", value, 60)
    cache.get_or_load("c", lambda: value, 60)
    assert backend.get_many("abc") == dict.fromkeys("abc", value)
    assert len(set(backend._client.scan_iter(f"{PREFIX}*"))) == 3


@pytest.mark.parametrize("removal", REMOVALS)
def test_removing_a_value_frees_its_parts(backend, cache, removal):
    for tags in ([], ["tag" * 50]):
        parts = store_in_parts(backend, tags=backend.run(backend._values.tag_versions(tags, 60_000)))
        assert (backend.add("a", 1), backend.get("a")) == (False, b"onetwo")
        REMOVALS[removal](backend, cache)
        assert not backend._client.exists(*parts)


def test_refresh_frees_the_parts_only_after_the_load(backend, cache):
    parts = store_in_parts(backend, fresh_until_ms=1)
    assert cache.get_or_load("a", lambda: cache.get("a") + b"!", 60, stale=60) == b"onetwo!"
    assert not backend._client.exists(*parts)


def test_value_with_a_missing_part_is_a_miss(backend, cache):
    first, second = store_in_parts(backend)
    backend._client.delete(first)
    assert (cache.get("a"), backend.add("a", 1), backend._client.exists(second)) == (None, True, 0)


def test_touch_extends_the_ttl_of_the_parts(backend):
    parts = store_in_parts(backend)
    assert (backend.touch("a", 600), backend.keys("a*")) == (True, ["a"])
    assert all(backend._client.ttl(part) > 500 for part in parts)


@pytest.mark.parametrize("removal", ["delete", "delete_pattern", "incr_version", "Cache.delete"])
def test_deletion_frees_the_parts_of_an_unread_value(backend, cache, removal):
    backend._values._has_seen_parts = False
    parts = store_in_parts(backend)
    REMOVALS[removal](backend, cache)
    assert not backend._client.exists(*parts)


def test_compare_and_set_distinguishes_large_values_with_equal_headers(backend):
    key, cas = f"{PREFIX}a", CompareAndSet()
    old, other = (
        pack_envelope(bytes(100_000) + end, code=ord("b"), fresh_until_ms=1) for end in (b"1", b"2")
    )
    claim = with_unique_id(old, 1)
    backend._client.set(key, old, ex=60)
    swaps = [Swap(key, other), Swap(key, old, claim, None), Swap(key, with_unique_id(old, 2), other, None)]
    assert backend.run(cas.swap_many(swaps)) == [False, True, False]
    assert (backend._client.get(key), backend._client.ttl(key) > 0) == (claim, True)
    assert backend.run(cas.swap_many([Swap(key, claim), Swap(key, claim, old, None)])) == [True, False]
