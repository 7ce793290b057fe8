"""Common cache operations bypass the step generators, and behave like the steps that they replace."""

import warnings
from unittest import mock

import pytest
from client_servers.django_backend import url
from django.core.cache.backends.base import BaseCache, CacheKeyWarning
from support.accelerator import both_implementations

from pycluster.client import Cluster
from pycluster.client.key_names import describe_key
from pycluster.client.patterns import Cache
from pycluster.client.patterns.django import ClusterCache
from pycluster.client.patterns.drivers.blocking_driver import BlockingDriver
from pycluster.client.patterns.values.envelope import FOREVER_MS

KEYS = ["plain", 7, (1,), b"bytes", "é", "no\u00a0break", "a b", "a\n", "\x7f", "x" * 247, "x" * 248]


@pytest.mark.parametrize("ignore_exceptions", [False, True])
def test_plain_hits_need_no_steps(pycluster_cluster, ignore_exceptions):
    backend = ClusterCache(pycluster_cluster.url, {"OPTIONS": {"ignore_exceptions": ignore_exceptions}})
    with Cluster(*pycluster_cluster.address) as client:
        cache = Cache(client, prefix=f"{ignore_exceptions}:")
        untagged = cache.cached(600, key="untagged", early=0)(lambda: [1])
        tagged = cache.cached(600, key="tagged", tags=["tag"], early=0)(lambda: [2])
        assert (untagged(), tagged()) == ([1], [2])
        assert backend.set("a", [3])
        with mock.patch.object(BlockingDriver, "run", side_effect=AssertionError):
            assert (untagged(), tagged(), cache.get("untagged")) == ([1], [2], [1])
            assert (backend.get("a"), backend.get("absent", 4)) == ([3], 4)
        assert (cache.counts.hits, cache.counts.misses, len(cache._read_through.grants)) == (2, 2, 0)


@pytest.mark.parametrize("value", [None, True, 2**63, b"12", {"é": [1.5]}, "x" * 5_000], ids=type)
def test_set_stores_the_envelope_of_the_general_codec(pycluster_cluster, value):
    backend = ClusterCache(pycluster_cluster.url, {})
    backend.set("stored", value)
    expected = backend._values.values.encode(value, fresh_until_ms=FOREVER_MS).raw
    assert (backend._client.get(":1:stored"), backend.get("stored", "missing")) == (expected, value)


@both_implementations
@pytest.mark.parametrize("options", [{}, {"decode_responses": True, "read_from": "replica"}])
def test_get_many_follows_redirects_and_omits_unreadable_values(address, options):
    backend = ClusterCache(url(address), {"OPTIONS": options})
    client, values = backend._client, {f"many{number}": [number] for number in range(30)}
    backend.set_many(values)
    client.set(":1:foreign", "text")
    client.sadd(":1:set", "member")
    client._executor.router.slots.replace_with_standalone(client.primaries[0])
    assert backend.get_many(["foreign", "set", "absent", *values]) == values
    client._executor.reload_slots()
    assert (backend.get_many([]), backend.get("foreign"), backend.get("set")) == ({}, None, None)
    assert (backend.set("set", 1), backend.get("set"), backend.delete("set")) == (True, 1, True)


@pytest.mark.parametrize("params", [{}, {"KEY_FUNCTION": lambda key, prefix, version: f"{key}/{version}"}])
def test_full_keys_and_warnings_equal_those_of_django_but_hide_the_key(params):
    with warnings.catch_warnings(record=True, action="always", category=CacheKeyWarning) as expected:
        names = {BaseCache(params).make_and_validate_key(key, 2): key for key in KEYS}
    with warnings.catch_warnings(record=True, action="always", category=CacheKeyWarning) as actual:
        assert ClusterCache("redis://127.0.0.1", params)._make_full_keys(KEYS, 2) == names
    texts = [str(one.message) for one in expected]
    for name in names:
        texts = [text.replace(repr(name), repr(describe_key(name))) for text in texts]
    assert [str(one.message) for one in actual] == texts
    assert {(one.category, "...#" in str(one.message)) for one in actual} == {(CacheKeyWarning, True)}


@pytest.mark.parametrize("method", ["make_key", "make_and_validate_key"])
def test_get_many_uses_the_key_methods_of_a_subclass(pycluster_cluster, method):
    subclass = type("Suffixed", (ClusterCache,), {method: lambda _, key, version=None: f"{key}:tenant"})
    backend = subclass(pycluster_cluster.url, {})
    backend.set("a", 1)
    assert backend.get_many(["a"]) == {"a": 1}
