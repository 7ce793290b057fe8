"""Invisible commits, standbys, failovers, and followers that must not hold PostgreSQL back."""

import contextlib
import signal
from concurrent.futures import ThreadPoolExecutor

import psycopg
import pytest
from support.cached_queries import ORDERS, CachedQuery
from support.followed_database import FollowedDatabase
from support.waiting import WAIT_TIMEOUT_S, wait_until

from pycluster.chaos.postgres import PostgresServer

pytestmark = pytest.mark.extended

SETTINGS = {
    # A session that turns on `synchronous_commit` stays between its commit record and visibility.
    "synchronous_standby_names": "absent",
    "synchronous_commit": "local",
    "max_prepared_transactions": "1",
}
PAUSE_STATE = "SELECT pg_get_wal_replay_pause_state()"
SLOTS = "SELECT slot_name FROM pg_replication_slots WHERE database = current_database()"


@pytest.fixture(scope="module")
def server(postgres):
    with PostgresServer(SETTINGS) as started:
        yield started


@pytest.fixture
def database(server, cache_cluster, tmp_path):
    with contextlib.closing(FollowedDatabase(server, cache_cluster.url, tmp_path)) as created:
        created.execute(ORDERS)
        yield created


@contextlib.contextmanager
def invisible_commit(database, sql):
    with psycopg.connect(database.dsn, autocommit=True) as writer, ThreadPoolExecutor() as threads:
        writer.execute("SET synchronous_commit = on")
        committed = threads.submit(writer.execute, sql)
        try:
            waiting = "SELECT 1 FROM pg_stat_activity WHERE wait_event = 'SyncRep'"
            wait_until(lambda: database.execute(waiting), "the commit record")
            yield
        finally:
            writer.cancel()
        committed.result()


def read_from(query, connection):
    query.query = lambda: [row for (row,) in connection.execute(query.sql, (1,))]
    return query


def test_tags_are_deleted_only_after_the_commit_is_visible(database):
    follower = database.follow("orders:user_id")
    query = CachedQuery(database, user_id=1).warm()
    with invisible_commit(database, "UPDATE orders SET note = 'c'"):
        follower.wait_for("failed", "waiting for a synchronous standby")
        query.read()  # this would cache the old row again
    assert not query.is_hit()


def test_first_lease_waits_for_open_transactions_and_a_killed_follower_leaves_no_slot(database):
    database.follow("orders:user_id").stop()
    with invisible_commit(database, "UPDATE orders SET note = 'c'"):
        killed = database.start_follower("orders:user_id")
        killed.wait_for("starting", "waiting for open transactions")
        killed.process.kill()
        wait_until(lambda: not database.execute(SLOTS), "the slot's removal")
        follower = database.start_follower("orders:user_id")
        follower.wait_for("starting", "waiting for open transactions")
        assert follower.status()["as_of_ms"] == 0
    follower.wait_for("following")


def test_prepared_transaction_takes_effect_at_its_commit(database):
    database.follow("orders:user_id")
    query = CachedQuery(database, user_id=1).warm()
    for ending, is_hit in (("ROLLBACK", True), ("COMMIT", False)):
        database.execute("BEGIN; UPDATE orders SET note = 'c'; PREPARE TRANSACTION 'p'")
        assert query.is_hit()
        database.execute(f"{ending} PREPARED 'p'")
        assert query.is_hit() == is_hit


@pytest.mark.parametrize(
    "is_watched",
    [
        pytest.param(
            True,
            marks=pytest.mark.extended(
                "test_only_listed_standbys_are_cached_by_a_follower_that_starts_after_a_switchover"
            ),
        ),
        False,
    ],
)
def test_value_from_a_standby_is_cached_only_if_the_follower_lists_a_replica(database, caplog, is_watched):
    with PostgresServer(SETTINGS, primary=database.server) as standby:
        dsn, query = standby.dsn(database.name), CachedQuery(database, user_id=1)
        with psycopg.connect(dsn, autocommit=True) as reader:
            if is_watched:
                query.db.watch(reader)
            follower = database.follow("orders:user_id")
            assert [read_from(query, reader).is_hit() for _ in range(2)] == [False, False]
            assert "list it with `pycluster follow --replica`" in caplog.text
            follower.stop()
            database.follow("orders:user_id", args=("--replica", dsn))
            query.warm()


def test_changes_and_ddl_wait_for_a_lagging_replica_and_an_unreachable_one_drops_the_slot(database):
    with PostgresServer(SETTINGS, primary=database.server) as standby:
        dsn = standby.dsn(database.name)
        refused = database.run_follower("orders", dsn=dsn)
        assert (refused.returncode, "follow the primary" in refused.stderr) == (2, True)
        follower = database.follow("orders:user_id", args=("--replica", dsn))
        with psycopg.connect(dsn, autocommit=True) as reader:
            query = read_from(CachedQuery(database, user_id=1), reader).warm()
            for sql in ("UPDATE orders SET note = 'c'", "ALTER TABLE orders ADD extra int DEFAULT 1"):
                reader.execute("SELECT pg_wal_replay_pause()")
                wait_until(lambda: reader.execute(PAUSE_STATE).fetchone() == ("paused",), "the pause")
                database.execute(sql)
                follower.wait_for("failed", "waiting for replica 1")
                read_from(CachedQuery(database, user_id=1), reader).read()
                reader.execute("SELECT pg_wal_replay_resume()")
                assert not query.is_hit()
                follower.wait_for("following")
        standby.kill()
        follower.wait_for("failed", "cannot connect to replica 1")
        wait_until(lambda: not database.execute(SLOTS), "the slot's removal")


def test_follower_moves_to_a_promoted_standby_although_the_old_primary_still_runs(database):
    with PostgresServer(SETTINGS, primary=database.server) as standby:
        hosts = f"127.0.0.1:{standby.port},127.0.0.1:{database.server.port}"
        follower = database.follow("orders:user_id", dsn=f"postgresql://postgres@{hosts}/{database.name}")
        query = CachedQuery(database, user_id=1).warm()
        with psycopg.connect(standby.dsn(database.name), autocommit=True) as promoted:
            promoted.execute("SELECT pg_promote()")
            promoted.execute("UPDATE orders SET note = 'c'")
            wait_until(lambda: "leads to another primary" in follower.log, "the follower to notice")
            assert not read_from(query, promoted).is_hit()
            query.warm()
            promoted.execute("UPDATE orders SET note = 'd'")
            assert not query.is_hit()


def test_server_of_another_installation_is_refused_as_a_replica(database, postgres):
    result = database.run_follower("orders", args=("--replica", postgres.dsn()))
    assert (result.returncode, "replica 1 is not a physical standby" in result.stderr) == (2, True)


@pytest.mark.parametrize(
    "dsn_has_standby",
    [
        pytest.param(True, marks=pytest.mark.extended("the same test with only the old primary in the DSN")),
        False,
    ],
)
def test_caching_resumes_after_a_switchover_to_a_listed_replica(cache_cluster, tmp_path, dsn_has_standby):
    with contextlib.ExitStack() as stack:
        old = stack.enter_context(PostgresServer())
        database = stack.enter_context(contextlib.closing(FollowedDatabase(old, cache_cluster.url, tmp_path)))
        database.execute(ORDERS)
        new = stack.enter_context(PostgresServer(primary=old))
        hosts = f"127.0.0.1:{old.port}" + (f",127.0.0.1:{new.port}" if dsn_has_standby else "")
        dsn = f"postgresql://postgres@{hosts}/{database.name}"
        follower = database.follow("orders:user_id", dsn=dsn, args=("--replica", new.dsn()))
        query = CachedQuery(database, user_id=1).warm()
        database.connection.close()
        old.stop()
        database.connection = psycopg.connect(new.dsn(database.name), autocommit=True)
        database.execute("SELECT pg_promote()")
        database.execute("UPDATE orders SET note = 'c'")
        if not dsn_has_standby:
            (old.data / "standby.signal").touch()
            old.settings["primary_conninfo"] = new.dsn()
            old.start()
        wait_until(lambda: follower.log.count(": following") > 1, "the follower to resume")
        assert (query.is_hit(), query.is_hit()) == (False, True)
        database.execute("UPDATE orders SET note = 'd'")
        assert not query.is_hit()
        if not dsn_has_standby:
            with psycopg.connect(old.dsn(), autocommit=True) as standby:
                standby.execute("SELECT pg_wal_replay_pause()")
                follower.wait_for("failed", "waiting for the former primary to replay commits")


def test_only_listed_standbys_are_cached_by_a_follower_that_starts_after_a_switchover(database, caplog):
    with (
        PostgresServer(SETTINGS, primary=database.server) as new,
        PostgresServer(SETTINGS, primary=new) as listed,
        PostgresServer(SETTINGS, primary=new) as unlisted,
    ):
        new.run("pg_ctl", "promote", "-D", str(new.data))
        replicas = ("--replica", new.dsn(), "--replica", listed.dsn())
        database.follow("orders:user_id", dsn=new.dsn(database.name), args=replicas)
        query = CachedQuery(database, user_id=1)
        with query.db.watch(psycopg.connect(unlisted.dsn(database.name), autocommit=True)) as reader:
            assert [read_from(query, reader).is_hit() for _ in range(2)] == [False, False]
        assert "list it with `pycluster follow --replica`" in caplog.text
        with query.db.watch(psycopg.connect(listed.dsn(database.name), autocommit=True)) as reader:
            read_from(query, reader).warm()


def test_value_from_a_pipeline_on_a_standby_is_not_cached(database, caplog, monkeypatch):
    with PostgresServer(SETTINGS, primary=database.server) as standby:
        database.follow("orders:user_id", args=("--replica", standby.dsn()))
        query = CachedQuery(database, "public.orders", user_id=1)
        with query.db.watch(psycopg.connect(standby.dsn(database.name), autocommit=True)) as reader:

            def read_in_pipeline():
                with reader.pipeline():
                    return [row for (row,) in reader.execute(query.sql, (1,))]

            monkeypatch.setattr(query, "query", read_in_pipeline)
            assert [query.is_hit() for _ in range(2)] == [False, False]
        assert "has used a standby in a pipeline" in caplog.text


@pytest.mark.parametrize("shutdown", [signal.SIGINT, signal.SIGTERM], ids=["fast", "smart"])
def test_follower_does_not_block_a_shutdown_and_resumes_after_the_restart(database, shutdown):
    follower, server = database.follow("orders:user_id"), database.server
    query = CachedQuery(database, user_id=1).warm()
    database.connection.close()
    server._process.send_signal(shutdown)
    server._process.wait(WAIT_TIMEOUT_S)
    server.start()
    database.connection = psycopg.connect(database.dsn, autocommit=True)
    database.execute("UPDATE orders SET note = 'c'")
    assert not query.is_hit(), follower.log
    query.warm()


def test_suspended_follower_loses_its_slot_and_then_discards_the_values(database):
    follower = database.follow("orders:user_id")
    query = CachedQuery(database, user_id=1).warm()
    follower.process.send_signal(signal.SIGSTOP)
    wait_until(lambda: not database.execute(SLOTS), "the slot's removal")
    database.execute("UPDATE orders SET note = 'c'")
    follower.process.send_signal(signal.SIGCONT)
    assert not query.is_hit()


def test_silent_server_is_noticed(database):
    follower = database.follow("orders:user_id")
    database.server.send_signal(signal.SIGSTOP)
    try:
        follower.wait_for("failed")
    finally:
        database.server.send_signal(signal.SIGCONT)
    follower.wait_for("following")


def test_slot_is_dropped_when_an_open_transaction_makes_it_retain_too_much_wal(database):
    follower = database.follow("orders:user_id")
    with psycopg.connect(database.dsn) as writer:
        writer.execute("UPDATE orders SET note = 'c'")
        try:
            database.execute("ALTER SYSTEM SET max_wal_size = '32MB'")
            database.execute("SELECT pg_reload_conf()")
            for _ in range(6):
                database.execute("SELECT pg_logical_emit_message(true, 'filler', ''), pg_switch_wal()")
            wait_until(lambda: "more than twice max_wal_size" in follower.log, "the slot's removal")
        finally:
            database.execute("ALTER SYSTEM RESET max_wal_size")
            database.execute("SELECT pg_reload_conf()")
    follower.wait_for("following")
