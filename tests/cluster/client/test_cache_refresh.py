"""Where the refresh of a cached value runs: in its caller, or with `background=True` in the background."""

import contextvars
import dataclasses
import datetime
import functools
import threading
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import anyio
import attrs
import pydantic
import pytest
from support.waiting import wait_until

from pycluster.client import AsyncCluster, Cluster, UsageError
from pycluster.client.patterns import AsyncCache, Cache, Database
from pycluster.client.patterns.cache.loading import holders
from pycluster.supervisor.testing.local_cluster import LocalCluster

DUE: dict[str, Any] = {"ttl": 600, "refresh_ahead": 599.999}
"""A policy under which a value is due for a refresh after a millisecond."""
TENANT = contextvars.ContextVar("TENANT", default="none")


@pytest.fixture
def cache(pycluster_cluster: LocalCluster, request: pytest.FixtureRequest) -> Iterator[Cache]:
    with (
        Cluster(*pycluster_cluster.address) as cluster,
        Cache(cluster, prefix=f"{request.node.name}:") as entered,
    ):
        yield entered


def origin() -> list[str]:
    return [threading.current_thread().name.partition("-")[0], TENANT.get()]


def origins(numbers: Sequence[int]) -> dict[int, list[str]]:
    return {number: origin() for number in numbers}


def reader(cache: Cache, kind: str, **policy: Any) -> Callable[[], object]:
    readers: dict[str, Callable[[], object]] = {
        "cached": cache.cached(**DUE, **policy)(origin),
        "one": lambda: cache.get_or_load("origin", origin, **DUE, **policy),
        "many": lambda: cache.get_or_load_many([1], origins, **DUE, **policy)[1],
    }
    return readers[kind]


@pytest.mark.parametrize("kind", ["cached", "one", "many"])
@pytest.mark.parametrize(("background", "thread"), [(False, "MainThread"), (True, "pycluster")])
def test_refresh_sees_the_callers_context_and_leaves_its_thread_only_on_request(
    cache: Cache, kind: str, background: bool, thread: str
) -> None:
    read = reader(cache, kind, background=background)
    assert read() == ["MainThread", "none"]
    with TENANT.set("acme"):
        wait_until(lambda: read() != ["MainThread", "none"], "a refresh")
        assert read() == [thread, "acme"]
    assert (cache.counts.misses == 1) == background


def test_other_callers_get_the_cached_value_during_a_refresh(cache: Cache) -> None:
    started, finish = threading.Event(), threading.Event()

    def slow() -> str:
        started.set()
        finish.wait()
        return "new"

    cache.set("value", "old", 60)
    with ThreadPoolExecutor(1) as pool:
        refreshing = pool.submit(lambda: cache.get_or_load("value", slow, **DUE))
        started.wait()
        during = cache.get_or_load("value", slow, **DUE)
        finish.set()
    assert (during, refreshing.result()) == ("old", "new")


@pytest.mark.parametrize("is_batch", [False, True], ids=["one", "many"])
def test_slow_refresh_keeps_other_processes_from_refreshing(cache: Cache, is_batch: bool) -> None:
    cluster, key = cache._driver.client, f"{cache.prefix}value"
    other = Cache(cluster, prefix=cache.prefix)

    def slow(*_: object) -> Any:
        marked = cluster.get(key)
        assert other.get_or_load("value", lambda: "other", **DUE) == "old"
        wait_until(lambda: cluster.get(key) != marked, "the renewal of the refresh's claim")
        return {"value": "new"} if is_batch else "new"

    cache.set("value", "old", 60)
    if is_batch:
        assert cache.get_or_load_many(["value"], slow, **DUE, load_timeout=1) == {"value": "new"}
    else:
        assert cache.get_or_load("value", slow, **DUE, load_timeout=1) == "new"
    assert other.counts.misses == 0


async def tenant() -> str:
    return TENANT.get()


@pytest.mark.parametrize("backend", ["trio", "asyncio"])
def test_async_refresh_runs_in_its_caller_unless_it_is_in_the_background(
    pycluster_cluster: LocalCluster, backend: str
) -> None:
    async def main() -> None:
        async with AsyncCluster(*pycluster_cluster.address) as cluster, AsyncCache(cluster) as cache:
            for key in ("caller", "cancelled", "background"):
                await cache.set(backend + key, "old", 60)
            with TENANT.set("acme"):
                assert await cache.get_or_load(backend + "caller", tenant, **DUE) == "acme"
                assert (
                    await cache.get_or_load(backend + "background", tenant, **DUE, background=True) == "old"
                )
            with anyio.fail_after(30):
                while (refreshed := await cache.get(backend + "background")) == "old":
                    await anyio.lowlevel.checkpoint()
            assert refreshed == "acme"

            async def cancel() -> None:
                scope.cancel()
                await anyio.sleep_forever()

            with anyio.CancelScope() as scope:
                await cache.get_or_load(backend + "cancelled", cancel, **DUE)
            assert scope.cancelled_caught
            assert await cache.get_or_load(backend + "cancelled", tenant, **DUE) == "old"

    anyio.run(main, backend=backend)


@pytest.mark.parametrize("is_batch", [False, True], ids=["one", "many"])
@pytest.mark.parametrize(
    ("error", "in_transaction", "is_raised"),
    [(TimeoutError, True, True), (TimeoutError, False, False), (ValueError, True, False)],
)
def test_failed_refresh_raises_only_if_it_may_have_aborted_the_callers_transaction(
    cache: Cache,
    monkeypatch: pytest.MonkeyPatch,
    is_batch: bool,
    error: type[Exception],
    in_transaction: bool,
    is_raised: bool,
) -> None:
    def fail(*_: object) -> Any:
        raise error

    def read() -> object:
        if is_batch:
            return cache.get_or_load_many(["value"], fail, **DUE)["value"]
        return cache.get_or_load("value", fail, **DUE)

    monkeypatch.setattr(holders, "transaction_checks", {lambda: in_transaction})
    monkeypatch.setattr(holders, "_django_connections", list)
    cache.set("value", "old", 60)
    if is_raised:
        with pytest.raises(error):
            read()
    else:
        assert read() == "old"


@dataclasses.dataclass(frozen=True)
class Frozen:
    content: Any


@attrs.frozen
class FrozenAttrs:
    content: Any


class FrozenModel(pydantic.BaseModel, frozen=True):
    content: Any


class Row:
    id = 1


class Model(pydantic.BaseModel):
    content: int


def constant(_value: object) -> int:
    return 1


def test_background_function_accepts_only_deeply_immutable_arguments(cache: Cache) -> None:
    function = cache.cached(60, key="constant", background=True)(constant)
    containers: list[Callable[[Any], object]] = [
        lambda one: one,
        lambda one: (1, one),
        lambda one: frozendict(a=one),
        Frozen,
        FrozenAttrs,
        lambda one: FrozenModel(content=one),
    ]
    for wrap in containers:
        for immutable in (None, 1.5, "a", datetime.date(2027, 1, 1), frozenset([1]), Model, origin):
            assert function(wrap(immutable)) == 1
        for mutable in ([1], {"a": 1}, {1}, bytearray(), object(), Model(content=1), [1].copy):
            with pytest.raises(UsageError, match="constant with background=True, because its input of type"):
                function(_value=wrap(mutable))


def test_background_loader_must_not_capture_or_bind_mutable_values(cache: Cache) -> None:
    query, count = {"page": 1}, 0

    def counting() -> int:
        nonlocal count
        count += 1
        return count

    loaders: list[Any] = [
        lambda: query["page"],
        lambda bound=query: bound["page"],
        functools.partial(constant, query),
        query.copy,
        counting,
    ]
    for loader in loaders:
        with pytest.raises(UsageError, match="background=True"):
            cache.get_or_load("page", loader, 60, background=True)
        with pytest.raises(UsageError, match="background=True"):
            cache.get_or_load_many([1], loader, 60, background=True)
    with pytest.raises(UsageError, match="type Row can change"):
        cache.get_or_load_many([Row()], lambda _: {}, 60, key="row:{.id}", background=True)


def test_background_refresh_keeps_the_value_of_a_rebound_variable(pycluster_cluster: LocalCluster) -> None:
    async def main() -> None:
        async with AsyncCluster(*pycluster_cluster.address) as cluster, AsyncCache(cluster) as cache:

            async def load() -> int:
                return page

            await cache.set("page:1", 0, 60)
            page = 1
            await cache.get_or_load("page:1", load, **DUE, background=True)
            page = 2
            with anyio.fail_after(30):
                while not (refreshed := await cache.get("page:1")):
                    await anyio.lowlevel.checkpoint()
            assert refreshed == 1

    anyio.run(main)


def test_background_cannot_be_combined_with_depends(cache: Cache) -> None:
    rows = [Database(cache, "shop").rows("orders")]
    with pytest.raises(UsageError, match="cannot be combined with depends"):
        cache.cached(60, depends=rows, background=True)(origin)
    with pytest.raises(UsageError, match="cannot be combined with depends"):
        cache.get_or_load("origin", origin, 60, depends=rows, background=True)
