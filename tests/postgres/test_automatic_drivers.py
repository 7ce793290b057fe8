"""`depends=db` with psycopg2, asyncpg and pg8000, and in processes with another database."""

import asyncio
import contextlib
import datetime
import io
import subprocess
import sys
from typing import Any

import asyncpg
import pg8000.dbapi
import pg8000.native
import psycopg
import psycopg2.extras
import psycopg2.sql
import pytest
import sqlalchemy as sa
from sqlalchemy.ext.asyncio import create_async_engine
from sqlalchemy.orm import Session
from support.cached_reads import MAX_LAG_S, CountedReads, suspended
from support.followed_shop import COUNTER, INCREMENT, Order, assert_not_cached

from pycluster.chaos.postgres import PostgresServer
from pycluster.client import AsyncCluster
from pycluster.client.patterns import AsyncCache, Database

pytestmark = pytest.mark.extended

TENANT_INCREMENT = "UPDATE tenant.counters SET n = n + 1"
PROGRAM = """
import sys
import sqlalchemy as sa
from pycluster.client import Cluster
from pycluster.client.patterns import Cache, Database

port, name, url, dsn = sys.argv[1:]
engine, loads = sa.create_engine(url), []
{before}
cache = Cache(Cluster("127.0.0.1", int(port), timeout_s=60), prefix=name)
db = Database(cache, name, max_lag=600, keys_identify_tenant=True)

@cache.cached(600, key="{key}", depends=db)
def value():
    loads.append(1)
    {inside}
    with engine.connect() as connection:
        return connection.scalar(sa.text("SELECT count(*) FROM counters"))

{after}
print([value() for _ in range(3)], len(loads))
"""


def run_program(shop, cache_cluster, url, key, before="", inside="", after=""):
    args = cache_cluster.address[1], shop.database.name, url, shop.database.dsn
    program = PROGRAM.format(key=key, before=before, inside=inside, after=after)
    done = subprocess.run(
        [sys.executable, "-c", program, *map(str, args)],
        capture_output=True,
        text=True,
        timeout=120,
        check=False,
    )
    assert done.returncode == 0, done.stderr
    return done.stdout.strip(), done.stderr


@pytest.fixture(params=["psycopg2", "pg8000"])
def engine(shop, request):
    yield (engine := sa.create_engine(shop.url(request.param), pool_pre_ping=True))
    engine.dispose()


def read_counter(engine):
    with engine.connect() as connection:
        return [[connection.scalar(sa.text(COUNTER))]]


def test_orm_query_is_tracked_and_narrowed(shop, engine):
    def count():
        with Session(engine) as session:
            return len(session.scalars(sa.select(Order).filter_by(user_id=1)).all())

    insert = "INSERT INTO orders (user_id, item) VALUES ({}, 'tea')".format
    shop.assert_tracks(reads := shop.cached(count), insert(1), count)
    shop.write(insert(2))
    assert reads.is_hit()
    before = count()
    with suspended(shop.follower):
        with Session(engine) as session, session.begin():
            session.add(Order(user_id=1, item="milk"))
        assert reads.function() == before + 1


def test_search_path_from_a_checkout_handler_is_noticed(shop, engine):
    @sa.event.listens_for(engine, "checkout")
    def select_tenant(connection, _record, _proxy):
        connection.cursor().execute(f"SET search_path = {schema}")

    for schema, write in (("public", INCREMENT), ("tenant", TENANT_INCREMENT)) * 2:  # noqa: B007
        shop.assert_tracks(shop.cached(lambda: read_counter(engine)), write, lambda: read_counter(engine))


def read_tenant(connection, schema, day):
    connection.exec_driver_sql(f"SET LOCAL search_path = {schema}")
    counters = sa.table("counters", sa.column("n"))
    return connection.scalar(sa.select(counters.c.n).where(sa.cast(day, sa.Date).is_not(None)))


@pytest.mark.parametrize("driver", ["psycopg", "psycopg2", "pg8000", "psycopg_async", "asyncpg"])
def test_schema_and_dates_must_be_declared_with_every_driver(shop, cache_cluster, driver):
    is_async, day = "async" in driver, datetime.date.today()
    create = create_async_engine if is_async else sa.create_engine
    engine: Any = create(shop.url(driver), poolclass=sa.NullPool)

    async def is_cached(cache, db, key, **options):
        reads = CountedReads()

        def read(schema, day):
            with engine.connect() as connection:
                return reads.loaded(read_tenant(connection, schema, day))

        async def read_async(schema, day):
            async with engine.connect() as connection:
                return reads.loaded(await connection.run_sync(read_tenant, schema, day))

        cached = cache.cached(600, key=f"{next(shop.numbers)}:{key}", depends=db, **options)
        reads.function = cached(read_async if is_async else read)
        for _ in range(3):
            is_hit = await reads.is_hit_async("tenant", day) if is_async else reads.is_hit("tenant", day)
        return is_hit

    async def main():
        async with AsyncCluster(*cache_cluster.address) as client:
            cache = AsyncCache(client, prefix=shop.cache.prefix) if is_async else shop.cache
            db = Database(cache, shop.database.name, max_lag=MAX_LAG_S)
            assert await is_cached(cache, db, "{schema}:{day}", schema="{schema}")
            assert not await is_cached(cache, db, "{schema}:{day}")
            assert not await is_cached(cache, db, "{schema}:{day}", schema="public")
            assert not await is_cached(cache, db, "{schema}", schema="{schema}")
            assert await is_cached(cache, db, "{schema}", schema="{schema}", fixed_dates=True)

    asyncio.run(main())


def test_raw_cursor_of_an_orms_psycopg2_connection_is_tracked(shop):
    engine = sa.create_engine(shop.url("psycopg2"), poolclass=sa.NullPool)
    query = psycopg2.sql.SQL("SELECT n FROM {}").format(psycopg2.sql.Identifier("counters"))

    def read():
        with contextlib.closing(engine.raw_connection()) as connection:
            (cursor := connection.cursor(cursor_factory=psycopg2.extras.RealDictCursor)).execute(query)
            return [[row["n"]] for row in cursor.fetchall()]

    shop.assert_tracks(shop.cached(read), INCREMENT, lambda: shop.rows(COUNTER))


def test_lost_connection_raises_the_error_of_an_uncached_query(shop):
    engine = sa.create_engine(shop.url("psycopg2"), isolation_level="AUTOCOMMIT")
    with engine.connect() as connection:
        pid = connection.scalar(sa.text("SELECT pg_backend_pid()"))
        shop.write("SELECT pg_terminate_backend(%s, 60000)", pid)
        with pytest.raises(sa.exc.OperationalError):
            shop.cached(lambda: connection.scalar(sa.text(COUNTER))).function()
    engine.dispose()


def test_direct_psycopg2_connection_is_in_doubt(shop, caplog):
    with contextlib.closing(psycopg2.connect(shop.database.dsn)) as connection:
        connection.autocommit = True
        for read in (
            lambda: connection.cursor().execute("TABLE cats"),
            lambda: connection.cursor(cursor_factory=psycopg2.extras.DictCursor).execute(query="TABLE cats"),
            lambda: connection.cursor().callproc("order_count"),
            lambda: connection.cursor().copy_to(io.StringIO(), "cats"),
        ):
            reads = shop.cached(lambda read=read: [shop.rows(COUNTER), read()])
            assert_not_cached(reads, caplog, "psycopg2 without an ORM")

        def load():
            connection.cursor().execute("TABLE cats")

        shop.cached(load, depends=[shop.db.rows("cats")]).warm()
        # Without the catalog, a followed child cannot be matched with its declared parent.
        assert_not_cached(shop.cached(load, depends=[shop.db.rows("animals")]), caplog, "reads cats")


def test_direct_pg8000_connection_is_in_doubt(shop, caplog):
    options = {"host": "127.0.0.1", "port": shop.database.server.port, "database": shop.database.name}
    with pg8000.native.Connection("postgres", **options) as connection:
        prepared = connection.prepare("TABLE cats")
        for read in (
            lambda: connection.run("TABLE cats"),
            lambda: connection.run("SELECT :n", n="1"),
            prepared.run,
        ):
            reads = shop.cached(lambda read=read: [shop.rows(COUNTER), read()])
            assert_not_cached(reads, caplog, "pg8000 without an ORM")


def test_asyncpg_is_tracked_only_through_the_orm(shop, cache_cluster, caplog):
    engine, schema = create_async_engine(shop.url("asyncpg"), pool_pre_ping=True), "public"

    @sa.event.listens_for(engine.sync_engine, "checkout")
    def select_tenant(connection, _record, _proxy):
        connection.cursor().execute(f"SET search_path = {schema}")

    async def main():
        nonlocal schema
        async with (
            AsyncCluster(*cache_cluster.address) as client,
            asyncpg.create_pool(shop.database.dsn, min_size=2, max_size=2) as pool,
            pool.acquire() as direct,
        ):
            cache = AsyncCache(client, prefix=shop.cache.prefix)
            db = Database(cache, shop.database.name, max_lag=MAX_LAG_S, keys_identify_tenant=True)

            def cached(read):
                reads = CountedReads()

                @cache.cached(600, key=f"value:{next(shop.numbers)}", depends=db)
                async def value():
                    async with engine.connect() as connection:
                        await read((await connection.get_raw_connection()).driver_connection)
                        return reads.loaded([[await connection.scalar(sa.text(COUNTER))]])

                reads.function = value
                return reads

            for schema, write in (("public", INCREMENT), ("tenant", TENANT_INCREMENT)):
                reads = cached(lambda _: asyncio.sleep(0))
                assert [await reads.is_hit_async() for _ in range(3)][-1]
                shop.write(write)
                assert await reads.function() == shop.rows(f"SELECT n FROM {schema}.counters")
            prepared = await direct.prepare("TABLE cats")
            for read in (
                lambda _: pool.fetch("TABLE cats"),
                lambda _: direct.fetchval(query="TABLE cats"),
                lambda _: prepared.fetch(),
                lambda driver: driver.fetchrow("TABLE public.cats"),
            ):
                reads = cached(read)
                db._tracker._warned_ns.clear()
                assert [await reads.is_hit_async() for _ in range(3)] == [False] * 3
        await engine.dispose()

    asyncio.run(main())
    assert caplog.text.count("asyncpg without an ORM") == 4


@pytest.mark.parametrize(
    ("before", "inside"),
    [
        ("import psycopg2; cursor = psycopg2.connect(dsn).cursor()", "cursor.execute('TABLE cats')"),
        ("", "import psycopg2; psycopg2.connect(dsn).cursor().execute('TABLE cats')"),
    ],
    ids=["cursor from before the hooks", "import in the loader"],
)
def test_statement_is_noticed_whatever_the_order_of_imports(shop, cache_cluster, before, inside):
    output, log = run_program(shop, cache_cluster, shop.url("psycopg"), "order", before, inside)
    assert (output, "psycopg2 without an ORM" in log) == ("[1, 1, 1] 3", True)


@pytest.mark.parametrize("driver", ["psycopg", "pg8000"])
def test_process_with_another_database_neither_reads_nor_stores_values(shop, cache_cluster, database, driver):
    database.execute("CREATE TABLE counters (id int)")
    url = shop.url(driver)
    assert run_program(shop, cache_cluster, url, driver) == ("[1, 1, 1] 1", "")
    output, log = run_program(shop, cache_cluster, url.set(database=database.name), driver)
    assert (output, "which is not the followed one" in log) == ("[0, 0, 0] 3", True)
    assert run_program(shop, cache_cluster, url, driver) == ("[1, 1, 1] 0", "")
    second_engine = "other = sa.create_engine('sqlite://')"
    assert run_program(shop, cache_cluster, url, driver, second_engine) == ("[1, 1, 1] 1", "")
    unnamed = (
        "import psycopg; engine = sa.create_engine("
        f"'postgresql+psycopg://', creator=lambda: psycopg.connect('{database.dsn}'))"
    )
    assert run_program(shop, cache_cluster, url, driver, unnamed)[0] == "[0, 0, 0] 3"


def test_database_of_the_same_name_on_another_server_is_not_cached(shop, cache_cluster, caplog):
    name, url = shop.database.name, shop.url("psycopg")
    with PostgresServer() as server:
        with psycopg.connect(server.dsn(), autocommit=True) as connection:
            connection.execute(f"CREATE DATABASE {name}")
        with shop.db.watch(psycopg.connect(server.dsn(name), autocommit=True)) as other:
            other.execute("CREATE TABLE counters (n int)")
            for depends in (shop.db, [shop.db.rows("counters")]):
                reads = shop.cached(lambda: shop.rows(COUNTER, other), depends=depends)
                assert_not_cached(reads, caplog, "server that the follower is not connected to")
        fixture = "with engine.connect() as connection: connection.execute(sa.text('SELECT 1'))"
        for port, expected in (
            (url.port, "[1, 1, 1] 1"),
            (server.port, "[0, 0, 0] 3"),
            (url.port, "[1, 1, 1] 0"),
        ):
            assert (
                run_program(shop, cache_cluster, url.set(port=port), "server", after=fixture)[0] == expected
            )


@pytest.mark.parametrize("is_declared", [False, True])
def test_checks_neither_take_a_snapshot_nor_begin_a_transaction(shop, is_declared):
    def load():
        with shop.connect(autocommit=False) as connection:
            connection.execute("SELECT 1; COMMIT")
            assert connection.info.transaction_status == psycopg.pq.TransactionStatus.IDLE
            connection.execute("LOCK cats IN ACCESS SHARE MODE")
            connection.execute("SET TRANSACTION ISOLATION LEVEL REPEATABLE READ")
            shop.write(INCREMENT)
            return shop.rows(COUNTER, connection)

    reads = shop.cached(load, depends=[shop.db.rows("counters")] if is_declared else shop.db)
    assert reads.function() == shop.rows(COUNTER)


def test_role_that_may_not_identify_its_server_can_query_and_cache(shop, cache_cluster):
    role, function = f"{shop.database.name}_hardened", "FUNCTION pg_postmaster_start_time()"
    shop.write(f"CREATE ROLE {role} LOGIN; GRANT SELECT ON counters TO {role}")
    shop.write(f"REVOKE EXECUTE ON {function} FROM PUBLIC")
    try:
        url = shop.url("psycopg").set(username=role)
        assert run_program(shop, cache_cluster, url, "hardened") == ("[1, 1, 1] 1", "")
    finally:
        shop.write(f"GRANT EXECUTE ON {function} TO PUBLIC")
