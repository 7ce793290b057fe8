"""Cached functions that read through SQLAlchemy or psycopg, with a real follower."""

import asyncio
import contextlib
import enum
import functools
import gc
import itertools
import uuid
import weakref
from concurrent.futures import ThreadPoolExecutor

import anyio
import fastapi
import psycopg
import psycopg_pool
import pytest
import sqlalchemy as sa
from fastapi.testclient import TestClient
from psycopg.sql import SQL, Literal
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine
from sqlalchemy.orm import DeclarativeBase, Mapped, Session, mapped_column, relationship, synonym
from support.cached_reads import MAX_LAG_S, ORDERS_SQL, CountedReads, suspended
from support.followed_database import FollowedDatabase

from pycluster.client import AsyncCluster
from pycluster.client.errors import UsageError
from pycluster.client.patterns import AsyncCache, Cache, Database
from pycluster.client.patterns.freshness import commits

pytestmark = pytest.mark.extended

INSERT = "INSERT INTO orders (user_id, item) VALUES (%s, 'new')"
SELECT = "SELECT item FROM orders WHERE user_id = %s"


class Base(DeclarativeBase):
    pass


class Order(Base):
    __tablename__ = "orders"
    id: Mapped[int] = mapped_column(primary_key=True)
    user: Mapped[int] = mapped_column("user_id")
    item: Mapped[str]


class Shop(CountedReads):
    """A followed table of orders, and a cached function that runs the query that it is given."""

    def __init__(self, database, cluster, driver, async_driver):
        super().__init__()
        database.execute(ORDERS_SQL)
        self.database, self.cluster, self.users = database, cluster, itertools.count(1)
        self.follower = database.follow("orders:id,user_id").process.pid
        self.cache = Cache(database.client, prefix=f"{database.name}:")
        self.db = Database(self.cache, database.name, max_lag=MAX_LAG_S)
        self.engine = sa.create_engine(database.dsn.replace("postgresql", f"postgresql+{driver}"))
        self.async_url = database.dsn.replace("postgresql", f"postgresql+{async_driver}")

        @self.cache.cached(600, key="items:{user}", depends=[self.db.rows(Order, user="{user}")])
        def items(user, source=None):
            if isinstance(source, psycopg.Connection):
                return self.loaded([row[0] for row in source.execute(SELECT, [user])])
            with contextlib.nullcontext(source) if source else Session(self.engine) as session:
                return self.loaded(
                    [one.item for one in session.scalars(sa.select(Order).filter_by(user=user))]
                )

        self.function = self.items = items

    def new_user(self):
        user = next(self.users)
        self.database.execute("INSERT INTO orders (user_id, item) VALUES (%s, 'old')", user)
        self.db.sync()
        return user

    def in_other_thread(self, function, *args):
        with ThreadPoolExecutor(1) as pool:
            return pool.submit(function, *args).result()

    @contextlib.asynccontextmanager
    async def async_reads(self, read):
        async with AsyncCluster(*self.cluster.address) as client:
            cache, reads = AsyncCache(client, prefix=self.cache.prefix), CountedReads()
            db = Database(cache, self.database.name, max_lag=MAX_LAG_S)

            @cache.cached(600, key="items:{user}", depends=[db.rows(Order, user="{user}")])
            async def items(user, source=None):
                return reads.loaded(await read(user, source))

            reads.function = items
            yield cache, db, reads


@pytest.fixture(scope="module", params=[("psycopg", "psycopg"), ("psycopg2", "asyncpg")], ids="-".join)
def shop(postgres, cache_cluster, tmp_path_factory, request):
    directory = tmp_path_factory.mktemp("follower")
    with contextlib.closing(FollowedDatabase(postgres, cache_cluster.url, directory)) as database:
        shop = Shop(database, cache_cluster, *request.param)
        yield shop
        shop.engine.dispose()


@pytest.fixture
def user(shop):
    """A user with one order, whose items are cached. The follower is suspended."""
    user = shop.new_user()
    with suspended(shop.follower):
        shop.warm(user)
        yield user


@pytest.fixture
def connection(shop):
    with psycopg.connect(shop.database.dsn) as connection:
        yield shop.db.watch(connection)


def copy(connection, user):
    with connection.cursor().copy("COPY orders (user_id, item) FROM STDIN") as rows:
        rows.write_row((user, "new"))


def pipeline(connection, user):
    with connection.pipeline():
        connection.execute(INSERT, [user])


WRITES = {
    "execute": lambda connection, user: connection.execute(INSERT, [user]),
    "composed": lambda connection, user: connection.execute(
        SQL("SELECT add_order({})").format(Literal(user))
    ),
    "executemany": lambda connection, user: connection.cursor().executemany(INSERT, [[user]]),
    "stream": lambda connection, user: list(connection.cursor().stream(f"{INSERT} RETURNING id", [user])),
    "copy": copy,
    "pipeline": pipeline,
}


@pytest.mark.parametrize("name", WRITES)
def test_psycopg_autocommit_write_is_read_by_all_threads(shop, user, connection, name):
    connection.autocommit = True
    WRITES[name](connection, user)
    assert "new" in shop.in_other_thread(shop.items, user)


@pytest.mark.parametrize("name", WRITES)
def test_value_is_not_cached_if_its_loader_rolls_back_a_write(shop, connection, name):
    user = shop.new_user()

    def load():
        with connection.transaction(force_rollback=True):
            WRITES[name](connection, user)
            return [row[0] for row in connection.execute(SELECT, [user])]

    depends = [shop.db.rows(Order, user=user)]
    assert "new" in shop.cache.get_or_load(f"items:{user}", load, 600, depends=depends)
    assert shop.items(user) == ["old"]


@pytest.mark.parametrize("is_hidden", [False, True])
def test_server_side_cursor_is_cached_only_if_its_fetches_have_not_written(shop, connection, is_hidden):
    user, reads = shop.new_user(), CountedReads()
    writing = f"SELECT add_order({user}) IS NULL AS done"
    shop.database.execute(f"CREATE VIEW fetching_{user} AS {writing}")
    shop.db.sync()

    @shop.cache.cached(600, key=f"cursor:{user}:{{sql}}", depends=[shop.db.rows(Order, user=user)])
    def fetch(sql):
        with connection.transaction(force_rollback=True), connection.cursor("named") as cursor:
            return reads.loaded(len(cursor.execute(sql).fetchall()))

    reads.function = fetch
    reads.warm("SELECT 1")
    for _ in range(2):
        shop.db.sync()
        assert not reads.is_hit(f"TABLE fetching_{user}" if is_hidden else writing)


def test_write_through_a_view_is_not_cached_and_a_function_that_only_reads_is(shop, connection):
    user = shop.new_user()
    shop.database.execute(f"CREATE VIEW ordering AS SELECT add_order({user}) IS NULL AS done")
    shop.db.sync()
    connection.execute("SELECT * FROM ordering")
    assert "new" in shop.items(user, connection)
    connection.rollback()
    assert shop.items(user) == ["old"]

    reads = CountedReads()

    @shop.cache.cached(600, key="snapshot", depends=[shop.db.rows(Order, user=user)])
    def snapshot():
        return reads.loaded(connection.execute("SELECT txid_current_snapshot()::text").fetchone()[0])

    reads.function = snapshot
    reads.warm()


def test_value_from_another_database_is_not_cached(shop, caplog):
    user = shop.new_user()
    with shop.db.watch(psycopg.connect(shop.database.server.dsn(), autocommit=True)) as other:

        def load():
            return list(other.execute("SELECT 'other'").fetchone())

        depends = [shop.db.rows(Order, user=user)]
        assert shop.cache.get_or_load(f"items:{user}", load, 600, depends=depends) == ["other"]
    assert shop.items(user) == ["old"]
    assert "the database postgres, which is not the followed one" in caplog.text


def test_loader_that_uses_a_cached_value_without_dependencies_logs_a_warning(shop, caplog):
    shop.cache.set("inner", 1, 600)
    inner = functools.partial(shop.cache.get_or_load, "inner", int, 600)
    assert shop.cache.get_or_load("outer", inner, 600, depends=[shop.db.rows(Order)]) == 1
    assert "give it `depends` too" in caplog.text


@pytest.mark.parametrize("name", WRITES)
def test_psycopg_transaction_uses_the_cache_until_it_writes(shop, user, connection, name):
    connection.execute("SELECT 1")
    assert shop.is_hit(user, connection)
    WRITES[name](connection, user)
    assert "new" in shop.items(user, connection)
    assert shop.in_other_thread(shop.items, user) == ["old"]
    connection.commit()
    assert "new" in shop.in_other_thread(shop.items, user)


@pytest.mark.parametrize("how", ["block", "chain"])
def test_commit_is_noticed_although_the_next_transaction_is_open(shop, user, connection, how):
    with connection.transaction() if how == "block" else contextlib.nullcontext():
        connection.execute(INSERT, [user])
    connection.execute("SELECT 1" if how == "block" else "COMMIT AND CHAIN")
    assert "new" in shop.in_other_thread(shop.items, user)


@pytest.mark.parametrize(
    "statements",
    [
        ["BEGIN ISOLATION LEVEL SERIALIZABLE"],
        ["BEGIN", "SET LOCAL transaction_isolation = 'repeatable read'"],
        ["BEGIN", "SELECT 1", "END", "SET default_transaction_isolation = serializable", "BEGIN", "SELECT 1"],
    ],
)
def test_snapshot_selected_by_sql_bypasses_the_cache(shop, user, connection, statements):
    connection.autocommit = True
    for sql in statements:
        connection.execute(sql)
    assert not shop.is_hit(user, connection)
    connection.execute("ROLLBACK")
    assert shop.is_hit(user, connection)


def test_loader_that_borrows_another_threads_writing_transaction_stores_nothing(shop, user, connection):
    connection.execute(INSERT, [-user])
    assert shop.in_other_thread(shop.items, -user, connection) == ["new"]
    assert shop.in_other_thread(shop.items, -user) == []


def test_pool_connections_are_watched(shop, user):
    with shop.db.watch(psycopg_pool.ConnectionPool(shop.database.dsn, min_size=1, open=False)) as pool:
        with pool.connection() as connection:
            connection.execute(INSERT, [user])
        assert "new" in shop.items(user)


def test_sync_rejects_only_uncommitted_writes(shop):
    with psycopg.connect(shop.database.dsn) as unwatched, Session(shop.engine) as session:
        unwatched.execute("SELECT 1")
        session.execute(sa.text("SELECT 1"))
        for source in (unwatched, session, session.connection(), shop.engine):
            shop.db.sync(source)
        unwatched.execute(INSERT, [0])
        session.add(Order(user=0, item="pending"))
        for source in (unwatched, session):
            with pytest.raises(UsageError, match="uncommitted writes"):
                shop.db.sync(source)
        session.flush()
        with pytest.raises(UsageError, match="uncommitted writes"):
            shop.db.sync(session)
    with pytest.raises(UsageError, match="expected a psycopg"):
        shop.db.sync("default")


def test_hooks_keep_neither_a_database_nor_a_connection_alive(shop):
    db, connection = Database(shop.cache, "other"), psycopg.connect(shop.database.dsn)
    db.watch(connection).execute(INSERT, [0])
    connection.close()
    references: list[weakref.ref[object]] = [weakref.ref(db._tracker), weakref.ref(connection)]
    del db, connection
    gc.collect()
    assert [reference() for reference in references] == [None, None]
    assert shop.db._tracker.transaction_state().name == "CURRENT"


def test_session_uses_the_cache_until_it_has_pending_changes(shop, user):
    with Session(shop.engine) as session:
        session.scalar(sa.select(sa.func.count()).select_from(Order))
        assert [shop.is_hit(one, session) for one in (user, -user, -user)] == [True, False, True]
        session.add(Order(user=user, item="new"))
        assert "new" in shop.items(user, session)
        assert "new" in shop.items(user, session)
        assert shop.in_other_thread(shop.items, user) == ["old"]
        session.commit()
        assert "new" in shop.in_other_thread(shop.items, user)


@pytest.mark.parametrize("change", ["add", "assign", "flush in dependency", "add in dependency"])
def test_fastapi_def_endpoint_sees_the_changes_of_its_session(shop, user, change):
    app = fastapi.FastAPI()

    def open_session():
        with Session(shop.engine) as session:
            order = session.scalars(sa.select(Order).filter_by(user=user)).one()
            if change.endswith("dependency"):
                session.add(Order(user=user, item="new"))
            if change.startswith("flush"):
                session.flush()
            yield session, order

    dependency = fastapi.Depends(open_session)

    @app.get("/read")
    def read():
        return shop.is_hit(user)

    @app.get("/change")
    def write(opened=dependency):
        session, order = opened
        if change == "add":
            session.add(Order(user=user, item="new"))
        elif change == "assign":
            order.item = "new"
        return shop.items(user, session)

    with TestClient(app) as client:
        assert client.get("/read").json() is True
        assert "new" in client.get("/change").json()


@pytest.mark.parametrize("level", ["READ COMMITTED", "AUTOCOMMIT"])
def test_core_commit_is_read_by_all_threads(shop, user, level):
    with shop.engine.execution_options(isolation_level=level).begin() as connection:
        connection.execute(sa.select(sa.func.add_order(user)))
    assert "new" in shop.in_other_thread(shop.items, user)


def test_commit_of_a_detached_connection_is_read_by_all_threads(shop, user):
    with shop.engine.connect() as connection:
        connection.execute(sa.select(sa.func.add_order(user)))
        connection.detach()
        connection.commit()
        assert "new" in shop.in_other_thread(shop.items, user)


def test_snapshot_session_bypasses_the_cache_unless_the_loader_opens_it(shop, user):
    engine = shop.engine.execution_options(isolation_level="REPEATABLE READ")
    with Session(engine) as session, session.begin():
        assert [shop.is_hit(user, session) for _ in range(2)] == [False, False]

    def count():
        with Session(engine) as session:
            return shop.loaded(session.query(Order).count())

    loads = shop.loads
    for _ in range(2):
        shop.cache.get_or_load("count", count, 600, depends=[shop.db.rows(Order)])
    assert shop.loads == loads + 1


@pytest.mark.parametrize("how", ["query", "get"])
def test_old_object_from_the_identity_map_is_never_stored(shop, how):
    user = shop.new_user()
    with Session(shop.engine) as session:
        query = sa.select(Order).filter_by(user=user)
        order = session.scalars(query).one()
        order_id = order.id
        shop.database.execute("UPDATE orders SET item = 'new' WHERE user_id = %s", user)
        shop.db.sync()

        def load():
            found = session.get_one(Order, order_id) if how == "get" else session.scalars(query).one()
            return found.item

        reads = CountedReads()
        reads.function = lambda: shop.cache.get_or_load(
            f"order:{user}", lambda: reads.loaded(load()), 600, depends=[shop.db.rows(Order, id=order_id)]
        )
        assert reads.function() == "old"
        session.expire_all()
        assert reads.function() == "new"
        session.expunge_all()
        reads.warm()


def test_async_sessions_of_concurrent_tasks_are_independent(shop, user):
    async def read(user, session):
        return list(await asyncio.create_task(session.scalars(sa.select(Order.item).filter_by(user=user))))

    async def main():
        engine = create_async_engine(shop.async_url)
        written, checked = asyncio.Event(), asyncio.Event()
        async with shop.async_reads(read) as (_, db, reads):

            async def reader():
                await written.wait()
                async with AsyncSession(engine) as session:
                    assert await reads.function(user, session) == ["old"]
                    assert await reads.function(-user, session) == []
                    assert await reads.is_hit_async(-user, session)
                checked.set()

            async def writer():
                async with AsyncSession(engine) as session:
                    await asyncio.create_task(session.execute(sa.insert(Order).values(user=user, item="new")))
                    assert "new" in await reads.function(user, session)
                    with pytest.raises(UsageError, match="uncommitted writes"):
                        await db.sync(session)
                    written.set()
                    await checked.wait()
                    await session.commit()

            db._tracker.last_commit = None  # it predates the suspension, but this instance cannot verify that
            commits.table_times_ns.clear()
            await asyncio.gather(reader(), writer())
            async with AsyncSession(engine) as session:
                assert "new" in await reads.function(user, session)
        await engine.dispose()

    asyncio.run(main())


def test_async_psycopg_pool_is_watched(shop, user):
    async def read(user, connection):
        return [row[0] async for row in await connection.execute(SELECT, [user])]

    async def main():
        pool = psycopg_pool.AsyncConnectionPool(shop.database.dsn, min_size=1, open=False)
        async with shop.async_reads(read) as (_, db, reads), db.watch(pool):
            async with pool.connection() as connection:
                async with connection.cursor().copy("COPY orders (user_id, item) FROM STDIN") as rows:
                    await rows.write_row((user, "new"))
                assert "new" in await reads.function(user, connection)
                with pytest.raises(UsageError, match="uncommitted writes"):
                    await db.sync(connection)
                with pytest.raises(UsageError, match="sync_async"):
                    shop.db.sync(connection)
            async with pool.connection() as connection:
                assert "new" in await reads.function(user, connection)

    asyncio.run(main())


@pytest.mark.parametrize("backend", ["asyncio", "trio"])
def test_async_calls_reflect_another_programs_commit(shop, backend):
    user = shop.new_user()

    async def read(user, _source=None):
        return [row[0] for row in shop.database.execute(SELECT, user)]

    async def main():
        async with shop.async_reads(read) as (cache, db, reads):

            async def get_or_load():
                depends = [db.rows("orders", user_id=user)]
                return await cache.get_or_load(f"direct:{user}", lambda: read(user), 600, depends=depends)

            await db.sync()
            with suspended(shop.follower):
                assert await get_or_load() == await reads.function(user) == ["old"]
                shop.database.execute("UPDATE orders SET item = 'new' WHERE user_id = %s", user)
                assert await get_or_load() == await reads.function(user) == ["old"]
            await db.sync()
            assert await get_or_load() == await reads.function(user) == ["new"]

    anyio.run(main, backend=backend)


class Color(enum.Enum):
    RED = 1


class Prefixed(sa.TypeDecorator[str]):
    impl, cache_ok = sa.Text, True

    def process_bind_param(self, value, dialect):
        return f"prefix:{value}"


class Lowered(sa.TypeDecorator[str]):
    impl, cache_ok = sa.Text, True

    def bind_expression(self, value):
        return sa.func.lower(value)


def test_attributes_are_translated_to_columns_and_database_values(shop):
    class Registry(DeclarativeBase):
        pass

    class Place(Registry):
        __table__ = sa.Table(
            "Places",
            Registry.metadata,
            sa.Column("id", sa.Integer, primary_key=True),
            sa.Column("Kind", Prefixed, key="kind"),
            sa.Column("color", sa.Enum(Color, values_callable=lambda _: ["crimson"])),
            sa.Column("code", sa.Uuid),
            sa.Column("email", Lowered),
            schema="Sales",
        )
        number = synonym("id")
        owner = relationship("NotDefinedYet")

    class Cafe(Place):
        __tablename__ = "cafes"
        place_id = mapped_column(sa.ForeignKey("Sales.Places.id"), primary_key=True)
        seats = mapped_column(sa.Integer)

    class SmallCafe(Cafe):
        pass

    def selected(model, **equal):
        return {
            one.table: [(each.column, each.convert(each.value)) for each in one.conditions]
            for one in shop.db.rows(model, **equal).selections
        }

    code = uuid.uuid4()
    assert selected(Place.__table__, kind="a", color=Color.RED, code__exact=code) == {
        "Sales.Places": [("Kind", "prefix:a"), ("color", "crimson"), ("code", code)]
    }
    assert selected(Place, number=3) == {"Sales.Places": [("id", 3)], "cafes": [("place_id", 3)]}
    assert selected(SmallCafe, seats=2) == {"Sales.Places": [], "cafes": [("seats", 2)]}
    with pytest.raises(ValueError, match="in SQL"):
        selected(Place, email="A")
    for keyword in ("owner", "missing", "id__gt"):
        with pytest.raises(UsageError, match="its own db"):
            selected(Place, **{keyword: 1})

    with pytest.raises(UsageError, match="define the subclass first"):

        class Bar(Place):
            __tablename__ = "bars"
            id = mapped_column(sa.ForeignKey("Sales.Places.id"), primary_key=True)

    Registry.registry.dispose()
