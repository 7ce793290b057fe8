"""Migrations during long transactions, renamed tables, and a publication that makes updates fail."""

import contextlib

import psycopg
import pytest
from support.cached_queries import ORDERS, CachedQuery
from support.followed_database import FollowedDatabase
from support.waiting import wait_until

from pycluster.chaos.postgres import PostgresServer

pytestmark = pytest.mark.extended

EVENTS = """
CREATE TABLE events (id int PRIMARY KEY, note text) PARTITION BY RANGE (id);
CREATE TABLE low PARTITION OF events FOR VALUES FROM (0) TO (10);
"""
NEW_PARTITION = "CREATE TABLE high PARTITION OF events DEFAULT; INSERT INTO events VALUES (11, 'a')"
KEYED = "CREATE TABLE keyed (id int PRIMARY KEY); INSERT INTO keyed VALUES (1);"
DROP_KEY = "ALTER TABLE keyed DROP CONSTRAINT keyed_pkey"
SLOTS = "SELECT slot_name FROM pg_replication_slots WHERE database = current_database()"
WAITING = "waiting for open transactions"


@contextlib.contextmanager
def long_transaction(database):
    with psycopg.connect(database.dsn) as connection:
        connection.execute("SELECT pg_current_xact_id()")
        yield connection


def is_writable(database, table):
    try:
        database.execute(f"UPDATE {table} SET id = id")
    except psycopg.errors.ObjectNotInPrerequisiteState, psycopg.errors.InvalidColumnReference:
        return False
    return True


def test_new_partition_beside_a_long_transaction_keeps_the_values_of_other_tables(database):
    database.execute(ORDERS + EVENTS)
    follower = database.follow("orders:user_id", "events:id")
    kept, changed = (CachedQuery(database, user_id=number).warm() for number in (1, 2))
    event = CachedQuery(database, "events", id=11).warm()
    with long_transaction(database) as writer:
        database.execute(NEW_PARTITION)
        writer.execute("UPDATE orders SET note = 'open' WHERE id = 2")
        follower.wait_for("following", f"public.events run their loaders; {WAITING}")
        assert (kept.is_hit(), changed.is_hit(), event.is_hit()) == (True, True, False)
        database.execute("UPDATE events SET note = 'b'")
        assert not event.is_hit()
    wait_until(event.is_hit, "the new partition")
    assert (kept.is_hit(), changed.is_hit()) == (True, False)
    database.execute("UPDATE events SET note = 'c'")
    assert not event.is_hit()
    wait_until(lambda: len(database.execute(SLOTS)) == 1, "the removal of the first slot")


def test_transaction_that_spans_the_switch_of_slots_delays_only_the_new_table(database):
    database.execute(ORDERS + EVENTS)
    follower = database.follow("orders:user_id", "events:id")
    order, event = CachedQuery(database, user_id=1).warm(), CachedQuery(database, "events", id=11)
    waits_for = "SELECT 1 FROM pg_stat_activity WHERE %s = ANY (pg_blocking_pids(pid))"
    with contextlib.ExitStack() as stack:
        # Creating a slot waits twice for the open transactions. Later transactions do not delay it.
        first = stack.enter_context(long_transaction(database))
        database.execute(NEW_PARTITION)
        wait_until(lambda: database.execute(waits_for, first.info.backend_pid), "the first wait")
        second = stack.enter_context(long_transaction(database))
        first.commit()
        wait_until(lambda: database.execute(waits_for, second.info.backend_pid), "the second wait")
        slots = database.execute(SLOTS)
        stack.enter_context(long_transaction(database)).execute("UPDATE orders SET note = 'open'")
        second.commit()
        wait_until(lambda: len(database.execute(SLOTS)) == 1, "the switch")
        assert database.execute(SLOTS)[0] in slots
        follower.wait_for("following", WAITING)
        assert (order.is_hit(), event.is_hit(), event.is_hit()) == (True, False, False)
    assert not order.is_hit()
    wait_until(event.is_hit, "the new partition")


def test_new_table_of_a_schema_waits_for_locks_and_transactions_while_the_rest_is_cached(database):
    database.execute(f"{ORDERS} CREATE TABLE late (id int)")
    follower = database.follow(args=("--schema", "public"))
    order = CachedQuery(database, id=1).warm()
    with psycopg.connect(database.dsn) as vacuum, long_transaction(database):
        # The lock is granted when the migration commits, so it precedes the follower's.
        with psycopg.connect(database.dsn) as migration:
            migration.execute("ALTER TABLE late ADD PRIMARY KEY (id)")
            vacuum.pgconn.send_query(b"BEGIN; LOCK late IN SHARE UPDATE EXCLUSIVE MODE")
            wait_until(
                lambda: database.execute("SELECT 1 FROM pg_locks WHERE NOT granted"), "the lock request"
            )
        while vacuum.pgconn.get_result():
            pass
        follower.wait_for("following", "lacks public.late")
        assert order.is_hit()
        vacuum.commit()
        follower.wait_for("following", WAITING)
        assert order.is_hit()
    wait_until(CachedQuery(database, "late", id=1).is_hit, "the new table")


def test_server_without_a_second_slot_still_gets_the_new_partition_followed(cache_cluster, tmp_path):
    with (
        PostgresServer({"max_replication_slots": "1"}) as server,
        contextlib.closing(FollowedDatabase(server, cache_cluster.url, tmp_path)) as database,
    ):
        database.execute(EVENTS)
        follower = database.follow("events:id")
        database.execute(NEW_PARTITION)
        wait_until(lambda: "cannot create a second slot" in follower.log, "the fallback")
        follower.wait_for("following")
        wait_until(CachedQuery(database, "events", id=11).is_hit, "the new partition")


def test_follower_starts_without_a_renamed_table_and_reports_it(database):
    database.execute(ORDERS + KEYED)
    database.follow("orders:user_id", "keyed").stop()
    database.execute("ALTER TABLE keyed RENAME TO renamed")
    database.follow("orders:user_id", "keyed").wait_for("following", "table keyed does not exist")
    CachedQuery(database, user_id=1).warm()
    database.execute("ALTER TABLE renamed RENAME TO keyed")
    wait_until(CachedQuery(database, "keyed").is_hit, "the table under its old name")


@pytest.mark.parametrize("slot", ["first", "next"])
def test_table_that_loses_its_key_is_unpublished_while_a_slot_waits(database, slot):
    database.execute(EVENTS + KEYED)
    follower = database.follow("events", "keyed")
    with long_transaction(database):
        if slot == "first":
            follower.stop()
            database.start_follower("events", "keyed").wait_for("starting", WAITING)
        else:
            database.execute(NEW_PARTITION)
            follower.wait_for("following", WAITING)
        database.execute(DROP_KEY)
        wait_until(lambda: is_writable(database, "keyed"), "the repair")


@pytest.mark.parametrize(
    ("version", "publication", "table"),
    [
        (14, "FOR TABLE orders, keyed", "keyed"),
        (14, "FOR TABLE orders, events", "low"),
        (14, "FOR ALL TABLES", "keyed"),
        (15, "FOR TABLE orders, TABLES IN SCHEMA public", "keyed"),
    ],
)
def test_role_that_may_not_repair_reports_the_sql(database, version, publication, table):
    if database.connection.info.server_version < version * 10_000:
        pytest.skip(f"needs PostgreSQL {version}")
    database.execute(f"""{ORDERS} {EVENTS} {KEYED} INSERT INTO events VALUES (1);
        CREATE ROLE {database.name} LOGIN REPLICATION; CREATE PUBLICATION pycluster {publication}""")
    follower = database.follow("orders", dsn=database.server.dsn(database.name, database.name))
    order = CachedQuery(database).warm()
    database.execute(f"ALTER TABLE {table} REPLICA IDENTITY NOTHING")
    assert not is_writable(database, table)
    wait_until(lambda: follower.status()["repairs"], "the report")
    assert order.is_hit()
    database.execute(follower.status()["repairs"][f"public.{table}"])
    assert is_writable(database, table)
    wait_until(lambda: not follower.status()["repairs"], "the report to clear")


def test_follower_without_usable_tables_keeps_running_to_report_failing_updates(database):
    database.execute(f"""{KEYED} CREATE PUBLICATION pycluster FOR TABLE keyed; {DROP_KEY};
        CREATE ROLE {database.name} LOGIN REPLICATION""")
    follower = database.start_follower("keyed", dsn=database.server.dsn(database.name, database.name))
    follower.wait_for("failed", "updates of public.keyed fail")
    assert list(follower.status()["repairs"]) == ["public.keyed"]


def test_publication_from_before_an_upgrade_gets_the_generated_columns(database):
    database.execute(f"""{ORDERS} ALTER TABLE orders ADD twice int GENERATED ALWAYS AS (2 * id) STORED;
        CREATE PUBLICATION pycluster FOR TABLE orders""")
    assert is_writable(database, "orders") == (database.connection.info.server_version < 180_000)
    database.follow("orders:user_id")
    query = CachedQuery(database, user_id=1).warm()
    database.execute("UPDATE orders SET note = 'c'")
    assert not query.is_hit()
