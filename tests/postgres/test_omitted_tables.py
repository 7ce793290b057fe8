"""A result is not stored if its loader reads a table that its declared rows omit."""

import contextlib
import io

import psycopg
import psycopg2
import pytest
from support.followed_shop import assert_not_cached

FUNCTIONS_SQL = """
CREATE FUNCTION atomic_count() RETURNS int8 BEGIN ATOMIC SELECT order_count(); END;
CREATE FUNCTION direct_count() RETURNS int8 RETURN (SELECT count(*) FROM orders);
CREATE FUNCTION recursive_count(n int) RETURNS int8 LANGUAGE plpgsql
    AS 'BEGIN IF n > 0 THEN RETURN recursive_count(n - 1); END IF; RETURN order_count(); END';
CREATE FUNCTION tenant.own_count() RETURNS int8 LANGUAGE sql SET search_path = public
    AS 'SELECT count(*) FROM orders';
CREATE VIEW order_view AS TABLE orders;
"""


@pytest.fixture(scope="module", autouse=True)
def functions(module_shop):
    module_shop.write(FUNCTIONS_SQL)


def assert_needs_orders(shop, caplog, loader):
    counters, orders = shop.db.rows("public.counters"), shop.db.rows("public.orders")
    shop.cached(loader, depends=[counters, orders]).warm()
    assert_not_cached(shop.cached(loader, depends=[counters]), caplog, "orders, which its `depends` omits")


@pytest.mark.parametrize(
    "query",
    [
        "SELECT order_count()",
        "SELECT atomic_count()",
        "SELECT direct_count()",
        "SELECT recursive_count(1)",
        "SELECT 1 ### 1",
        "TABLE counted",
        "TABLE orders; SELECT 1",
        "SELECT /* /* nested */ */ id FROM orders",
    ],
)
def test_read_by_a_function_or_an_unusual_statement(shop, caplog, query):
    assert_needs_orders(shop, caplog, query)


def test_read_of_a_table_that_is_not_followed(shop, caplog):
    reads = shop.cached("SELECT count(*) FROM keyless, counters", depends=[shop.db.rows("public.counters")])
    assert_not_cached(reads, caplog, "public.keyless, which its `depends` omits")


def test_read_by_a_function_with_its_own_search_path(shop, caplog):
    with shop.connect(options="-c search_path=tenant") as connection:
        assert_needs_orders(shop, caplog, lambda: shop.rows("SELECT own_count()", connection))


@pytest.mark.parametrize("source", ["orders", "(SELECT id FROM order_view)"])
def test_read_by_copy(shop, caplog, source):
    def load():
        with shop.connection.cursor().copy(f"COPY {source} TO STDOUT") as copy:
            return len(list(copy))

    assert_needs_orders(shop, caplog, load)


def test_read_in_a_pipeline(shop, caplog):
    def load():
        with shop.connection.pipeline():
            return shop.rows("TABLE orders")

    assert_needs_orders(shop, caplog, load)


@pytest.mark.parametrize("is_one_text", [False, True])
def test_read_in_a_snapshot_transaction(shop, caplog, is_one_text):
    isolation = "SET TRANSACTION ISOLATION LEVEL REPEATABLE READ"

    def load():
        with shop.connection.transaction():
            for sql in [f"{isolation}; TABLE orders"] if is_one_text else [isolation, "TABLE order_view"]:
                shop.connection.execute(sql)

    assert_needs_orders(shop, caplog, load)


def test_read_on_an_unwatched_connection(shop, caplog):
    with psycopg.connect(shop.database.dsn, autocommit=True) as connection:
        assert_needs_orders(shop, caplog, lambda: shop.rows("TABLE orders", connection))


@pytest.mark.parametrize(
    "read",
    [
        lambda cursor: cursor.execute("TABLE public.orders"),
        lambda cursor: cursor.copy_to(io.StringIO(), "orders"),
        lambda cursor: cursor.copy_expert("COPY orders TO STDOUT", io.StringIO()),
    ],
)
def test_read_with_psycopg2(shop, caplog, read):
    with contextlib.closing(psycopg2.connect(shop.database.dsn)) as connection:
        connection.autocommit = True
        assert_needs_orders(shop, caplog, lambda: read(connection.cursor()))


def test_write_to_another_table_is_not_a_read(shop):
    def load():
        shop.connection.execute("INSERT INTO audit DEFAULT VALUES")

    shop.cached(load, depends=[shop.db.rows("public.counters")]).warm()
