"""The hooks patch only what the application's features need, and their failures never reach it."""

import asyncio
import contextlib
import contextvars
import datetime
import enum
import os
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any
from unittest import mock

import psycopg
import pytest
import sqlalchemy as sa
from psycopg.types.enum import EnumInfo, register_enum
from sqlalchemy.ext.asyncio import create_async_engine
from sqlalchemy.orm import Session
from support.cached_reads import suspended
from support.extra_packages import install_packages
from support.followed_shop import COUNTER, INCREMENT, assert_not_cached

from pycluster.client.key_names import describe_key
from pycluster.client.patterns.database import (
    sqlalchemy_hooks,
    statement_hooks,
    statement_tracking,
    transactions,
    watched_connection,
    written_tables,
)

pytestmark = pytest.mark.extended

LOWEST_VERSIONS = (
    *("django==6.1.3", "sqlalchemy==2.0.52", "pg8000==1.30.1"),
    # The hooks accept older versions of these drivers, which have no wheels for this Python.
    *("psycopg[binary]==3.3.6", "psycopg2-binary==2.9.13", "asyncpg==0.32.0"),
)


def run_case(shop, cache_cluster, *case, **environment):
    args = cache_cluster.address[1], shop.database.name, shop.database.server.port, *case
    done = subprocess.run(
        [sys.executable, Path(__file__).with_name("hook_cases.py"), *map(str, args)],
        env=os.environ | environment,
        capture_output=True,
        text=True,
        check=False,
    )
    assert done.returncode == 0, done.stderr
    return done.stderr


@pytest.mark.parametrize(
    "case",
    [
        "patches_follow_features",
        "first_worker_thread",
        pytest.param("old_driver", marks=pytest.mark.extended("test_old_orm_is_unwatched_with_one_warning")),
    ],
)
def test_new_process(shop, cache_cluster, case):
    run_case(shop, cache_cluster, case)


def test_old_orm_is_unwatched_with_one_warning(shop, cache_cluster):
    log = run_case(shop, cache_cluster, "old_orm")
    assert log.count("sqlalchemy 1.4.54 is not supported, upgrade it to 2.0.52 or later") == 1


@pytest.mark.parametrize("django_driver", ["psycopg", "psycopg2"])
def test_lowest_supported_versions_are_watched(shop, cache_cluster, django_driver):
    path = str(install_packages(*LOWEST_VERSIONS))
    assert run_case(shop, cache_cluster, "lowest_versions", django_driver, PYTHONPATH=path) == ""


@pytest.fixture(params=["psycopg", "psycopg2", "pg8000"])
def engine(shop, request):
    yield (engine := sa.create_engine(shop.url(request.param)))
    engine.dispose()


def test_failing_hook_neither_reaches_the_application_nor_leaves_a_stale_value(shop, engine):
    def read():
        with Session(engine) as session:
            return [[session.scalar(sa.text(COUNTER))]]

    for owner, name in (
        (watched_connection, "classify"),
        (transactions, "join"),
        (watched_connection, "join"),
        (statement_hooks, "classify"),
        (statement_tracking, "find_reads"),
        (sqlalchemy_hooks, "_watch"),
        (watched_connection.WatchedConnection, "start"),
        (watched_connection.WatchedConnection, "checks"),
        (watched_connection.WatchedConnection, "uses_snapshot"),
    ):
        (reads := shop.cached(read)).warm()
        with (
            suspended(shop.follower),
            mock.patch.object(owner, name, side_effect=TypeError),
            mock.patch.object(statement_tracking, "_shapes", {}),
        ):
            with Session(engine) as session, session.begin():
                session.execute(sa.text(INCREMENT))
            assert reads.function() == read() == [list(*shop.database.execute(COUNTER))], name
        shop.db.sync()
        if owner not in (transactions, watched_connection):  # a loader's statements do not need these
            with (
                mock.patch.object(owner, name, side_effect=TypeError),
                mock.patch.object(statement_tracking, "_shapes", {}),
            ):
                reads = shop.cached(read)
                assert [reads.is_hit() for _ in range(2)] == [False, False], name


def test_failing_catalog_query_does_not_abort_a_write(shop, engine):
    (reads := shop.cached(COUNTER)).warm()
    before = shop.rows(COUNTER)
    written_tables.forget()
    with mock.patch.object(written_tables, "_REACH_SQL", "SELECT 1 / 0"), engine.begin() as connection:
        connection.execute(sa.text(INCREMENT))
    assert reads.function() == shop.rows(COUNTER) != before


def test_isolation_level_that_sqlalchemy_sets_later_is_noticed(shop, engine):
    (reads := shop.cached(COUNTER)).warm()
    with engine.connect() as connection:
        connection.scalar(sa.text(COUNTER))
    with engine.connect().execution_options(isolation_level="REPEATABLE READ") as connection:
        connection.scalar(sa.text(COUNTER))
        assert not reads.is_hit()
    with engine.connect() as connection:
        connection.scalar(sa.text(COUNTER))
        assert reads.is_hit()


def test_pool_thread_that_has_inherited_an_ended_load_is_in_doubt(shop, caplog):
    contexts = list[contextvars.Context]()
    shop.cached(lambda: contexts.append(contextvars.copy_context())).function()
    caplog.clear()

    def inherit():  # as free-threaded Python does
        for variable, value in contexts[0].items():
            variable.set(value)

    with ThreadPoolExecutor(1, initializer=inherit) as pool:
        reads = shop.cached(lambda: [shop.rows(COUNTER), pool.submit(shop.rows, "TABLE cats").result()])
        assert_not_cached(reads, caplog, "in another thread")


def test_refusal_names_the_key_and_the_line(shop, caplog):
    def read():
        return shop.cache.get("any")

    (reads := shop.cached(lambda: [shop.rows(COUNTER), read()])).function()
    key = describe_key(reads.function.key())
    assert f"(key {key} at {__file__}:{read.__code__.co_firstlineno + 1})" in caplog.text


@pytest.mark.parametrize("is_literal", [False, True])
@pytest.mark.parametrize(
    "clock",
    [
        lambda: str(datetime.datetime.now()),
        lambda: str(datetime.datetime.now(datetime.timezone(datetime.timedelta(hours=-9.5)))),
        lambda: datetime.datetime.now(datetime.UTC).isoformat(),
        time.time,
        time.time_ns,
    ],
)
def test_current_time_is_detected_as_text_and_as_a_number(shop, caplog, clock, is_literal):
    def count(value):
        query = psycopg.sql.SQL(COUNTER + " WHERE {}::text <> ''")
        arguments = [query.format(value)] if is_literal else [query.format(psycopg.sql.SQL("%s")), [value]]
        return len(shop.connection.execute(*arguments).fetchall())

    earlier = clock()
    shop.cached(lambda: count(earlier)).warm()
    assert_not_cached(shop.cached(lambda: count(clock())), caplog, "passes the current time to a query")


@pytest.mark.parametrize(
    "clock",
    [
        lambda: datetime.datetime.now().isoformat(timespec="seconds"),
        lambda: datetime.datetime.now(datetime.UTC).isoformat(timespec="milliseconds"),
        lambda: time.strftime("%H:%M:%S"),
        lambda: int(time.time()),
        lambda: round(time.time()),
        lambda: int(time.time() * 1_000),
    ],
)
def test_rounded_current_time_is_cached_only_as_an_argument(shop, caplog, clock):
    def count(value):
        return len(shop.connection.execute(f"{COUNTER} WHERE %s::text <> ''", [value]).fetchall())

    shop.cache.cached(600, key=f"at:{next(shop.numbers)}:{{value}}", depends=shop.db)(count)(clock())
    assert "current time" not in caplog.text
    assert_not_cached(shop.cached(lambda: count(clock())), caplog, "passes the current time to a query")


def test_current_time_of_day_is_detected_and_similar_values_are_not(shop, caplog):
    def count(value):
        return len(shop.connection.execute(f"{COUNTER} WHERE %s::text <> ''", [value]).fetchall())

    values = "2020-13-45 99:00:00", "9" * 19, 10**400, float("nan")
    shop.cached(lambda: list(map(count, values))).warm()
    assert_not_cached(shop.cached(lambda: count(str(datetime.datetime.now().time()))), caplog, "current time")


def test_enum_with_a_custom_adapter_depends_on_the_whole_table(shop):
    class Item(enum.Enum):
        TEA = 1

    class Passed(sa.types.UserDefinedType[Item]):
        cache_ok = True

    shop.write("CREATE TYPE drink AS ENUM ('green'); CREATE TABLE drinks (id drink PRIMARY KEY)")
    drinks = sa.Table("drinks", sa.MetaData(), sa.Column("id", Passed))
    with contextlib.closing(shop.engine.connect()) as connection:
        driver = connection.connection.driver_connection
        register_enum(EnumInfo.fetch(driver, "drink"), driver, Item, mapping={Item.TEA: "green"})

        def count():
            return len(connection.execute(sa.select(drinks).where(drinks.c.id == Item.TEA)).all())

        (reads := shop.cached(count)).warm()
        shop.assert_tracks(reads, "INSERT INTO drinks VALUES ('green')", count)


@pytest.mark.parametrize(
    ("day", "stored"), [(datetime.date.max, "infinity"), (datetime.date.min, "-infinity")]
)
def test_date_that_asyncpg_sends_as_infinity_depends_on_the_whole_table(shop, day, stored):
    shop.write("CREATE TABLE IF NOT EXISTS days (id date PRIMARY KEY)")
    (reads := shop.cached("SELECT count(*) FROM days", depends=[shop.db.rows("days", id=day)])).warm()
    shop.write(f"INSERT INTO days VALUES ('{stored}')")
    assert not reads.is_hit()


def test_template_string_is_tracked(shop, caplog):
    table, row, word, condition = "counters", 1, "now", psycopg.sql.SQL("AND true")

    def read():
        return shop.rows(t"SELECT n FROM {table:i} WHERE id = {row} {condition:q}")

    def read_relative_date():
        return shop.rows(t"SELECT {word}::date > '2000-01-01' FROM counters")

    shop.assert_tracks(shop.cached(read), INCREMENT, read)
    assert_not_cached(shop.cached(read_relative_date), caplog, "relative")


def assert_write_is_seen(shop, write, commit):
    """Assert that the writer bypasses the cache, and that all threads then reflect the commit."""
    reads = shop.cached(COUNTER, depends=[shop.db.rows("public.counters")])
    for _ in range(3):  # a repeated statement takes a shorter path through the hooks
        shop.db.sync()
        reads.warm()
        with suspended(shop.follower):
            write()
            assert not reads.is_hit()
            commit()
            assert contextvars.Context().run(reads.function) == shop.rows(COUNTER)


@pytest.mark.parametrize("autocommit", [False, True])
def test_write_and_commit_behind_the_orm_are_seen(shop, engine, autocommit):
    with contextlib.closing(engine.raw_connection()) as pooled:
        (driver := pooled.driver_connection).autocommit = autocommit
        assert_write_is_seen(shop, lambda: driver.cursor().execute(INCREMENT), driver.commit)


def test_psycopg2_block_is_a_transaction_in_autocommit_mode(shop):
    engine = sa.create_engine(shop.url("psycopg2"), poolclass=sa.NullPool, isolation_level="AUTOCOMMIT")
    with contextlib.closing(engine.raw_connection()) as pooled, contextlib.ExitStack() as block:
        driver: Any = pooled.driver_connection

        def write():
            block.enter_context(driver).cursor().execute(INCREMENT)
            assert shop.db._tracker.transaction_state().name == "WRITING"

        assert_write_is_seen(shop, write, block.close)


def test_asyncpg_write_behind_the_orm_is_seen(shop):
    async def main():
        async with create_async_engine(shop.url("asyncpg"), poolclass=sa.NullPool).connect() as connection:
            driver: Any = (await connection.get_raw_connection()).driver_connection
            async with driver.transaction():
                await driver.copy_records_to_table("cats", records=[(9,)])
                assert shop.db._tracker.transaction_state().name == "WRITING"

    (reads := shop.cached("TABLE cats")).warm()
    with suspended(shop.follower):
        asyncio.run(main())
        assert [9] in reads.function()
