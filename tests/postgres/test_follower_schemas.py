"""`--schema`, which follows every table that is safe to publish."""

import time

import pytest
from support.cached_queries import ORDERS, CachedQuery
from support.waiting import wait_until

pytestmark = pytest.mark.extended

PUBLIC = ("--schema", "public")
IDENTITIES = "SELECT oid, relreplident FROM pg_class WHERE relnamespace = 'public'::regnamespace ORDER BY 1"
PUBLISHED = "SELECT tablename FROM pg_publication_tables ORDER BY 1"


def test_tables_are_followed_by_the_indexed_columns_of_their_identity(database):
    database.execute(f"""{ORDERS} CREATE INDEX ON orders (user_id) INCLUDE (note);
        CREATE TABLE keyed (a int, b text, c int UNIQUE, PRIMARY KEY (a, b));
        CREATE TABLE timed (at timestamptz PRIMARY KEY);
        CREATE TABLE noted (id int, note text); ALTER TABLE noted REPLICA IDENTITY FULL;
        CREATE TABLE events (id int PRIMARY KEY) PARTITION BY RANGE (id);
        CREATE TABLE rest PARTITION OF events DEFAULT;
        CREATE SCHEMA "E U"; CREATE TABLE "E U".orders (id int PRIMARY KEY);
        CREATE SCHEMA other; CREATE TABLE other.ignored (id int PRIMARY KEY)""")
    database.follow("noted:note", args=(*PUBLIC, "--schema", "E U"))
    assert database.followed() == {
        "public.orders": ["id", "user_id"],
        "public.keyed": ["a", "b"],
        "public.timed": [],
        "public.noted": ["note"],
        "public.events": ["id"],
        "E U.orders": ["id"],
    }
    queries = [CachedQuery(database, "public.orders", user_id=number).warm() for number in (1, 2)]
    database.execute("UPDATE orders SET note = 'c' WHERE id = 1")
    assert [query.is_hit() for query in queries] == [False, True]


def test_unsafe_tables_are_reported_and_stay_writable_and_unchanged(database):
    database.execute(f"""{ORDERS} CREATE TABLE keyless (id int); CREATE VIEW a_view AS SELECT 1;
        CREATE TABLE deferred (id int PRIMARY KEY DEFERRABLE);
        CREATE TABLE nothing (id int PRIMARY KEY); ALTER TABLE nothing REPLICA IDENTITY NOTHING;
        CREATE UNLOGGED TABLE scratch (id int PRIMARY KEY); CREATE MATERIALIZED VIEW totals AS SELECT 1""")
    identities = database.execute(IDENTITIES)
    follower = database.follow(args=PUBLIC)
    assert database.execute(PUBLISHED) == [("orders",)]
    assert database.execute(IDENTITIES) == identities
    checked = database.run_follower(args=(*PUBLIC, "--check"))
    assert (checked.returncode, follower.status()["skipped_count"]) == (0, 5)
    for text in (checked.stdout, follower.log, " ".join(follower.status()["skipped"])):
        for name in ("keyless", "deferred", "nothing"):
            assert f"public.{name} has no replica identity" in text
            database.execute(f"UPDATE {name} SET id = 1")
        assert "scratch is unlogged" in text
        assert "totals is a materialized view" in text
    database.execute("ALTER TABLE keyless ADD PRIMARY KEY (id)")
    wait_until(lambda: database.followed().get("public.keyless") == ["id"], "the table with its new key")


def test_empty_schema_gains_and_loses_tables(database):
    database.follow(args=PUBLIC)
    database.execute(ORDERS)
    query = CachedQuery(database, id=1)
    wait_until(query.is_hit, "a cache hit")
    database.execute("UPDATE orders SET note = 'c'")
    assert not query.is_hit()
    database.execute("ALTER TABLE orders RENAME TO sales")
    wait_until(lambda: list(database.followed()) == ["public.sales"], "the new name")
    database.execute("DROP TABLE sales")
    wait_until(lambda: not database.followed(), "the table's removal")


def test_new_table_and_new_column_keep_the_values_of_other_tables(database):
    database.execute(f"{ORDERS} CREATE TABLE keyed (id int PRIMARY KEY)")
    database.follow(args=PUBLIC)
    kept, changed = (CachedQuery(database, id=number).warm() for number in (1, 2))
    keyed = CachedQuery(database, "keyed", id=1).warm()
    database.execute("CREATE TABLE late (id int PRIMARY KEY); UPDATE orders SET note = 'c' WHERE id = 2")
    late = CachedQuery(database, "late", id=1)
    wait_until(late.is_hit, "the new table")
    assert (kept.is_hit(), changed.is_hit()) == (True, False)
    database.execute("INSERT INTO late VALUES (1); UPDATE orders SET note = 'd'")
    assert (late.is_hit(), kept.is_hit()) == (False, False)
    database.execute("CREATE INDEX ON orders (user_id)")
    wait_until(CachedQuery(database, user_id=1).is_hit, "the new column")
    assert keyed.is_hit()


def test_barriers_cause_at_most_twenty_heartbeats_a_second_with_500_tables(database):
    names = [f"table_{number}" for number in range(500)]
    database.execute(
        "".join(f"CREATE TABLE {one} (); ALTER TABLE {one} REPLICA IDENTITY FULL;" for one in names)
    )
    database.execute(f"CREATE PUBLICATION pycluster FOR TABLE {', '.join(names)}")
    database.follow(args=PUBLIC)
    db = CachedQuery(database, names[0]).db
    db.sync()
    started_s = time.monotonic()
    for _ in range(21):  # each needs a heartbeat that starts after it
        db.sync()
    assert time.monotonic() - started_s >= 1


def test_role_publishes_its_own_tables_and_reports_the_sql_for_the_rest(database):
    role = database.name
    database.execute(f"""CREATE ROLE {role} LOGIN REPLICATION; GRANT CREATE ON DATABASE {role} TO {role};
        CREATE TABLE theirs (id int PRIMARY KEY); {ORDERS} ALTER TABLE orders OWNER TO {role}""")
    follower = database.follow(args=PUBLIC, dsn=database.server.dsn(database.name, role))
    assert list(database.followed()) == ["public.orders"]
    statement = 'ALTER PUBLICATION "pycluster" ADD TABLE ONLY "public"."theirs";'
    follower.wait_for("following", statement)
    database.execute(statement)
    wait_until(lambda: "public.theirs" in database.followed(), "the published table")
