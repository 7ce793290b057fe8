"""Pickling and introspection of cached functions. These tests need no server."""

import copy
import functools
import inspect
import pickle
from collections.abc import AsyncIterator, Iterator
from typing import Any

import pytest
from starlette._utils import is_async_callable

from pycluster.client import AsyncCluster, Cluster
from pycluster.client.errors import UsageError
from pycluster.client.patterns import AsyncCache, Cache
from pycluster.client.patterns.cache.functions.cached_function import MEMOIZED_REQUESTS_MAX

cache, async_cache = Cache(Cluster()), AsyncCache(AsyncCluster())


@cache.cached(ttl=1)
def price(product: int) -> int:
    return product


@async_cache.cached(ttl=1)
async def stock(product: int) -> int:
    return product


class Shop:
    def __init__(self, name: str) -> None:
        self.name = name

    @cache.cached(ttl=1, key="address:{self.name}")
    def address(self) -> str:
        return self.name


@pytest.mark.parametrize("function", [price, stock, Shop.address], ids=repr)
def test_cached_function_is_pickled_by_reference(function: Any) -> None:
    assert pickle.loads(pickle.dumps(function)) is function
    assert copy.deepcopy(function) is function


def test_bound_cached_method_is_pickled_with_its_instance() -> None:
    restored = pickle.loads(pickle.dumps(Shop("north").address))
    assert restored.key() == "address:north"


def test_frameworks_detect_async_cached_functions() -> None:
    for is_async in (inspect.iscoroutinefunction, is_async_callable):
        assert (is_async(price), is_async(stock)) == (False, True)


def test_cached_function_repr_contains_its_name() -> None:
    assert repr(Shop.address) == "<cached function Shop.address>"


def test_generator_functions_cannot_be_cached() -> None:
    def numbers() -> Iterator[int]:
        yield 1

    async def awaited() -> AsyncIterator[int]:
        yield 1

    cached: Any = async_cache.cached(ttl=1)
    for decorate, function in ((cache.cached(ttl=1), numbers), (cached, awaited)):
        with pytest.raises(UsageError, match=r"is a generator.*return a list"):
            decorate(function)


def test_memoized_requests_do_not_confuse_equal_or_mutated_arguments() -> None:
    @cache.cached(ttl=1, key="find:{value}", tags=["group:{group}"])
    def find(connection: object, value: Any, group: Any = "a") -> None: ...

    def names(*args: Any, **kwargs: Any) -> tuple[str, ...]:
        request = find._site.request_for((object(), *args), kwargs)
        return request.key, *request.tags.names

    for _ in range(2):
        assert [names(one)[0] for one in (1, True, 1.0)] == ["find:1", "find:True", "find:1.0"]
        assert names(1, "b") == names(group="b", value=1) == ("find:1", "group:b")
        assert names("b", 1) == names(group=1, value="b") == ("find:b", "group:1")
    values = [1]
    assert names(values)[0] == "find:[1]"
    values.append(2)
    assert names(values)[0] == "find:[1, 2]"
    for args, kwargs in [((), {}), ((1,), {"value": 1}), ((1,), {"other": 1}), ((1, 2, 3), {})]:
        with pytest.raises(TypeError):
            names(*args, **kwargs)


def test_memoized_requests_are_bounded() -> None:
    site = price._site
    assert site.request_for((1,), {}) is site.request_for((), {"product": 1})
    assert site.request_for(("x" * 1_000,), {}) is not site.request_for(("x" * 1_000,), {})
    for product in range(2 * MEMOIZED_REQUESTS_MAX):
        site.request_for((product,), {})
    assert len(site._requests) <= MEMOIZED_REQUESTS_MAX


def test_invalidation_of_an_unbound_method_finds_its_key_or_raises() -> None:
    class Table:
        @classmethod
        @cache.cached(ttl=1, key="rows:{page}")
        def rows(cls, page: int = 1) -> None: ...

        @cache.cached(ttl=1, key="cells:{page}")
        def cells(self, page: int = 1) -> None: ...

    table: Any = Table
    assert table.rows.key(Table, 2) == table.rows.key(page=2) == "rows:2"
    assert table().cells.key(2) == table.cells.key(Table(), 2) == "cells:2"
    assert (table.rows.key(Table), table().cells.key()) == ("rows:1", "cells:1")
    for method in (table.rows.invalidate, table.rows.refresh, table().rows.key, table.cells.invalidate):
        with pytest.raises(UsageError, match=r"pass the (class|instance) first"):
            method(2)


@pytest.mark.parametrize("kind", [classmethod, staticmethod])
def test_cached_must_be_below_a_method_decorator(kind: Any) -> None:
    for one in (cache, async_cache):
        with pytest.raises(UsageError, match=f"put `cached` below `@{kind.__name__}`"):
            one.cached(ttl=1)(kind(lambda page: page))


def test_blocking_wrapper_around_an_async_function_is_reported() -> None:
    async def load() -> None: ...

    with pytest.raises(UsageError, match="has a decorator that is not async"):
        async_cache.cached(ttl=1)(functools.wraps(load)(lambda: load()))


def test_loader_must_be_callable() -> None:
    result: Any = 7
    with pytest.raises(UsageError, match="loader must be a function"):
        cache.get_or_load("key", result, ttl=1)
