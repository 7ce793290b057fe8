"""Static typing tests for the patterns. This file is checked by mypy and never run."""

from collections.abc import Sequence
from typing import assert_type

from pycluster.client import AsyncCluster, Cluster
from pycluster.client.patterns import (
    AsyncCache,
    Cache,
    Change,
    Database,
    Permit,
    Ring,
    Rows,
    SlidingWindow,
    WriteBehind,
    WriteThrough,
)

cache = Cache(Cluster())
async_cache = AsyncCache(AsyncCluster())


@cache.cached(ttl=60)
def names(user: int, *, full: bool = False) -> list[str]:
    raise NotImplementedError


@async_cache.cached(ttl=60)
async def ages(user: int) -> dict[str, int]:
    raise NotImplementedError


class Shop:
    number = 7

    @cache.cached(ttl=60, key="shop:{self.number}:{page}")
    def items(self, page: int) -> list[str]:
        raise NotImplementedError

    @async_cache.cached(ttl=60, key="shop:{self.number}")
    async def size(self) -> int:
        raise NotImplementedError


def blocking() -> None:
    assert_type(names(7, full=True), list[str])
    assert_type(names.refresh(7), list[str])
    assert_type(names.key(7), str)
    assert_type(Shop().items(3), list[str])
    assert_type(cache.get_or_load("a", lambda: 1, 60), int)
    assert_type(SlidingWindow(Cluster(), "a", limit=1, period=1).allow(), Permit)
    assert_type(Ring(["a"]).node("key"), str)
    names("7")  # type: ignore[arg-type]
    names(7, long=True)  # type: ignore[call-arg]
    Shop().items("a")  # type: ignore[arg-type]
    names.invalidate()  # type: ignore[call-arg]
    WriteThrough[int](cache, save, 60).set("a", "b")  # type: ignore[arg-type]
    WriteBehind(cache, "a", save_all, ttl=60)


async def awaited() -> None:
    assert_type(await ages(7), dict[str, int])
    assert_type(await Shop().size(), int)
    await ages("7")  # type: ignore[arg-type]


db, async_db = Database(cache, "shop", max_lag=2), Database(async_cache, "shop")


@cache.cached(ttl=60, depends=[db.rows("orders", user_id="{user}"), db.rows(Shop)])
def orders(user: int) -> list[str]:
    raise NotImplementedError


@async_cache.cached(ttl=60, depends=[async_db.rows("orders", user_id__in=[1, 2])])
async def total() -> int:
    raise NotImplementedError


async def dependent() -> None:
    assert_type(db.rows("orders"), Rows)
    assert_type(orders(7), list[str])
    assert_type(cache.get_or_load("a", lambda: 1, 60, depends=[db.rows("orders")]), int)
    assert_type(await async_cache.get_or_load("a", total, 60, depends=[async_db.rows("orders")]), int)
    assert_type(db.watch(Shop()), Shop)
    assert_type(db.sync(), None)
    assert_type(await async_db.sync(), None)
    assert_type(await db.sync_async(), None)
    cache.cached(ttl=60, depends=db.rows("orders"))  # type: ignore[arg-type]
    Database(Cluster(), "shop")  # type: ignore[call-overload]


def save(key: str, value: int) -> None: ...


def save_all(changes: Sequence[Change]) -> None: ...
