"""`depends=db` with loaders that make cached calls, are async, or pass their work on."""

import asyncio
import contextvars
import multiprocessing.pool
import threading
from concurrent.futures import ProcessPoolExecutor, ThreadPoolExecutor
from unittest import mock

import anyio
import billiard
import gevent.threadpool
import psycopg
import pytest
import sqlalchemy as sa
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine
from support.cached_reads import MAX_LAG_S, CountedReads, suspended
from support.followed_shop import COUNTER, INCREMENT, assert_not_cached

from pycluster.client import AsyncCluster
from pycluster.client.patterns import AsyncCache, Database

pytestmark = pytest.mark.extended


@pytest.mark.parametrize("is_inner_cached", [False, True])
@pytest.mark.parametrize("is_inner_declared", [False, True])
def test_inner_call_passes_its_dependencies_outwards(shop, is_inner_cached, is_inner_declared):
    inner = shop.cached(COUNTER, depends=[shop.db.rows("counters")] if is_inner_declared else shop.db)
    if is_inner_cached:
        inner.warm()
    shop.assert_tracks(
        shop.cached(shop.cached(inner.function).function), INCREMENT, lambda: shop.rows(COUNTER)
    )


@pytest.mark.parametrize("is_inner_declared", [False, True])
def test_own_commit_is_reflected_while_the_follower_lags(shop, is_inner_declared):
    (
        inner := shop.cached(COUNTER, depends=[shop.db.rows("counters")] if is_inner_declared else shop.db)
    ).warm()
    (outer := shop.cached(inner.function)).warm()
    with suspended(shop.follower):
        shop.connection.execute(INCREMENT)
        assert outer.function() == shop.rows(COUNTER)


def test_inner_hit_that_is_invalidated_during_the_outer_load_is_not_kept(shop):
    (inner := shop.cached(COUNTER)).warm()
    outer: CountedReads = shop.cached(lambda: [inner.function(), outer.loads or shop.write(INCREMENT)])
    assert outer.function()[0] != shop.rows(COUNTER)
    assert outer.function()[0] == shop.rows(COUNTER)


def test_cached_inputs_without_dependencies_are_in_doubt(shop, caplog):
    plain = shop.cached(lambda: 1, depends=())
    for read in (
        plain.function,
        lambda: shop.cache.get("any"),
        lambda: len(shop.cache.get_or_load_many([1], dict.fromkeys, 600)),
    ):
        reads = shop.cached(lambda read=read: [read(), shop.rows(COUNTER)])
        assert_not_cached(reads, caplog, "a cached value without `depends`")


def test_unwatched_connection_is_in_doubt(shop, caplog):
    reads = shop.cached(
        lambda: [shop.rows(COUNTER), shop.database.execute("SELECT count(*) FROM cats")[0][0]]
    )
    assert_not_cached(reads, caplog, "db.watch")


def test_threads_need_the_context_of_the_loader(shop, caplog):
    def in_new_thread():
        (thread := threading.Thread(target=shop.rows, args=["TABLE cats"])).start()
        thread.join()

    with ThreadPoolExecutor(1) as pool:
        for read in (in_new_thread, lambda: pool.submit(shop.rows, "TABLE cats").result()):
            reads = shop.cached(lambda read=read: [shop.rows(COUNTER), read()])
            assert_not_cached(reads, caplog, "in another thread")
        reads = shop.cached(lambda: pool.submit(contextvars.copy_context().run, shop.rows, COUNTER).result())
        shop.assert_tracks(reads, INCREMENT, lambda: shop.rows(COUNTER))


def in_pool(function):
    with ThreadPoolExecutor(1) as pool:
        return pool.submit(function).result()


@pytest.mark.parametrize("inner", ["hit", "miss", "declared", "plain", "get", "nested", "executor"])
def test_cached_call_in_a_thread_without_the_context_is_in_doubt(shop, caplog, inner):
    depends = {"declared": [shop.db.rows("counters")], "plain": ()}.get(inner, shop.db)
    (counter := shop.cached(COUNTER, depends=depends)).warm()

    async def in_executor():
        return await asyncio.get_running_loop().run_in_executor(None, counter.function)

    read = {
        "miss": lambda: in_pool(shop.cached(COUNTER).function),
        "get": lambda: in_pool(lambda: shop.cache.get("any")),
        "nested": lambda: in_pool(lambda: in_pool(counter.function)),
        "executor": lambda: asyncio.run(in_executor()),
    }.get(inner, lambda: in_pool(counter.function))
    assert_not_cached(shop.cached(lambda: [shop.rows("TABLE cats"), read()]), caplog, "in another thread")


def test_cached_call_in_a_thread_with_the_context_passes_its_dependencies_outwards(shop):
    (inner := shop.cached(COUNTER)).warm()
    outer = shop.cached(lambda: asyncio.run(asyncio.to_thread(inner.function)))
    shop.assert_tracks(outer, INCREMENT, lambda: shop.rows(COUNTER))


def test_declared_list_is_checked_in_a_thread_without_the_context(shop, caplog):
    def outer(read):
        return shop.cached(lambda: [shop.rows(COUNTER), in_pool(read)], depends=[shop.db.rows("counters")])

    plain, inner = shop.cached(lambda: 1, depends=()), shop.cached(COUNTER)
    plain.warm()
    outer(plain.function).warm()
    assert "give it `depends` too" in caplog.text
    omitting = outer(lambda: shop.rows("TABLE notes"))
    assert_not_cached(omitting, caplog, "reads public.notes, which its `depends` omits")
    assert_not_cached(outer(inner.function), caplog, "in another thread")


@pytest.mark.parametrize("source", ["psycopg", "sqlalchemy", "asyncpg", "asyncio thread", "trio thread"])
def test_async_loader_is_tracked(shop, cache_cluster, source):
    async def main():
        engine = create_async_engine(shop.url("asyncpg" if source == "asyncpg" else "psycopg"))

        async def read():
            if source == "psycopg":
                async with await psycopg.AsyncConnection.connect(shop.database.dsn) as connection:
                    return [list(row) async for row in await db.watch(connection).execute(COUNTER)]
            if source in ("sqlalchemy", "asyncpg"):
                async with AsyncSession(engine) as session:
                    return [[await session.scalar(sa.text(COUNTER))]]
            return await anyio.to_thread.run_sync(shop.rows, COUNTER)

        async with AsyncCluster(*cache_cluster.address) as client:
            cache, reads = AsyncCache(client, prefix=shop.cache.prefix), CountedReads()
            db = Database(cache, shop.database.name, max_lag=MAX_LAG_S, keys_identify_tenant=True)

            @cache.cached(600, key=f"value:{next(shop.numbers)}", depends=db)
            async def value():
                return reads.loaded(await read())

            reads.function = value
            await value()  # see `Shop`
            for _ in range(2):
                shop.write(INCREMENT)
                assert await value() == shop.rows(COUNTER)
                assert await reads.is_hit_async()
        if source in ("sqlalchemy", "asyncpg"):
            await engine.dispose()

    with mock.patch("pycluster.client.patterns.drivers.runners.LOOP_TIMEOUT_S", 60):
        anyio.run(main, backend="trio" if source == "trio thread" else "asyncio")


def test_blocking_query_in_the_event_loop_is_in_doubt(shop, cache_cluster, caplog):
    async def load():
        return shop.rows(COUNTER)

    async def main():
        async with AsyncCluster(*cache_cluster.address) as client:
            cache = AsyncCache(client, prefix=shop.cache.prefix)
            db = Database(cache, shop.database.name, keys_identify_tenant=True)
            await cache.get_or_load("blocking", load, 600, depends=db)  # see `Shop`
            return await cache.get_or_load("blocking", load, 600, depends=db)

    assert asyncio.run(main()) == shop.rows(COUNTER)
    assert "a blocking query in the event loop" in caplog.text


@pytest.mark.parametrize("inner", ["query", "cached call", "nested", "native thread"])
def test_greenlet_without_the_context_is_in_doubt(shop, caplog, inner):
    (counter := shop.cached(COUNTER)).warm()
    read = {
        "query": lambda: shop.rows(COUNTER),
        "cached call": counter.function,
        "native thread": lambda: gevent.get_hub().threadpool.apply(shop.rows, [COUNTER]),
        "nested": lambda: gevent.spawn(shop.rows, COUNTER).get(),
    }[inner]
    reads = shop.cached(lambda: [shop.rows("TABLE cats"), gevent.spawn(read).get()])
    assert_not_cached(reads, caplog, "in another thread")
    reads = shop.cached(lambda: gevent.spawn(contextvars.copy_context().run, shop.rows, COUNTER).get())
    shop.assert_tracks(reads, INCREMENT, lambda: shop.rows(COUNTER))


def test_work_in_another_process_or_a_multiprocessing_pool_is_in_doubt(shop, caplog):
    context = multiprocessing.get_context("spawn")

    def in_process():
        (process := context.Process(target=int)).start()
        process.join()

    with ProcessPoolExecutor(1, context) as processes, multiprocessing.pool.ThreadPool(1) as threads:
        for read in (lambda: processes.submit(int).result(), lambda: threads.map(int, "1"), in_process):
            reads = shop.cached(lambda read=read: [shop.rows(COUNTER), read()])
            assert_not_cached(reads, caplog, "another process")


def test_work_in_a_pool_of_celerys_multiprocessing_is_in_doubt(shop, caplog):
    pool = billiard.get_context("spawn").Pool(1)
    try:
        assert_not_cached(
            shop.cached(lambda: [shop.rows(COUNTER), pool.apply(int)]), caplog, "another process"
        )
    finally:
        pool.terminate()
