"""Pickling and introspection of cached functions. These tests need no server."""

import asyncio
import copy
import pickle
from collections.abc import AsyncIterator, Iterator
from typing import Any

import pytest
from starlette._utils import is_async_callable

from pycluster.client import AsyncCluster, Cluster
from pycluster.client.errors import UsageError
from pycluster.client.patterns import AsyncCache, Cache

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
    for is_async in (asyncio.iscoroutinefunction, is_async_callable):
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
