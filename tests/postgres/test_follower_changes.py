"""The changes that a follower turns into invalidations."""

import datetime
import decimal
import time
import uuid
from typing import Any

import psycopg
import pytest
from support.cached_queries import ORDERS, CachedQuery
from support.waiting import wait_until

from pycluster.cdc.pgoutput import ROWS_MAX


def test_insert_update_and_delete_invalidate_only_the_old_and_new_values(database):
    database.execute(ORDERS)
    follower = database.follow("orders:id,user_id")
    queries = [CachedQuery(database, user_id=user).warm() for user in (1, 2, 3, None)]
    table = CachedQuery(database).warm()
    for sql, hits in (
        ("INSERT INTO orders VALUES (3, 3, 'c')", [True, True, False, True]),
        ("UPDATE orders SET user_id = 2 WHERE id = 1", [False, False, True, True]),
        ("UPDATE orders SET user_id = NULL WHERE id = 2", [True, False, True, False]),
        ("DELETE FROM orders WHERE id = 3", [True, True, False, True]),
        ("TRUNCATE orders", [False] * 4),
    ):
        database.execute(sql)
        assert [query.is_hit() for query in queries] == hits, sql
        assert not table.is_hit()
    follower.stop()
    assert (follower.status()["state"], follower.status()["changed_rows"]) == ("stopped", 4)


@pytest.mark.extended
def test_index_identity_and_unchanged_toast_values_identify_the_rows(database):
    large = "".join(uuid.uuid4().hex for _ in range(500))
    database.execute(
        ORDERS + "CREATE TABLE keyed (id int PRIMARY KEY, count int); INSERT INTO keyed VALUES (1, 0), (2, 0)"
    )
    database.execute("UPDATE orders SET note = %s WHERE id = 1", large)
    database.follow("orders:note", "keyed:id")
    notes = [CachedQuery(database, note=note).warm() for note in (large, "b")]
    keyed = [CachedQuery(database, "keyed", id=number).warm() for number in (1, 2, 3)]
    database.execute("UPDATE orders SET user_id = 9 WHERE id = 1; UPDATE keyed SET count = 1 WHERE id = 1")
    assert [query.is_hit() for query in notes + keyed] == [False, True, False, True, True]
    database.execute("UPDATE keyed SET id = 3 WHERE id = 1")
    assert [query.is_hit() for query in keyed] == [False, True, False]


@pytest.mark.extended("test_values_that_postgresql_finds_equal_have_one_form")
def test_values_match_however_python_and_postgresql_spell_them(database):
    database.execute(f"""
        CREATE EXTENSION citext; CREATE TYPE mood AS ENUM ('glad'); CREATE DOMAIN code AS char(5);
        CREATE TABLE "Odd ""name" (u uuid, c code, t citext, n numeric(9, 3), d date, b bool, "e é" mood);
        ALTER TABLE "Odd ""name" REPLICA IDENTITY FULL;
        ALTER DATABASE {database.name} SET DateStyle = German;
        ALTER DATABASE {database.name} SET client_encoding = LATIN1""")
    database.follow('Odd "name:u,c,t,n,d,b,e é')
    values: dict[str, Any] = {
        "u": str(uuid.uuid4()).upper(),
        "c": "é",
        "t": "MiXed",
        "n": decimal.Decimal("1.50"),
    }
    values |= {"d": datetime.date(2020, 2, 3), "b": True, "e é": "glad"}
    queries = [CachedQuery(database, 'Odd "name', **{name: one}).warm() for name, one in values.items()]
    database.execute("""INSERT INTO "Odd ""name" DEFAULT VALUES""")
    assert all(query.is_hit() for query in queries)
    row = values | {"t": "mixED", "n": decimal.Decimal("1.5")}
    database.execute("""INSERT INTO "Odd ""name" VALUES (%s, %s, %s, %s, %s, %s, %s)""", *row.values())
    assert [(query.is_hit(), len(query.read())) for query in queries] == [(False, 1)] * len(values)


@pytest.mark.extended
def test_streamed_transaction_takes_effect_only_at_its_commit(database):
    database.execute(ORDERS + "CREATE TABLE other (id int PRIMARY KEY)")
    database.follow("orders:user_id", "other:id")
    first, second = (CachedQuery(database, user_id=user).warm() for user in (1, 2))
    other = CachedQuery(database, "other", id=1).warm()
    bulk = "INSERT INTO orders SELECT n, 7, repeat('x', 1500) FROM generate_series(10, 5000) n"
    with psycopg.connect(database.dsn) as writer:
        writer.execute(f"UPDATE orders SET note = 'undone'; {bulk}")
        database.execute("INSERT INTO other VALUES (1)")
        assert [query.is_hit() for query in (first, second, other)] == [True, True, False]
        writer.rollback()
        writer.execute(f"UPDATE orders SET note = 'c' WHERE id = 1; SAVEPOINT s; {bulk}; ROLLBACK TO s")
        assert first.is_hit()
    assert [query.is_hit() for query in (first, second, other)] == [False, True, True]
    streamed = "SELECT max(stream_txns) FROM pg_stat_replication_slots"
    wait_until(lambda: database.execute(streamed)[0][0] > 0, "evidence that PostgreSQL has streamed them")


@pytest.mark.extended
def test_huge_transaction_invalidates_the_table(database):
    database.execute(ORDERS)
    database.follow("orders:id")
    last, untouched = (CachedQuery(database, id=number).warm() for number in (ROWS_MAX + 100, 1))
    database.execute("INSERT INTO orders SELECT generate_series(3, %s::int)", ROWS_MAX + 100)
    assert (last.is_hit(), untouched.is_hit()) == (False, False)


@pytest.mark.extended("test_insert_update_and_delete_invalidate_only_the_old_and_new_values")
def test_changes_from_a_replication_origin_count_and_foreign_messages_do_not(database):
    database.execute(ORDERS)
    follower = database.follow("orders:user_id")
    query = CachedQuery(database, user_id=1).warm()
    for content in (b"", b"9" * 16, b"\xff\0" * 1_000):
        for prefix in ("pycluster", "other"):
            for is_transactional in (True, False):
                database.execute(
                    "SELECT pg_logical_emit_message(%s, %s, %s)", is_transactional, prefix, content
                )
    assert query.is_hit()
    database.execute("SELECT pg_replication_origin_create(%s)", database.name)
    database.execute("SELECT pg_replication_origin_session_setup(%s)", database.name)
    database.execute("UPDATE orders SET note = 'c'; SELECT pg_logical_emit_message(true, 'pycluster', 'x')")
    assert not query.is_hit()
    assert "WARNING follow " + database.name not in follower.log


@pytest.mark.extended("test_calls_run_their_loader_once_the_lease_is_older_than_max_lag")
def test_calls_run_their_loader_once_the_dead_follower_lags_and_its_slot_is_gone(database):
    database.execute(ORDERS)
    follower = database.follow("orders:user_id")
    CachedQuery(database, user_id=1).warm()
    follower.process.kill()
    follower.process.wait()
    database.execute("UPDATE orders SET note = 'c'")
    query, committed_s = CachedQuery(database, user_id=1, max_lag=0.5), time.monotonic()
    wait_until(lambda: time.monotonic() > committed_s + 0.5, "max_lag")
    assert query.read() == query.query()
    slots = "SELECT 1 FROM pg_replication_slots WHERE database = current_database()"
    wait_until(lambda: not database.execute(slots), "the slot's removal")
    database.follow("orders:user_id")
    assert not CachedQuery(database, user_id=1).is_hit()


@pytest.mark.extended("test_overlapping_follower_keeps_the_cache_warm")
def test_restart_with_overlapping_followers_keeps_the_cache_warm(database):
    database.execute(ORDERS)
    old = database.follow("orders:user_id")
    changed, kept = (CachedQuery(database, user_id=user).warm() for user in (1, 2))
    new = database.follow("orders:user_id")
    old.stop()
    database.execute("UPDATE orders SET note = 'c' WHERE id = 1")
    assert not changed.is_hit()
    assert kept.is_hit(), new.log


@pytest.mark.extended("test_newest_subscription_replaces_another_but_not_that_of_another_database")
def test_follower_with_other_tables_takes_over_and_the_old_one_stands_by(database):
    database.execute(ORDERS + "CREATE TABLE other (id int PRIMARY KEY)")
    old = database.follow("orders:user_id")
    new = database.follow("other:id")
    old.wait_for("standby", "same arguments")
    other = CachedQuery(database, "other", id=1).warm()
    database.execute("INSERT INTO other VALUES (1)")
    assert not other.is_hit()
    new.stop()
    old.wait_for("following")
    CachedQuery(database, user_id=1).warm()
