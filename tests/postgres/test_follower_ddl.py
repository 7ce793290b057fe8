"""DDL, which the replication stream omits."""

import signal

import psycopg
import pytest
from support.cached_queries import ORDERS, CachedQuery
from support.waiting import wait_until

pytestmark = pytest.mark.extended

EVENTS = """
CREATE TABLE events (id int PRIMARY KEY, note text) PARTITION BY RANGE (id);
CREATE TABLE low PARTITION OF events FOR VALUES FROM (0) TO (20) PARTITION BY RANGE (id);
CREATE TABLE lowest PARTITION OF low FOR VALUES FROM (0) TO (10);
CREATE TABLE high (note text, id int PRIMARY KEY);
ALTER TABLE events ATTACH PARTITION high FOR VALUES FROM (20) TO (30);
INSERT INTO events VALUES (1, 'a'), (21, 'b'), (22, 'c');
"""


def test_ddl_invalidates_its_table_but_maintenance_does_not(database):
    database.execute(f"""{ORDERS}; CREATE TABLE other (id int PRIMARY KEY);
        CREATE TYPE mood AS ENUM ('glad'); CREATE TYPE pair AS (a int);
        ALTER TABLE orders ADD mood mood DEFAULT 'glad', ADD pair pair DEFAULT '(1)'""")
    database.follow("orders:user_id", "other")
    query, other = CachedQuery(database, user_id=1).warm(), CachedQuery(database, "other").warm()
    for sql in ("ANALYZE orders", "VACUUM (FREEZE, ANALYZE) orders", "CREATE TABLE unrelated ()"):
        database.execute(sql)
        assert query.is_hit(), sql
    for sql in (
        "ALTER TABLE orders ALTER note TYPE text USING upper(note)",
        "ALTER TABLE orders ALTER user_id TYPE bigint",
        "ALTER TABLE orders ADD extra int DEFAULT 5",
        "ALTER TABLE orders RENAME extra TO renamed",
        "ALTER TABLE orders DROP note",
        "ALTER TYPE mood RENAME VALUE 'glad' TO 'happy'",
        "ALTER TYPE pair ADD ATTRIBUTE b int",
        "CREATE POLICY own ON orders USING (true)",
        "ALTER TABLE orders RENAME TO away; ALTER TABLE away RENAME TO orders",
        "UPDATE orders SET renamed = 6",
    ):
        database.execute(sql)
        assert (query.is_hit(), query.is_hit(), other.is_hit()) == (False, True, True), sql


def test_exclusive_lock_on_a_table_does_not_stall_the_follower(database):
    database.execute(ORDERS + "CREATE TABLE other (id int PRIMARY KEY)")
    database.follow("orders", "other")
    other = CachedQuery(database, "other").warm()
    with psycopg.connect(database.dsn) as migration:
        migration.execute("ALTER TABLE orders ADD extra int")
        database.execute("ALTER TABLE other ADD extra int")
        assert (other.is_hit(), other.is_hit()) == (False, True)


def test_recreated_table_is_published_again(database):
    database.execute(ORDERS)
    database.follow("orders:user_id")
    query = CachedQuery(database, user_id=1).warm()
    database.execute(f"DROP TABLE orders; {ORDERS} UPDATE orders SET note = 'new'")
    assert not query.is_hit()
    wait_until(query.is_hit, "the new table")
    database.execute("UPDATE orders SET note = 'newer'")
    assert not query.is_hit()


def test_change_while_a_table_was_briefly_unpublished_is_not_missed(database):
    database.execute(ORDERS)
    follower = database.follow("orders:user_id")
    query = CachedQuery(database, user_id=1).warm()
    with psycopg.connect(database.dsn) as writer:
        follower.process.send_signal(signal.SIGSTOP)
        database.execute("ALTER PUBLICATION pycluster DROP TABLE orders")
        writer.execute("UPDATE orders SET note = 'unpublished'")
        database.execute("ALTER PUBLICATION pycluster ADD TABLE orders")
        follower.process.send_signal(signal.SIGCONT)
        follower.wait_for("following", "waiting for open transactions")
    assert not query.is_hit()


def test_table_that_loses_its_identity_is_unpublished_and_the_rest_is_followed(database):
    database.execute(ORDERS + "CREATE TABLE keyed (id int PRIMARY KEY); INSERT INTO keyed VALUES (1)")
    follower = database.follow("orders:user_id", "keyed:id")
    keyed = CachedQuery(database, "keyed", id=1).warm()
    database.execute("ALTER TABLE keyed DROP CONSTRAINT keyed_pkey")
    follower.wait_for("following", 'ALTER TABLE "public"."keyed" REPLICA IDENTITY FULL;')
    database.execute("UPDATE keyed SET id = 2")
    assert (keyed.is_hit(), keyed.is_hit()) == (False, False)
    wait_until(lambda: list(database.followed()) == ["public.orders"], "the new subscription")
    CachedQuery(database, user_id=1).warm()


def test_partitions_are_followed_through_their_root(database):
    database.execute(EVENTS)
    follower = database.follow("events:id", "high:id")
    queries = [CachedQuery(database, "events", id=number).warm() for number in (1, 21, 22)]
    partition = CachedQuery(database, "high", id=21).warm()
    database.execute("UPDATE events SET id = 2 WHERE id = 21")
    assert [query.is_hit() for query in (*queries, partition)] == [True, False, True, False]
    for sql in ("TRUNCATE lowest", "ALTER TABLE events DETACH PARTITION high", "DROP TABLE lowest"):
        database.execute(sql)
        assert not queries[0].is_hit(), sql
        queries[0].warm()
    database.execute("CREATE TABLE new PARTITION OF low DEFAULT; INSERT INTO events VALUES (1, 'new')")
    assert not queries[0].is_hit()
    wait_until(queries[0].is_hit, "the new partition")
    database.execute("DELETE FROM events")
    assert not queries[0].is_hit(), follower.log


def test_partition_that_comes_and_goes_between_two_heartbeats_is_noticed(database):
    database.execute(EVENTS)
    follower = database.follow("events:id")
    query = CachedQuery(database, "events", id=31)
    CachedQuery(database, "events", id=1).warm()
    follower.process.send_signal(signal.SIGSTOP)
    database.execute("CREATE TABLE brief PARTITION OF events DEFAULT; INSERT INTO events VALUES (31)")
    assert query.read()
    database.execute("DROP TABLE brief")
    follower.process.send_signal(signal.SIGCONT)
    assert not query.is_hit()


def test_new_child_without_an_identity_stays_writable_and_stops_the_caching_of_its_parent(database):
    database.execute(f"{ORDERS} CREATE TABLE old () INHERITS (orders); ALTER TABLE old REPLICA IDENTITY FULL")
    follower = database.follow("orders:user_id")
    query = CachedQuery(database, user_id=1, max_lag=0.5)
    CachedQuery(database, user_id=1).warm()
    database.execute("INSERT INTO old VALUES (3, 1)")
    assert not CachedQuery(database, user_id=1).is_hit()
    database.execute(
        "CREATE TABLE new () INHERITS (orders); INSERT INTO new VALUES (4, 1); UPDATE new SET id = 5"
    )
    follower.wait_for("failed", 'ALTER TABLE "public"."new" REPLICA IDENTITY FULL;')
    assert not query.is_hit()
    database.execute("ALTER TABLE new REPLICA IDENTITY FULL")
    follower.wait_for("following")


@pytest.mark.parametrize(
    ("setup", "hiding"),
    [
        ("CREATE SCHEMA tenant", "CREATE TABLE tenant.orders (LIKE orders)"),
        ("CREATE SCHEMA tenant", "CREATE VIEW tenant.orders AS SELECT 1 AS user_id"),
        ("CREATE SCHEMA tenant CREATE TABLE new (user_id int)", "ALTER TABLE tenant.new RENAME TO orders"),
        ("CREATE SCHEMA new CREATE TABLE orders (user_id int)", "ALTER SCHEMA new RENAME TO tenant"),
        (
            "CREATE SCHEMA tenant; CREATE SCHEMA new CREATE TABLE orders (user_id int)",
            "ALTER TABLE new.orders SET SCHEMA tenant",
        ),
    ],
    ids=["table", "view", "renamed table", "renamed schema", "moved table"],
)
def test_relation_that_hides_a_table_in_the_search_path_of_a_loader_invalidates_it(database, setup, hiding):
    database.execute(f"{ORDERS} CREATE TABLE other (id int PRIMARY KEY); {setup}")
    database.follow("orders:user_id", "other")
    database.execute("SET search_path = tenant, public")
    query, other = CachedQuery(database, user_id=1).warm(), CachedQuery(database, "other").warm()
    database.execute("CREATE TEMPORARY TABLE other ()")
    other.db.sync()
    database.execute(f"DROP TABLE pg_temp.other; {hiding}")
    assert (query.is_hit(), other.is_hit()) == (False, True)


def test_child_of_two_children_is_followed(database):
    database.execute("""CREATE TABLE base (id int PRIMARY KEY);
        CREATE TABLE one (PRIMARY KEY (id)) INHERITS (base);
        CREATE TABLE two (PRIMARY KEY (id)) INHERITS (base);
        CREATE TABLE joined (PRIMARY KEY (id)) INHERITS (one, two)""")
    database.follow("base:id")
    query = CachedQuery(database, "base", id=1).warm()
    database.execute("INSERT INTO joined VALUES (1)")
    assert not query.is_hit()
