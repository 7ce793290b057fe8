"""Calls whose different arguments produce the same key, against real clusters."""

import functools
from collections.abc import Sequence
from typing import Any

import pytest
from client_servers.django_backend import cache as cache

from pycluster.client import AsyncCluster, Cluster
from pycluster.client.errors import UsageError
from pycluster.client.patterns import AsyncCache, Cache
from pycluster.client.patterns.django import ClusterCache


def test_same_key_does_not_share_results_but_shares_invalidations(address: tuple[str, int]) -> None:
    with Cluster(*address) as cluster:
        loads: list[Any] = []

        @Cache(cluster, prefix="variants:").cached(60, key="kind:{value}")
        def kind(value: Any) -> str:
            loads.append(value)
            return type(value).__name__

        values = (None, None, "None", 7, "7", "7")
        assert list(map(kind, values)) == [type(one).__name__ for one in values]
        kind.invalidate(7)
        assert (kind("7"), loads) == ("str", [None, "None", 7, "7", "7"])


def test_value_from_set_is_served_to_every_type_of_argument(address: tuple[str, int]) -> None:
    with Cluster(*address) as cluster:
        cache = Cache(cluster, prefix="set-variants:")
        user = cache.cached(60, key="user:{number}", tags=["users"])(lambda number: "loaded")
        cache.set("user:7", "set", 60, tags=["users"])
        assert (user(7), user("7")) == ("set", "set")
        assert cache.get_or_load_many(["7"], lambda _: {}, 60, key="user:{}", tags=["users"]) == {"7": "set"}
        cache.invalidate("users")
        assert user("7") == "loaded"


async def test_batch_has_a_variant_for_each_identifier(address: tuple[str, int]) -> None:
    batches = []

    async def load(identifiers: Sequence[Any]) -> dict[Any, str]:
        batches.append(list(identifiers))
        return {one: repr(one) for one in identifiers}

    async with AsyncCluster(*address) as cluster:
        cache = AsyncCache(cluster, prefix="batch-variants:")
        calls: list[list[Any]] = [["7", 8, None], [8, None, "7"], [7, 8, "None"], [9, "9"]]
        for identifiers in calls:
            found = await cache.get_or_load_many(identifiers, load, 60, key="id:{}", tags=["ids"])
            assert found == {one: repr(one) for one in identifiers}
    assert batches == [["7", 8, None], [7, "None"], [9, "9"]]


def test_django_function_ignores_an_argument_and_observes_dict_order(cache: ClusterCache) -> None:
    loads: list[object] = []

    @cache.cached(60, ignore=["loads", "session"])
    def columns(session: object, row: dict[str, int]) -> list[str]:
        loads.append(session)
        return list(row)

    results = [columns(object(), dict.fromkeys(order, 1)) for order in ("ab", "ba", "ba")]
    assert (results, len(loads)) == ([["a", "b"], ["b", "a"], ["b", "a"]], 2)


def test_invalidate_does_not_need_an_ignored_argument(address: tuple[str, int], cache: ClusterCache) -> None:
    def echo(session: object, tenant: int, page: int = 1) -> object:
        return session

    with Cluster(*address) as cluster:
        for one in (cache, Cache(cluster, prefix="ignored:")):
            cached: Any = one.cached(60, ignore=["session"])(echo)
            assert [cached("old", 7), cached("new", 7)] == ["old", "old"]
            cached.invalidate(tenant=7)
            assert cached("new", 7) == "new"


@pytest.mark.parametrize("enabled", [True, False])
def test_batch_loader_must_return_a_mapping(address: tuple[str, int], enabled: bool) -> None:
    with Cluster(*address) as cluster:
        cache = Cache(cluster, prefix="not-a-mapping:", enabled=enabled)
        returns_list: Any = list
        with pytest.raises(UsageError, match=r"must return a mapping.*not list"):
            cache.get_or_load_many([1, 0], returns_list, 60)
        assert cache.get_or_load_many([1, 0], lambda ids: dict.fromkeys(ids, "a"), 60) == {1: "a", 0: "a"}


def test_decorator_may_supply_a_declared_argument(address: tuple[str, int], cache: ClusterCache) -> None:
    sessions = iter(range(10))

    def load(tenant: int, session: int) -> list[int]:
        return [tenant, session]

    wrapper = functools.wraps(load)(lambda *args: load(*args, session=next(sessions)))  # type: ignore[misc]
    with Cluster(*address) as cluster:
        for one in (cache, Cache(cluster, prefix="supplied:")):
            with pytest.raises(UsageError, match="may supply an argument"):
                one.cached(60, ignore=["session"])(wrapper)
            cached: Any = one.cached(60, key="supplied:{tenant}", supplied=["session"])(wrapper)
            first = cached(7)
            assert (cached(7), cached(8)[0]) == (first, 8)
            cached.invalidate(7)
            assert cached(7) != first
