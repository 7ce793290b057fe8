"""`depends=db` with psycopg and SQLAlchemy, and a real follower. `django_cases.py` covers Django."""

import contextlib
import threading
from concurrent.futures import ThreadPoolExecutor
from unittest import mock

import psycopg
import pytest
import sqlalchemy as sa
from psycopg.types.multirange import Multirange
from psycopg.types.range import Range
from sqlalchemy import orm
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine
from sqlalchemy.orm import Session
from support.cached_reads import MAX_LAG_S, ORDERS_SQL, CountedReads
from support.followed_shop import COUNTER, INCREMENT, Order, assert_not_cached

from pycluster.client.patterns import Cache, Database
from pycluster.client.patterns.database import psycopg_hooks, relations
from pycluster.client.patterns.freshness.recording import Recording

pytestmark = pytest.mark.extended


@pytest.mark.parametrize(
    ("query", "write"),
    [
        (COUNTER, INCREMENT),
        ("TABLE plain", INCREMENT),
        ("SELECT (SELECT max(n) FROM counters), count(*) FROM cats", INCREMENT),
        (
            "WITH c AS (TABLE public.counters) SELECT to_jsonb(c), replace('a'::citext, 'a', 'b') FROM c",
            INCREMENT,
        ),
        ("SELECT count(*) FROM events WHERE id = 150", "INSERT INTO events_high VALUES (150)"),
        ("SELECT count(*) FROM events_low", "INSERT INTO events VALUES (1)"),
        ("SELECT count(*) FROM animals", "INSERT INTO cats VALUES (1)"),
    ],
)
def test_query_depends_on_the_tables_that_it_reads(shop, query, write):
    shop.assert_tracks(shop.cached(query), write, lambda: shop.rows(query))


@pytest.mark.parametrize(
    ("query", "reason"),
    [
        ("SELECT now() IS NULL FROM counters", "calls now(), which is not immutable"),
        ("SELECT n FROM counters TABLESAMPLE BERNOULLI (50)", "calls bernoulli()"),
        ("SELECT order_count() FROM counters", "user-defined function order_count()"),
        ("SELECT c.doubled FROM counters c", "user-defined function doubled()"),
        ("SELECT n ### 1 FROM counters", "user-defined function plus_orders()"),
        ("SELECT sum_orders(n) FROM counters", "user-defined function plus_orders()"),
        ("TABLE counted", "user-defined function order_count()"),
        ("TABLE recent", "depends on the current time"),
        ("TABLE late", "depends on the current time"),
        ("SELECT isempty(tstzrange '[2020-01-01,now)') FROM counters", "relative time 'now'"),
        ("SELECT '{now}'::timestamptz[] IS NULL FROM counters", "relative time 'now'"),
        ("SELECT timestamptz '10:00 Today UTC' IS NULL FROM counters", "relative time 'Today'"),
        ("TABLE events_secured", "public.events_secured, a partition or child table with its own row"),
        ("SELECT last_value FROM orders_id_seq, counters", "the sequence public.orders_id_seq"),
        ("SELECT count FROM totals, counters", "the materialized view public.totals"),
        ("SELECT count(*) FROM pg_tables, counters", "the system catalog pg_catalog.pg_tables"),
        ("SELECT count(*) FROM keyless, counters", "public.keyless, which is not followed"),
        ("TABLE private", "calls current_setting()"),
        ("SELECT 1", "has read no table"),
        ("INSERT INTO keyless SELECT n FROM counters RETURNING id", "INSERT, which is not a query"),
    ],
)
def test_query_in_doubt_is_not_cached_and_logs_the_reason_once(shop, caplog, query, reason):
    assert_not_cached(shop.cached(query), caplog, reason)


@pytest.mark.parametrize(
    ("kind", "value"),
    [
        ("tstzrange", "[2020-01-01,now)"),
        ("timestamptz[]", "{now}"),
        ("tstzrange", Range("2020-01-01", "now")),
        ("tstzmultirange", Multirange([Range("2020-01-01", "now")])),
    ],
)
def test_relative_time_inside_a_parameter_is_in_doubt(shop, caplog, kind, value):
    query = f"SELECT %s::{kind} IS NULL FROM counters"
    reads = shop.cached(lambda: shop.connection.execute(query, [value]).fetchone()[0])
    assert_not_cached(reads, caplog, "relative time")


def test_policy_that_is_added_later_adds_the_tables_of_its_subquery(shop):
    role = f"{shop.database.name}_reader"
    shop.write(f"CREATE ROLE {role}; GRANT SELECT ON notes, shares TO {role}")
    with shop.connect(options=f"-c role={role}") as connection:
        reads = shop.cached(lambda: shop.rows("TABLE notes", connection))
        reads.warm()
        shop.write(
            "ALTER TABLE notes ENABLE ROW LEVEL SECURITY;"
            "CREATE POLICY shared ON notes USING (id IN (TABLE shares))"
        )
        assert reads.function() == []
        shop.assert_tracks(reads, "INSERT INTO shares VALUES (2)", lambda: [[2]])


def test_redefined_view_invalidates_its_values_and_changes_their_tables(shop):
    shop.write("CREATE VIEW inner_view AS SELECT n FROM counters; CREATE VIEW outer_view AS TABLE inner_view")
    reads, unrelated = shop.cached("TABLE outer_view"), shop.cached(COUNTER)
    unrelated.warm()
    for write in (
        "CREATE OR REPLACE VIEW inner_view AS SELECT -1 - n AS n FROM tenant.counters",
        "UPDATE tenant.counters SET n = n + 1",
    ):
        shop.assert_tracks(reads, write, lambda: shop.rows("TABLE outer_view"))
    assert unrelated.is_hit()


def test_new_table_that_hides_a_name_invalidates_its_values(shop, caplog):
    shop.write("CREATE SCHEMA overrides")
    with shop.connect(options="-c search_path=overrides,public") as connection:
        (reads := shop.cached(lambda: shop.rows(COUNTER, connection))).warm()
        shop.write("CREATE TABLE overrides.counters (n int)")
        assert reads.function() == []
        assert_not_cached(reads, caplog, "overrides.counters, which is not followed")


def test_view_is_in_doubt_unless_a_schema_is_followed(database, caplog):
    database.execute(ORDERS_SQL + "CREATE VIEW items AS SELECT item FROM orders")
    database.follow("orders")
    db = Database(cache := Cache(database.client, prefix=database.name), database.name, max_lag=MAX_LAG_S)
    with db.watch(psycopg.connect(database.dsn, autocommit=True)) as connection:
        for _ in range(2):  # see `Shop`
            cache.get_or_load("items", lambda: connection.execute("TABLE items").fetchall(), 600, depends=db)
    assert "the view public.items, which requires `pycluster follow --schema`" in caplog.text


def test_names_follow_the_search_path_of_the_connection(shop, caplog):
    with shop.connect() as connection:

        def read():
            return shop.rows(COUNTER, connection)

        shop.assert_tracks(shop.cached(read), INCREMENT, read)
        connection.execute("SELECT set_config('search_path', 'tenant', false)")
        shop.assert_tracks(shop.cached(read), "UPDATE tenant.counters SET n = n + 1", read)
        with connection.transaction():
            connection.execute("SET LOCAL search_path = public")
            shop.assert_tracks(shop.cached(read), INCREMENT, read)
        shop.assert_tracks(shop.cached(read), "UPDATE tenant.counters SET n = n + 1", read)
        connection.execute("CREATE TEMPORARY TABLE counters (n int)")
        assert_not_cached(shop.cached(read), caplog, "a temporary table")


def test_table_of_a_new_schema_hides_a_name_on_an_open_connection(shop):
    with shop.connect(options="-c search_path=later,public") as connection:
        reads, other = shop.cached(lambda: shop.rows(COUNTER, connection)), shop.cached(COUNTER)
        reads.warm()
        shop.write("CREATE SCHEMA later CREATE TABLE counters (n int)")
        other.warm()  # the same query, on a connection that had the same schemas
        assert reads.function() == []
        shop.write("INSERT INTO later.counters VALUES (7)")
        assert reads.function() == [[7]]


def test_new_table_keeps_the_values_of_other_tables(shop):
    (reads := shop.cached(COUNTER)).warm()
    shop.write("CREATE TABLE added (id int PRIMARY KEY)")
    shop.cached("TABLE added").warm()
    shop.db.sync()
    assert reads.is_hit()
    shop.assert_tracks(reads, INCREMENT, lambda: shop.rows(COUNTER))
    shop.assert_tracks(shop.cached("TABLE plain"), INCREMENT, lambda: shop.rows("TABLE plain"))


def test_commit_between_two_statements_invalidates_the_value(shop):
    def load():
        first = shop.rows(COUNTER)
        if not reads.loads:
            shop.write(INCREMENT)
        return [first, shop.rows(COUNTER)]

    reads = shop.cached(load)
    assert reads.function()[0] != shop.rows(COUNTER)
    assert reads.function() == [shop.rows(COUNTER)] * 2


def test_transaction_with_a_snapshot_is_not_cached(shop, caplog):
    def load():
        with shop.connect(autocommit=False) as connection:
            connection.isolation_level = psycopg.IsolationLevel.REPEATABLE_READ
            return shop.rows(COUNTER, connection)

    assert_not_cached(shop.cached(load), caplog, "not READ COMMITTED")


def test_fallback_for_a_failed_statement_is_not_cached(shop):
    def load():
        with contextlib.suppress(psycopg.errors.UndefinedTable):
            shop.rows("TABLE missing")
        return shop.rows(COUNTER)

    reads = shop.cached(load)
    assert not reads.is_hit()
    assert not reads.is_hit()


def test_failed_lookup_does_not_abort_the_transaction(shop, caplog):
    with shop.connect(autocommit=False) as connection:
        reads = shop.cached(lambda: shop.rows("SELECT id AS never_seen FROM counters", connection))
        with mock.patch.object(relations, "_CATALOG_SQL", "SELECT 1 / 0, '%s'"):
            assert reads.function() == [[1]]
        assert "could not be looked up" in caplog.text
        reads.warm()


def test_known_shape_costs_one_cache_round_trip_and_no_query(shop):
    shop.cached(COUNTER).warm()
    reads, read_versions = (
        shop.cached(lambda: [shop.rows(COUNTER), shop.rows(COUNTER)]),
        Recording.read_versions,
    )
    with (
        mock.patch.object(Recording, "read_versions", autospec=True, side_effect=read_versions) as trips,
        mock.patch.object(psycopg_hooks, "query_value", side_effect=AssertionError),
    ):
        reads.function()
    assert (trips.call_count, reads.is_hit()) == (1, True)


def test_other_process_validates_a_value_by_its_stored_dependencies(shop):
    first, other = shop.cached(COUNTER), Cache(shop.database.client, prefix=shop.cache.prefix)
    key, value = first.function.key().removeprefix(other.prefix), first.function()
    assert other.get_or_load(key, list, 600, depends=shop.db) == value
    assert other.get(key) is None
    shop.write(INCREMENT)
    assert Cache(shop.database.client, prefix=other.prefix).get_or_load(key, list, 600, depends=shop.db) == []


def test_value_that_was_stored_without_dependencies_is_reloaded(shop):
    shop.cache.set("plain", "old", 600)
    assert shop.cache.get_or_load("plain", lambda: "new", 600, depends=shop.db) == "new"


def test_tags_and_absent_errors_apply(shop):
    def load():
        raise LookupError(reads.loaded(shop.rows(COUNTER))[0][0])

    reads = shop.cached(load, tags=["counter"], absent_errors=LookupError)
    for change, count in ((int, 1), (int, 1), (lambda: shop.cache.invalidate("counter"), 2), (int, 2)):
        change()
        with pytest.raises(LookupError):
            reads.function()
        assert reads.loads == count
    shop.write(INCREMENT)
    with pytest.raises(LookupError, match=f"^{shop.rows(COUNTER)[0][0]}$"):
        reads.function()


def test_refresh_records_new_dependencies_and_never_serves_a_changed_row(shop):
    queries = iter(["SELECT count(*) FROM cats", COUNTER, COUNTER])
    reads = shop.cached(lambda: shop.rows(next(queries)), stale=600)
    reads.function()
    with mock.patch.object(shop.cache._read_through, "should_refresh", return_value=True):
        assert reads.function() == shop.rows(COUNTER)
    shop.assert_tracks(reads, INCREMENT, lambda: shop.rows(COUNTER))


def test_callers_of_an_uncacheable_value_do_not_take_turns(shop):
    waiters, first, together = 3, threading.Lock(), threading.Barrier(3, timeout=30)
    read_through, joined = shop.cache._read_through, threading.Semaphore(0)
    join = read_through.flights.join

    def load():
        if first.acquire(blocking=False):
            assert all(joined.acquire(timeout=30) for _ in range(waiters + 1))
        else:
            together.wait()

    def join_and_count(*args):
        try:
            return join(*args)
        finally:
            joined.release()

    reads = shop.cached(load)
    with mock.patch.object(read_through.flights, "join", join_and_count), ThreadPoolExecutor(4) as pool:
        for call in [pool.submit(reads.function) for _ in range(waiters + 1)]:
            assert call.result() is None


def test_declared_list_that_omits_a_table_is_not_cached(shop, caplog):
    query = "SELECT n, now() IS NULL FROM counters LEFT JOIN events_low USING (id)"
    shop.cached(query, depends=[shop.db.rows("counters"), shop.db.rows("public.events")]).warm()
    assert "omits" not in caplog.text
    omitting = shop.cached(query, depends=[shop.db.rows("counters")])
    assert_not_cached(omitting, caplog, "reads public.events_low, which its `depends` omits")


@pytest.mark.parametrize("is_automatic", [True, False])
def test_declared_list_that_omits_the_table_of_an_inner_hit_is_not_cached(shop, is_automatic):
    orders, audit = shop.db.rows("orders"), shop.db.rows("audit")
    (inner := shop.cached("TABLE orders", depends=shop.db if is_automatic else [orders])).warm()
    omitting = shop.cached(inner.function, depends=[audit])
    assert not any(omitting.is_hit() for _ in range(3))
    shop.cached(inner.function, depends=[audit, orders]).warm()


def test_equality_of_an_orm_query_narrows_its_table(shop):
    def items(*conditions):
        with Session(shop.engine) as session:
            return [one.item for one in session.scalars(sa.select(Order).where(*conditions))]

    insert = "INSERT INTO orders (user_id, item) VALUES (%s, 'tea')"
    one, other = (shop.cached(lambda user=user: items(Order.user_id == user)) for user in (1, 2))
    listed = shop.cached(lambda: items(Order.user_id.in_([1, 3])))
    textual = shop.cached(lambda: items(sa.text("user_id = 2 OR false"), Order.user_id == 1))
    assert [reads.function() for reads in (one, other, listed, textual)] == [[]] * 4
    shop.write(insert, 2)
    assert (one.is_hit(), listed.is_hit(), other.function(), textual.function()) == (
        True,
        True,
        ["tea"],
        ["tea"],
    )
    shop.write(insert, 3)
    assert (one.is_hit(), listed.function()) == (True, ["tea"])


@pytest.mark.parametrize(
    "fragment",
    [
        sa.text("true OR user_id = 12"),
        sa.text("true) OR (user_id = 12"),
        sa.literal_column("true OR user_id") == 12,
    ],
)
def test_raw_sql_that_escapes_the_conjunction_prevents_narrowing(shop, fragment):
    def count():
        with Session(shop.engine) as session:
            condition = sa.Grouping(sa.and_(Order.user_id == 11, fragment))
            return len(session.scalars(sa.select(Order.id).where(condition)).all())

    shop.assert_tracks(shop.cached(count), "INSERT INTO orders (user_id, item) VALUES (12, 'tea')", count)


def test_time_word_is_in_doubt_unless_it_is_compared_with_a_text_column(shop, caplog):
    def items(*conditions):
        with Session(shop.engine) as session:
            return list(session.scalars(sa.select(Order.item).where(Order.item == "Today", *conditions)))

    shop.assert_tracks(shop.cached(items), "INSERT INTO orders (user_id, item) VALUES (20, 'Today')", items)
    as_date = sa.cast(sa.literal("Today"), sa.Date).is_not(None)
    assert_not_cached(shop.cached(lambda: items(as_date)), caplog, "relative time")


@pytest.mark.parametrize("is_declared", [False, True])
def test_argument_that_connects_to_another_database_bypasses_the_cache(shop, caplog, is_declared):
    reads, depends = CountedReads(), [shop.db.rows("counters")] if is_declared else shop.db

    @shop.cache.cached(600, key=f"value:{next(shop.numbers)}", depends=depends)
    def value(source):
        return reads.loaded(shop.rows(COUNTER))

    url = shop.engine.url.set(database="postgres")
    reads.function = lambda: value(Session(shop.engine))
    reads.warm()
    with psycopg.connect(shop.database.dsn, dbname="postgres") as other:
        sessions = Session(sa.create_engine(url)), AsyncSession(create_async_engine(url))
        by_class = Session(binds={Order: sa.create_engine(url)})
        scoped = orm.scoped_session(orm.sessionmaker(sa.create_engine(url)))
        for source in (*sessions, by_class, scoped, sa.create_engine("sqlite://"), other):
            before = reads.loads
            value(source=source)
            assert reads.loads == before + 1
    assert "an argument connects to the database postgres" in caplog.text
    assert reads.is_hit()


def test_object_from_the_identity_map_is_in_doubt(shop, caplog):
    shop.write("INSERT INTO orders VALUES (-1, -1, 'old')")
    with Session(shop.engine) as session:
        order = session.get_one(Order, -1)
        reads = shop.cached(lambda: [session.get_one(Order, order.id).item, shop.rows(COUNTER)])
        assert_not_cached(
            reads, caplog, "cached.<locals>.value, because its loader got a Order from the identity"
        )


def test_result_with_a_fingerprint_keeps_its_dependencies(shop):
    def read(version):
        return shop.cache.get_or_load(
            "typed", lambda: tuple(shop.rows(COUNTER)), 600, depends=shop.db, version=version
        )

    def is_hit(version):
        hits = shop.cache.counts.hits
        assert read(version) == tuple(shop.rows(COUNTER))
        return shop.cache.counts.hits > hits

    read(1)  # see `Shop`
    read(1)
    assert [is_hit(1), is_hit(2), is_hit(2)] == [True, False, True]
    shop.database.execute(INCREMENT)
    shop.db.sync()
    assert [is_hit(2), is_hit(2)] == [False, True]
