"""Bad input, missing rights, secrets, and `--forget`."""

import fcntl
import os
import subprocess
import sys
from contextlib import closing
from pathlib import Path

import pytest
from support.cached_queries import ORDERS, CachedQuery
from support.followed_database import FollowedDatabase
from support.forked_commands import ForkedCommand, run_command
from support.waiting import wait_until

from pycluster.cdc import stream
from pycluster.cdc.dsn import Dsn
from pycluster.chaos.postgres import PostgresServer
from pycluster.cli.commands import follow
from pycluster.client.patterns.freshness import subscription
from pycluster.supervisor.changes.checks.ports import find_free_port_range

pytestmark = pytest.mark.extended

PASSWORD = "s3cret"


def statements_in(output):
    return [line for line in output.splitlines() if line.endswith(";")]


def test_printed_sql_is_all_that_a_role_without_rights_needs(database):
    role = database.name
    database.execute(f'CREATE ROLE {role} LOGIN; CREATE TABLE "a""; --" (id int); {ORDERS}')
    database.execute("ALTER TABLE orders REPLICA IDENTITY DEFAULT, SET UNLOGGED")
    tables, dsn = ('a"; --', "orders:user_id"), database.server.dsn(database.name, role)
    result = database.run_follower(*tables, dsn=dsn)
    assert result.returncode == 2
    assert "has no replica identity" in result.stderr
    assert "lacks the old values of user_id" in result.stderr
    for statement in statements_in(result.stderr):
        database.execute(statement)
    assert database.run_follower(*tables, dsn=dsn, args=("--check",)).returncode == 0
    database.follow(*tables, dsn=dsn)
    query = CachedQuery(database, user_id=1).warm()
    database.execute("UPDATE orders SET note = 'c'")
    assert not query.is_hit()


def test_role_that_may_not_publish_gets_the_sql_and_check_changes_nothing(database):
    database.execute(f"CREATE ROLE {database.name} LOGIN REPLICATION; {ORDERS}")
    denied = database.run_follower("orders", dsn=database.server.dsn(database.name, database.name))
    checked = database.run_follower("orders", args=("--check",))
    assert (denied.returncode, checked.returncode) == (2, 2)
    assert statements_in(denied.stderr) == statements_in(checked.stderr)
    assert 'ALTER PUBLICATION "pycluster" ADD TABLE ONLY "public"."orders";' in denied.stderr
    assert not database.execute("SELECT 1 FROM pg_publication")


def test_unsupported_tables_and_columns_are_refused_before_anything_is_published(database):
    database.execute(f"""{ORDERS}
        CREATE VIEW a_view AS SELECT 1; CREATE MATERIALIZED VIEW a_matview AS SELECT 1;
        CREATE FOREIGN DATA WRAPPER nothing; CREATE SERVER nowhere FOREIGN DATA WRAPPER nothing;
        CREATE TABLE parted (id int) PARTITION BY LIST (id);
        CREATE FOREIGN TABLE remote PARTITION OF parted DEFAULT SERVER nowhere;
        CREATE TABLE deferred (id int PRIMARY KEY DEFERRABLE);
        CREATE COLLATION caseless (provider = icu, locale = 'und-u-ks-level2', deterministic = false);
        CREATE TABLE typed (id int PRIMARY KEY, f float8, a int[], c text COLLATE caseless,
            g int GENERATED ALWAYS AS (id + 1) STORED)""")
    tables = ("orders", "Orders", "a_view", "a_matview", "parted", "deferred", "pg_class", "typed:f,a,c,g,x")
    result = database.run_follower(*tables)
    assert result.returncode == 2
    for expected in (
        "table Orders does not exist",
        "a_view is a view",
        "a_matview is a materialized view",
        "remote is a foreign table",
        "deferred has no replica identity",
        "pg_class is not a table that PostgreSQL can publish",
        "typed.f has the unsupported type double precision",
        "typed.a has the unsupported type integer[]",
        "typed.c has a nondeterministic collation",
        "typed.g is generated",
        "typed has no column x",
    ):
        assert expected in result.stderr
    assert not database.execute("SELECT 1 FROM pg_publication")


def test_table_that_citus_takes_over_is_no_longer_followed(database):
    trigger = "AFTER TRUNCATE ON orders EXECUTE FUNCTION"
    database.execute(f"""{ORDERS} CREATE TABLE local (id int PRIMARY KEY);
        CREATE FUNCTION citus_truncate_trigger() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN END';
        CREATE FUNCTION other() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN END';
        CREATE TRIGGER other {trigger} other()""")
    database.follow(args=("--schema=public",))
    query = CachedQuery(database).warm()
    database.execute(f"CREATE TRIGGER truncate_trigger_1 {trigger} citus_truncate_trigger()")
    assert [query.is_hit(), query.is_hit()] == [False, False]
    wait_until(lambda: list(database.followed()) == ["public.local"], "the new subscription")
    result = database.run_follower("orders", args=("--check",))
    assert (result.returncode, "public.orders is a Citus table" in result.stderr) == (2, True)


def test_advice_on_rds_needs_no_superuser(cache_cluster, tmp_path):
    with (
        PostgresServer(settings={"wal_level": "replica"}) as server,
        closing(FollowedDatabase(server, cache_cluster.url, tmp_path)) as database,
    ):
        database.execute(f"CREATE ROLE rds_replication; CREATE ROLE app LOGIN; {ORDERS}")
        advice = database.run_follower("orders", dsn=server.dsn(database.name, "app")).stderr
    assert "set rds.logical_replication to 1" in advice
    assert 'GRANT rds_replication TO "app";' in statements_in(advice)
    assert "ALTER SYSTEM" not in advice
    assert "ALTER ROLE" not in advice


@pytest.mark.parametrize(("interval", "shown"), [("1s", "1s"), ("-1", "0")])
def test_slot_is_created_even_if_the_server_rejects_connection_checks(database, monkeypatch, interval, shown):
    """A server on Windows rejects every interval but 0, with the SQLSTATE of an invalid value."""
    monkeypatch.setattr(stream, "CONNECTION_CHECK_INTERVAL", interval)
    with stream.connect_for_replication(Dsn.parse(database.dsn, "the primary")) as connection:
        assert stream.ReplicationStream(connection, "test", lambda _: None).first_lsn
        assert connection.query("SHOW client_connection_check_interval") == [[shown]]


def test_publication_that_omits_changes_is_refused(database):
    row_filter = "WHERE (id > 1)" if database.connection.info.server_version >= 150_000 else ""
    database.execute(
        f"{ORDERS} CREATE PUBLICATION pycluster FOR TABLE orders {row_filter} WITH (publish = insert)"
    )
    result = database.run_follower("orders:id")
    assert "omits some changes" in result.stderr
    for statement in statements_in(result.stderr):
        database.execute(statement)
    database.follow("orders:id")
    query = CachedQuery(database, id=1).warm()
    database.execute("DELETE FROM orders")
    assert not query.is_hit()


def test_generated_columns_never_make_updates_fail(database):
    database.execute(f"{ORDERS} ALTER TABLE orders ADD twice int GENERATED ALWAYS AS (2 * id) STORED")
    follower = database.follow("orders:user_id")
    query = CachedQuery(database, user_id=1).warm()
    database.execute("UPDATE orders SET note = 'c'")
    assert not query.is_hit()
    if database.connection.info.server_version >= 180_000:
        database.execute("ALTER TABLE orders ADD thrice int GENERATED ALWAYS AS (3 * id) VIRTUAL")
        follower.wait_for("failed", "REPLICA IDENTITY USING INDEX")
        database.execute("UPDATE orders SET note = 'd'")


def test_only_a_table_in_the_search_path_has_its_bare_name(database):
    database.execute(f"{ORDERS} CREATE SCHEMA other; CREATE TABLE other.orders (id int PRIMARY KEY)")
    database.follow("other.orders", "orders:id", "public.orders:user_id")
    # A result is not cached unless it declares the schema that the search path has chosen.
    bare, other = (
        CachedQuery(database, schema="public", id=1),
        CachedQuery(database, "other.orders").warm(),
    )
    bare.db.watch(database.connection)  # its search path decides between the two tables
    bare.warm()
    by_user = CachedQuery(database, "public.orders", user_id=1).warm()
    database.execute("DELETE FROM orders")
    assert (bare.is_hit(), by_user.is_hit(), other.is_hit()) == (False, False, True)


def test_wal_level_and_wildcard_synchronous_standbys_are_refused(cache_cluster, tmp_path):
    settings = {
        "wal_level": "replica",
        "synchronous_standby_names": "ANY 1 (a, *)",
        "synchronous_commit": "off",
    }
    with (
        PostgresServer(settings) as server,
        closing(FollowedDatabase(server, cache_cluster.url, tmp_path)) as database,
    ):
        database.execute(ORDERS)
        result = database.run_follower("orders")
    assert result.returncode == 2
    assert "ALTER SYSTEM SET wal_level = logical;" in result.stderr
    assert "list the standbys by name" in result.stderr


@pytest.mark.parametrize(
    ("args", "expected"),
    [
        ([f"mysql://u:{PASSWORD}@127.0.0.1/db"], "connection string of the primary is invalid"),
        ([f"postgresql://u:a@{PASSWORD}@127.0.0.1/db"], "percent-encode"),
        ([f"postgresql://127.0.0.1:1/{PASSWORD}@127.0.0.1/db"], "percent-encode"),
        ([f"postgresql://u:{PASSWORD}%zz@127.0.0.1/db"], "is invalid"),
        (["host=127.0.0.1", f"password={PASSWORD}"], "quote a DSN"),
        (["DSN", "--replica", f"password='{PASSWORD}"], "replica 1 is invalid"),
        (["DSN_missing"], "check the user and the database"),
        (["DSN", "--table", "orders:"], "NAME:COLUMN"),
        (["DSN", "--schema", ""], "invalid --schema"),
        (["DSN", "--schema", "pg_catalog"], "system schemas"),
        (["DSN", "--schema", "DSN"], "not a connection string"),
        (["DSN", "--schema", "Public"], "schema Public does not exist"),
        (["DSN", "--name", "a b"], "invalid database name"),
        (["--dsn-file", "missing"], "cannot read missing"),
        (["--dsn-file", os.devnull], "no DSN"),
    ],
)
def test_bad_argument_gets_a_message_without_the_password(postgres, args, expected):
    args = [arg.replace("DSN", postgres.dsn().replace("@", f":{PASSWORD}@")) for arg in args]
    result = run_command(["follow", "--check", "--table=orders", *args], timeout_s=60)
    assert (result.returncode, expected in result.stderr) == (2, True), result.stderr
    assert PASSWORD not in result.stderr


def test_unreachable_database_is_retried_and_the_password_stays_private(database, tmp_path):
    dsn = f"host=127.0.0.1 port={find_free_port_range(1)} dbname={database.name} password={PASSWORD}"
    (path := tmp_path / "replicas").write_text(f"# comment\n{dsn}\n")
    path.chmod(0o644)
    args = ["follow", dsn, "--table=orders", "--url", database.cache_url, f"--replica-file={path}"]
    with subprocess.Popen(
        [sys.executable, "-m", "pycluster.supervisor", *args], stderr=subprocess.PIPE
    ) as process:
        assert process.stderr is not None
        try:
            assert b"chmod o-r" in process.stderr.readline()
            line = process.stderr.readline()
            assert b"cannot connect to the primary" in line
            assert PASSWORD.encode() not in line + Path(f"/proc/{process.pid}/cmdline").read_bytes()
        finally:
            process.terminate()
    assert process.returncode == 0
    assert PASSWORD.encode() not in b"".join(database.client.hvals("cdc:followers"))


def test_name_of_another_database_is_refused_and_forget_frees_everything(database, cache_cluster, tmp_path):
    database.execute(ORDERS)
    environment = {**os.environ, "PYCLUSTER_FOLLOW_DSN": database.dsn}
    follower = database.follow("orders", dsn="", environment=environment)
    CachedQuery(database).warm()
    with closing(FollowedDatabase(database.server, cache_cluster.url, tmp_path)) as other:
        other.execute(ORDERS)
        result = other.run_follower("orders", args=("--name", database.name))
    assert (result.returncode, "choose another name" in result.stderr) == (2, True)
    forget = {"dsn": "", "args": ("--forget", database.name)}
    assert "stop it first" in database.run_follower(**forget).stderr
    follower.stop()
    assert database.run_follower(**forget).returncode == 0
    assert not follower.status()
    assert not list(database.client.scan_iter(f"cdc:*{database.name}*"))
    assert "no database has been followed" in database.run_follower(**forget).stderr


def test_missing_extra_is_named():
    code = "import sys; sys.modules['psycopg'] = None; from pycluster.cli.main import main; main(['follow'])"
    result = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=False)
    assert (result.returncode, "-m pip install 'psycopg[binary]" in result.stderr) == (2, True)


def test_command_has_the_partition_limits_of_the_client():
    assert follow.PARTITIONS_DEFAULT == subscription.PARTITIONS_DEFAULT
    assert follow.PARTITIONS_MAX == subscription.PARTITIONS_MAX


def test_follower_keeps_working_if_its_output_is_not_read(database, tmp_path):
    database.execute(ORDERS)
    path = tmp_path / "pipe"
    os.mkfifo(path)
    with path.open("r+b", buffering=0) as pipe:
        pipe.write(bytes(fcntl.fcntl(pipe, fcntl.F_GETPIPE_SZ)))
        args = ["follow", database.dsn, "--url", database.cache_url, "--table=orders"]
        process = ForkedCommand(args, (path, path), cwd=tmp_path)
        try:
            wait_until(CachedQuery(database).is_hit, "a cache hit")
        finally:
            process.kill()
            process.wait()
            path.unlink()  # a failure report would block on reading it
