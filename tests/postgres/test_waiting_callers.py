"""Callers that wait for another caller's load while holding a connection or lock that the loader needs."""

import sys
import threading
from concurrent.futures import ThreadPoolExecutor

import psycopg
import pytest
import sqlalchemy as sa
from sqlalchemy.orm import Session
from support.waiting import WAIT_TIMEOUT_S, wait_until

from pycluster.client.patterns import Cache
from pycluster.client.patterns.cache.loading import holders, patience

pytestmark = pytest.mark.extended

WAITERS = 4


@pytest.fixture
def engine(database, monkeypatch):
    monkeypatch.setattr(patience, "INTERVAL_MAX_MS", 100)
    database.execute("CREATE TABLE product AS SELECT 10 AS price")
    url = database.dsn.replace("postgresql", "postgresql+psycopg")
    engine = sa.create_engine(url, pool_size=WAITERS, max_overflow=0, pool_timeout=WAIT_TIMEOUT_S)
    yield engine
    engine.dispose()


@pytest.fixture(params=["one process", "two processes"])
def caches(request, database):
    """The caches of the first loader and of the waiters."""
    first, second = (Cache(database.client, prefix=database.name) for _ in range(2))
    return first, first if request.param == "one process" else second


@pytest.fixture(params=["single", "batch"])
def fetch(request):
    def fetch(cache, load):
        if request.param == "single":
            return cache.get_or_load("price", load, 600, load_timeout=600)
        return cache.get_or_load_many(["price"], lambda _: {"price": load()}, 600, load_timeout=600)["price"]

    return fetch


def price(session):
    return session.scalar(sa.text("SELECT price FROM product"))


def test_waiters_that_hold_the_whole_pool_load_for_themselves(engine, caches, fetch):
    has_started, is_exhausted = threading.Event(), threading.Barrier(WAITERS + 1)

    def load_without_connection():
        has_started.set()
        is_exhausted.wait(WAIT_TIMEOUT_S)
        with Session(engine) as session:
            return price(session)

    def wait_with_connection():
        with Session(engine) as session:
            price(session)
            is_exhausted.wait(WAIT_TIMEOUT_S)
            return fetch(caches[1], lambda: price(session))

    with ThreadPoolExecutor(WAITERS + 1) as threads:
        calls = [threads.submit(fetch, caches[0], load_without_connection)]
        assert has_started.wait(WAIT_TIMEOUT_S)
        calls += [threads.submit(wait_with_connection) for _ in range(WAITERS)]
        assert [one.result() for one in calls] == [10] * (WAITERS + 1)


def test_waiter_whose_table_lock_blocks_a_migration_loads_for_itself(database, engine, caches, fetch):
    def wait_for_blocked_sessions(count):
        sql = "SELECT count(*) FROM pg_locks WHERE NOT granted AND relation = 'product'::regclass"
        wait_until(lambda: database.execute(sql) == [(count,)], "a blocked session")

    def migrate():
        with psycopg.connect(database.dsn, options=f"-c lock_timeout={WAIT_TIMEOUT_S}s") as connection:
            connection.execute("ALTER TABLE product ADD name text")

    def request(cache):
        with Session(engine) as session:
            return fetch(cache, lambda: price(session))

    with ThreadPoolExecutor(4) as threads:
        with Session(engine) as holder:
            price(holder)
            migration = threads.submit(migrate)
            wait_for_blocked_sessions(1)
            calls = [threads.submit(request, caches[0])]
            wait_for_blocked_sessions(2)
            calls += [threads.submit(request, caches[1]) for _ in range(2)]
            assert fetch(caches[1], lambda: price(holder)) == 10
        migration.result()
        assert [one.result() for one in calls] == [10] * 3


def test_connection_of_a_running_loader_does_not_count_for_other_callers(database, engine, monkeypatch):
    all_drivers = holders.DRIVERS
    monkeypatch.setattr(holders, "_checkouts", {})
    monkeypatch.setattr(holders, "DRIVERS", ("psycopg",))
    cache = Cache(database.client, prefix=database.name)
    with Session(engine) as session, ThreadPoolExecutor(1) as thread:

        def load():
            price(session)
            return [holders.may_hold_connection(), thread.submit(holders.may_hold_connection).result()]

        assert cache.get_or_load("price", load, 600) == [True, False]
        assert thread.submit(holders.may_hold_connection).result()
    assert not holders.may_hold_connection()
    with monkeypatch.context() as patch:
        patch.setattr(holders, "DRIVERS", all_drivers)
        for name in all_drivers:
            patch.delitem(sys.modules, name, raising=False)
        assert not holders.may_hold_connection()
        patch.setitem(sys.modules, "psycopg_pool", object())
        assert holders.may_hold_connection()
    monkeypatch.setattr(holders, "_sqlalchemy_drivers", set())
    assert holders.may_hold_connection()
