"""A cached function's `clear`."""

import asyncio
from collections.abc import Iterator
from typing import Any
from unittest import mock

import anyio
import pytest
from client_servers.django_backend import cache as django_cache  # noqa: F401  # a fixture
from support.waiting import wait_until

from pycluster.client import AsyncCluster, Cluster, UsageError
from pycluster.client.patterns import AsyncCache, Cache, NearCache
from pycluster.client.patterns.cache.functions import result_deletion
from pycluster.client.patterns.django import ClusterCache
from pycluster.client.patterns.steps.scripts import Script
from pycluster.client.patterns.values.envelope import FLAG_UNWRITTEN, pack_envelope
from pycluster.runtime import clock

DATABASE = {"version": 0}


def version(_number: int) -> int:
    return DATABASE["version"]


def version_of(_number: int) -> int:
    return DATABASE["version"]


async def async_version(_number: int) -> int:
    return DATABASE["version"]


@pytest.fixture(autouse=True)
def reset_database() -> None:
    DATABASE["version"] = 0


@pytest.fixture
def cache(address: tuple[str, int], request: pytest.FixtureRequest) -> Iterator[Cache]:
    with Cluster(*address) as cluster:
        yield Cache(cluster, prefix=f"{request.node.name}:")  # the brackets in the name are glob characters


@pytest.fixture(params=["script", "no script"])
def with_and_without_scripts(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> None:
    if request.param == "no script":
        refused = Script("return redis.error_reply('ERR unknown command')")
        monkeypatch.setattr(result_deletion, "_DELETE_SCRIPT", refused)


def test_clear_deletes_only_the_results_of_its_function(cache: Cache) -> None:
    keys = [None, "user:{_number}", "user:{_number}:cart"]
    functions = [*(cache.cached(60, key=key)(version) for key in keys), cache.cached(60)(version_of)]
    for cleared in functions:
        before = [[function(number) for number in range(20)] for function in functions]
        DATABASE["version"] += 1
        assert cleared.clear() == 20
        before[functions.index(cleared)] = [DATABASE["version"]] * 20
        assert [[function(number) for number in range(20)] for function in functions] == before


@pytest.mark.usefixtures("with_and_without_scripts")
def test_clear_keeps_values_that_no_loader_has_stored(cache: Cache) -> None:
    function, cluster = cache.cached(60, key="row:{_number}")(version), cache._driver.client
    function(1)
    cache.set("row:2", 2, 60)
    function(3)
    cluster.setrange(function.key(3), 2, bytes([FLAG_UNWRITTEN]))
    cluster.set(function.key(4), "a string of another program")
    cluster.rpush(function.key(5), "item")
    assert function.clear() == 1
    assert [cluster.exists(function.key(number)) for number in range(1, 6)] == [0, 1, 1, 1, 1]


@pytest.mark.usefixtures("with_and_without_scripts")
def test_result_that_is_loading_during_a_clear_is_not_stored(cache: Cache) -> None:
    @cache.cached(60, key="loading")
    def function() -> int:
        return function.clear()

    assert (function(), cache.get("loading")) == (0, None)


@pytest.mark.usefixtures("with_and_without_scripts")
@pytest.mark.parametrize("entry_id", [None, (1, 2)], ids=["set", "settled write-behind"])
def test_refresh_during_a_clear_is_not_stored(cache: Cache, entry_id: tuple[int, int] | None) -> None:
    @cache.cached(600, key="refreshing", refresh_ahead=599)
    def function() -> int:
        return function.clear()

    raw = pack_envelope(b"7", code=ord("j"), fresh_until_ms=clock.unix_ms() + 60_000, entry_id=entry_id)
    cache._driver.client.set(function.key(), raw, px=60_000)
    assert (function(), cache.get("refreshing")) == (0, 7)


@pytest.mark.parametrize("with_and_without_scripts", ["no script"], indirect=True)
@pytest.mark.usefixtures("with_and_without_scripts")
def test_clear_without_scripts_keeps_a_concurrent_set(cache: Cache, monkeypatch: pytest.MonkeyPatch) -> None:
    function, swap_for = cache.cached(60, key="row:{_number}")(version), result_deletion._swap_for

    def set_after_read(key: str, raw: bytes) -> Any:
        cache.set("row:1", 7, 60)
        return swap_for(key, raw)

    function(1)
    monkeypatch.setattr(result_deletion, "_swap_for", set_after_read)
    assert (function.clear(), cache.get("row:1")) == (0, 7)


def test_clear_needs_keys_with_a_fixed_prefix(cache: Cache) -> None:
    with pytest.raises(UsageError, match="no fixed prefix"):
        cache.cached(60, key="{_number}:row")(version).clear()


def test_clear_evicts_the_local_copies(address: tuple[str, int]) -> None:
    with Cluster(*address) as cluster, NearCache(cluster, hot_reads=0) as near:
        function = Cache(cluster, prefix="cleared near:", near=near).cached(60)(version)
        wait_until(lambda: function(1) == 0 and len(near) > 0, "a local copy")
        hits = function.counts.hits
        assert (function(1), function.counts.hits) == (0, hits + 1)
        DATABASE["version"] = 1
        function.clear()
        assert function(1) == 1


@pytest.mark.parametrize("backend", ["trio", "asyncio"])
def test_async_function_can_be_cleared(address: tuple[str, int], backend: str) -> None:
    async def main() -> None:
        async with AsyncCluster(*address) as cluster:
            function = AsyncCache(cluster, prefix=f"cleared {backend}:").cached(60)(async_version)
            await function(1)
            DATABASE["version"] = 1
            assert [await function(1), await function.clear(), await function(1)] == [0, 1, 1]

    anyio.run(main, backend=backend)


@pytest.mark.parametrize("is_async", [False, True])
def test_django_function_can_be_cleared(django_cache: ClusterCache, is_async: bool) -> None:  # noqa: F811
    function = django_cache.cached(60, key="row:{_number}")(version)
    clear: Any = (lambda: asyncio.run(function.aclear())) if is_async else function.clear
    function(1)
    django_cache.set_many({"row:2": 2, "row:3": "a text that is longer than a header"})
    DATABASE["version"] = 1
    assert [function(1), clear(), function(1)] == [0, 1, 1]
    assert len(django_cache.get_many(["row:2", "row:3"])) == 2
    assert (function.counts.hits, function.counts.misses) == (1, 2)
    hashing = mock.patch.object(django_cache, "key_func", lambda key, *_: str(hash(key)))
    with hashing, pytest.raises(UsageError, match="KEY_FUNCTION hashes"):
        clear()
