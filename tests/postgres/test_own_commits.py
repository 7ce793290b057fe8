"""Which cached calls wait for a commit of their own process."""

import contextlib

import psycopg
import pytest
from support.cached_reads import MAX_LAG_S, ORDERS_SQL, CountedReads, suspended
from support.followed_database import FollowedDatabase

from pycluster.chaos.postgres import PostgresServer
from pycluster.client.patterns import Cache, Database

pytestmark = pytest.mark.extended

TABLES_SQL = """
CREATE TABLE visit (n int);
CREATE TABLE product (id int PRIMARY KEY);
CREATE TABLE users (id int PRIMARY KEY);
INSERT INTO users VALUES (1);
ALTER TABLE orders ADD buyer int REFERENCES users ON DELETE CASCADE;
CREATE VIEW order_view AS TABLE orders;
CREATE FUNCTION next_order() RETURNS int LANGUAGE sql AS 'SELECT add_order(1); SELECT 1';
CREATE TABLE defaulted (n int DEFAULT next_order());
CREATE FUNCTION on_insert() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN PERFORM add_order(1); RETURN NEW; END';
CREATE TABLE triggered (n int);
CREATE TRIGGER ordering AFTER INSERT ON triggered FOR EACH ROW EXECUTE FUNCTION on_insert();
CREATE TABLE old_orders (LIKE orders INCLUDING ALL) INHERITS (orders);
"""
COUNT = "SELECT count(*) FROM orders"


def cached_count(database, connection):
    cache, reads = Cache(database.client, prefix=f"{database.name}:"), CountedReads()
    db = Database(cache, database.name, max_lag=MAX_LAG_S)
    cached = cache.cached(600, key="count", depends=[db.rows("orders")])
    reads.function = cached(lambda: reads.loaded(db.watch(connection).execute(COUNT).fetchall()[0][0]))
    return db, reads


@pytest.fixture(scope="module")
def shop(postgres, cache_cluster, tmp_path_factory):
    directory = tmp_path_factory.mktemp("follower")
    with contextlib.closing(FollowedDatabase(postgres, cache_cluster.url, directory)) as database:
        database.execute(ORDERS_SQL + TABLES_SQL)
        yield database, database.follow("orders", "product").process.pid


@pytest.mark.parametrize(
    ("statements", "is_related"),
    [
        (["INSERT INTO visit VALUES (1)"], False),
        (["BEGIN", 'UPDATE "visit" SET n = 2', "INSERT INTO product VALUES (1)", "COMMIT"], False),
        (["SELECT * FROM orders FOR UPDATE"], False),
        (["BEGIN", "DELETE FROM visit", "UPDATE Orders SET item = ''", "COMMIT"], True),
        (["BEGIN", "DELETE FROM visit", "SELECT add_order(1)", "DELETE FROM visit", "COMMIT"], True),
        (["DELETE FROM users"], True),
        (["DELETE FROM order_view"], True),
        (["DELETE FROM old_orders"], True),
        (["INSERT INTO triggered VALUES (1)"], True),
        (["INSERT INTO defaulted DEFAULT VALUES"], True),
        (["INSERT INTO visit VALUES (next_order())"], True),
    ],
)
def test_call_waits_only_for_commits_that_can_change_its_tables(shop, statements, is_related):
    database, follower = shop
    with psycopg.connect(database.dsn, autocommit=True) as connection:
        db, reads = cached_count(database, connection)
        db.watch(connection)
        db.sync()
        with suspended(follower):
            reads.warm()
            for sql in statements:
                connection.execute(sql)
            assert reads.is_hit() != is_related


def test_loader_on_a_lagging_replica_reads_the_commit_of_its_process(postgres, database):
    database.execute(ORDERS_SQL)
    with PostgresServer({"recovery_min_apply_delay": "600"}, primary=postgres) as standby:
        database.follow("orders", args=("--replica", standby.dsn(database.name)))
        with psycopg.connect(standby.dsn(database.name), autocommit=True) as replica:
            db, reads = cached_count(database, replica)
            reads.warm()
            db.watch(database.connection).execute("INSERT INTO orders (user_id, item) VALUES (1, '')")
            assert reads.function() == 1
