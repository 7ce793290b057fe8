"""The Django cache backend's tags and cached functions."""

import asyncio
import inspect
import random
from collections.abc import Callable
from typing import Any
from unittest import mock

import pytest
from client_servers.django_backend import cache as cache
from client_servers.django_backend import url
from django.http import HttpResponse
from django.test import RequestFactory
from support.ports import free_port

from pycluster.client.errors import ClusterError, ResponseError, UsageError
from pycluster.client.key_names import describe_key
from pycluster.client.patterns import Cache
from pycluster.client.patterns.cache.loading.single_flight import InFlightLoads
from pycluster.client.patterns.django import ClusterCache
from pycluster.client.patterns.errors import LoadTimeoutError


@pytest.mark.parametrize("value", [5, "text", random.Random(1).randbytes(3_000_000)], ids=type)
def test_value_with_an_invalidated_tag_is_missing_for_every_method(cache: ClusterCache, value: Any) -> None:
    for key in "abcd":
        cache.set(key, value, None, tags=["red", "blue"])
    assert cache.incr_version("c") == 2
    assert (cache.get("a"), cache.get("c", version=2), cache.has_key("a")) == (value, value, True)
    assert not cache.add("a", "other")
    with pytest.raises(ResponseError, match=f"has the tags .*{describe_key('blue')}"):
        cache.incr("a")
    assert cache.delete("d")
    cache.invalidate("blue")
    assert (cache.get("a"), cache.get("c", version=2), cache.get_many(["a", "b"])) == (None, None, {})
    assert (cache.has_key("a"), cache.ttl("a"), cache.touch("a")) == (False, 0, False)
    with pytest.raises(ValueError, match="not found"):
        cache.incr("a")
    assert (cache.delete("b"), cache.keys("b")) == (False, [])
    assert not cache.set("a", "other", xx=True)
    assert cache.add("a", "other")
    assert cache.get("a") == "other"


def test_invalidate_accepts_more_tags_than_a_value_can_have(cache: ClusterCache) -> None:
    tags = [f"user:{number}" for number in range(2_000)]
    cache.set("a", "text", tags=tags[-1:])
    cache.invalidate(*tags)
    assert cache.get("a") is None
    Cache(cache._client).invalidate(*tags)
    with pytest.raises(UsageError, match="too many tags"):
        cache.set("a", "text", tags=tags)


def test_persist_extends_the_lifetime_of_the_tags(cache: ClusterCache) -> None:
    cache.set("a", "text", 10, tags=["short"])
    assert cache.persist("a")
    assert cache._client.ttl("site[1]:tag:short") > 10 * 365 * 86_400


def test_get_or_set_does_not_keep_a_value_whose_tag_was_invalidated_meanwhile(cache: ClusterCache) -> None:
    def compute() -> str:
        cache.invalidate("red")
        return "old"

    assert cache.get_or_set("a", compute, tags=["red"]) == "old"
    assert asyncio.run(cache.aget_or_set("a", "new", tags=["red"])) == "new"
    assert cache.get_or_set("a", "newer", tags=["red"]) == "new"
    asyncio.run(cache.ainvalidate("red"))
    assert cache.get("a") is None


@pytest.mark.parametrize("is_async", [False, True])
def test_cached_results_are_ordinary_keys_of_the_cache(cache: ClusterCache, is_async: bool) -> None:
    numbers = iter(range(100))

    async def load_async(user: int) -> int:
        return next(numbers)

    decorate = cache.cached(60, key="user:{user}", tags=["user:{user}"])
    function: Any = decorate(load_async) if is_async else decorate(lambda user: next(numbers))

    def call() -> Any:
        return asyncio.run(function(7)) if is_async else function(7)

    assert inspect.iscoroutinefunction(function) == is_async
    assert (call(), call(), cache.get("user:7"), cache.keys("*")) == (0, 0, 0, [function.key(7)])
    removals: list[Callable[[], object]] = [
        lambda: cache.delete("user:7"),
        lambda: cache.invalidate("user:7"),
        lambda: function.invalidate(7),
        lambda: asyncio.run(function.ainvalidate(7)),
        lambda: cache.delete_pattern("user:*"),
        cache.clear,
    ]
    for number, remove in enumerate(removals, 1):
        remove()
        assert (call(), call()) == (number, number)


def test_cached_methods_are_separate_per_version_and_cleared_without_a_key_prefix(
    scripted: tuple[str, int],
) -> None:
    def define(version: int, result: str) -> tuple[ClusterCache, Any]:
        params = {"VERSION": version, "KEY_FUNCTION": lambda key, _prefix, version: f"{key}/{version}"[::-1]}
        backend = ClusterCache(url(scripted), params)

        class Shop:
            number = 3

            @backend.cached(60, key="shop:{self.number}")
            def name(self) -> str:
                return result

        return backend, Shop()

    assert [define(*one)[1].name() for one in ((1, "a"), (1, "b"), (2, "c"))] == ["a", "a", "c"]
    backend, shop = define(1, "d")
    backend.clear()
    assert shop.name() == "d"


def test_cached_function_runs_during_an_outage_only_with_ignore_exceptions() -> None:
    def define(ignore: bool) -> Any:
        options = {"ignore_exceptions": ignore, "timeout_s": 0.2}
        return ClusterCache(location, {"OPTIONS": options}).cached(60, key="one")(lambda: 1)

    location = f"redis://127.0.0.1:{free_port()}"
    assert define(True)() == 1
    with pytest.raises(ClusterError):
        define(False)()


def test_cached_rejects_views(cache: ClusterCache) -> None:
    with pytest.raises(UsageError, match="cannot cache the view"):
        cache.cached(60)(lambda request: HttpResponse())
    view = cache.cached(60, key="page")(lambda request: HttpResponse())
    with pytest.raises(UsageError, match="cannot cache the view"):
        view(RequestFactory().post("/"))


def test_timeout_removes_the_flight_of_an_interrupted_leader(cache: ClusterCache) -> None:
    def interrupted_join(*args: Any) -> None:
        join(*args)
        raise KeyboardInterrupt

    join, function = InFlightLoads.join, cache.cached(60, key="orphan", load_timeout=0.05)(lambda: 1)
    with mock.patch.object(InFlightLoads, "join", interrupted_join), pytest.raises(KeyboardInterrupt):
        function()
    with pytest.raises(LoadTimeoutError):
        function()
    assert function() == 1


def test_background_refreshes_are_refused(cache: ClusterCache) -> None:
    with pytest.raises(UsageError, match="no background refreshes"):
        cache.cached(60, background=True)
