"""Programs that `test_hook_safety.py` runs, each in a process without earlier hooks.

Usage: hook_cases.py CACHE_PORT DATABASE DATABASE_PORT FUNCTION [ARG]
"""

import asyncio
import contextlib
import functools
import multiprocessing.process
import sys
import threading
import uuid
from concurrent.futures import ThreadPoolExecutor

import anyio.to_thread
import psycopg2.extras
import pytest
import sqlalchemy as sa
from sqlalchemy.orm import Session

from pycluster.client import AsyncCluster, Cluster
from pycluster.client.errors import UsageError
from pycluster.client.patterns import AsyncCache, Cache, Database

CACHE_PORT, NAME, PORT, FUNCTION, *ARGS = sys.argv[1:]
COUNTER, INCREMENT = "SELECT n FROM counters", "UPDATE counters SET n = n + 1"
URL = f"postgresql+{{}}://postgres@127.0.0.1:{PORT}/{NAME}".format
DSN = URL("").replace("+", "")
cache, loads = Cache(Cluster("127.0.0.1", int(CACHE_PORT), timeout_s=60), prefix=NAME), list[None]()


def database():
    (db := Database(cache, NAME, max_lag=300, keys_identify_tenant=True)).sync()
    return db


def cached(read, depends):
    def load():
        loads.append(None)
        return read()

    return cache.cached(600, key=uuid.uuid4().hex, depends=depends)(load)


def is_hit(function):
    before = len(loads)
    function()
    return len(loads) == before


def is_cached(function):
    return any(is_hit(function) for _ in range(5))


def scalar(engine):
    with Session(engine) as session:
        return session.scalar(sa.text(COUNTER))


def patches_follow_features():
    from django.db.models.sql.compiler import SQLCompiler

    def functions():
        return {
            "thread": threading.Thread.start,
            "pool": ThreadPoolExecutor.submit,
            "process": multiprocessing.process.BaseProcess.start,
            "anyio": anyio.to_thread.run_sync,
            "psycopg2": psycopg2.extensions.cursor.execute,
            "compiler": SQLCompiler.as_sql,
            "engine": vars(sa.Dialect)["engine_created"],
        }

    def patched():
        return {name for name, function in functions().items() if function is not originals[name]}

    originals, db, engine = functions(), database(), sa.create_engine(URL("psycopg2"))
    counter = cached(lambda: scalar(engine), [db.rows("counters")])
    assert patched() == set()
    assert is_cached(counter)
    for create in (psycopg2.extras.RealDictCursor, psycopg2.extensions.cursor, lambda one: one.cursor()):
        with contextlib.closing(engine.raw_connection()) as connection:
            create(connection.driver_connection).execute(INCREMENT)
            assert not is_cached(counter)
    assert patched() == {"psycopg2"}

    def in_thread():
        with ThreadPoolExecutor(1) as pool:
            return pool.submit(counter).result()

    commit = db._tracker.last_commit
    cached(in_thread, [db.rows("counters")])()
    assert db._tracker.last_commit is not commit  # the first inner call has waited for the follower instead
    assert not is_cached(cached(in_thread, [db.rows("counters")]))
    assert patched() == {"thread", "pool", "psycopg2"}
    cached(list, db)
    assert patched() == originals.keys() - {"anyio"}
    sa.create_engine("sqlite://", echo=False, execution_options={}, query_cache_size=1)


def first_worker_thread():
    db, engine = database(), sa.create_engine(URL("psycopg2"))

    def write():
        (session := Session(engine)).execute(sa.text(INCREMENT))
        return session

    async def main():
        for _ in range(2):
            with await anyio.to_thread.run_sync(write):
                assert not await anyio.to_thread.run_sync(is_hit, counter)

    counter = cached(lambda: scalar(engine), [db.rows("counters")])
    assert is_cached(counter)
    assert db._tracker.transaction_state().name == "CURRENT"
    asyncio.run(main())


def old_orm():
    import psycopg

    sa.__version__ = "1.4.54"
    db, engine = database(), sa.create_engine(URL("psycopg2"))
    assert not is_cached(cached(lambda: scalar(engine), db))
    with pytest.raises(UsageError, match="not supported"):
        db.watch(engine)
    with db.watch(psycopg.connect(DSN, autocommit=True)) as connection:
        assert is_cached(cached(lambda: len(connection.execute(COUNTER).fetchall()), db))


def old_driver():
    import pg8000

    pg8000.__version__ = "1.29.0"
    db, old, new = database(), sa.create_engine(URL("pg8000")), sa.create_engine(URL("psycopg2"))
    assert not is_cached(cached(lambda: [scalar(new), scalar(old)], db))
    assert is_cached(cached(lambda: scalar(old), [db.rows("public.counters")]))


def lowest_versions(django_driver):
    import django
    from django.conf import settings
    from django.db import connection, models, transaction
    from sqlalchemy.ext.asyncio import create_async_engine

    from pycluster.client.patterns.database.installation import VERSIONS_MIN

    drivers = ["psycopg2", "pg8000"]
    if django_driver == "psycopg":
        drivers.append("psycopg")
    else:
        sys.modules["psycopg"] = None  # type: ignore[assignment]  # Django would prefer it
    server = {"NAME": NAME, "USER": "postgres", "HOST": "127.0.0.1", "PORT": PORT}
    settings.configure(DATABASES={"default": {"ENGINE": "django.db.backends.postgresql", **server}})
    django.setup()

    class Counter(models.Model):  # type: ignore[misc]
        n = models.IntegerField()

        class Meta:
            app_label, db_table = "shop", "counters"

    class Base(sa.orm.DeclarativeBase):
        pass

    class Row(Base):
        __tablename__ = "counters"
        id = sa.Column(sa.Integer, primary_key=True)
        n = sa.Column(sa.Integer)

    def check(read, model, begin):
        for depends in (db, [db.rows(model, id=1)]):
            assert is_cached(function := cached(read, depends))
            with begin() as execute:
                execute("INSERT INTO counters SELECT max(id) + 1, 0 FROM counters")
                assert not is_hit(function)
            db.sync()
            assert is_hit(function)
            with begin() as execute:
                execute(INCREMENT)
            assert function() == read()
        connection.cursor().execute("DELETE FROM counters WHERE id > 1")

    @contextlib.contextmanager
    def begin_django():
        with transaction.atomic():
            yield connection.cursor().execute

    @contextlib.contextmanager
    def begin_engine(engine):
        with engine.begin() as one:
            yield one.exec_driver_sql

    def select(engine):
        with Session(engine) as session:
            return session.scalars(sa.select(Row).filter_by(id=1)).one().n

    db = database()
    check(lambda: Counter.objects.get(id=1).n, Counter, begin_django)
    for engine in map(sa.create_engine, map(URL, drivers)):
        check(functools.partial(select, engine), Row, functools.partial(begin_engine, engine))

    async def check_asyncpg():
        engine = create_async_engine(URL("asyncpg"))
        async with AsyncCluster("127.0.0.1", int(CACHE_PORT), timeout_s=60) as client:
            cache = AsyncCache(client, prefix=NAME)

            @cache.cached(
                600,
                key=uuid.uuid4().hex,
                depends=Database(cache, NAME, max_lag=300, keys_identify_tenant=True),
            )
            async def counter():
                async with engine.connect() as one:
                    return [uuid.uuid4().hex, await one.scalar(sa.text(COUNTER))]

            db.sync()
            *_, before, last = [await counter() for _ in range(4)]
            async with engine.begin() as one:
                await one.exec_driver_sql(INCREMENT)
            assert (last, (await counter())[1]) == (before, before[1] + 1)
        await engine.dispose()

    asyncio.run(check_asyncpg())
    for name in ("django", "sqlalchemy", "pg8000"):
        assert sys.modules[name].__version__ == VERSIONS_MIN[name]


if __name__ == "__main__":
    globals()[FUNCTION](*ARGS)
