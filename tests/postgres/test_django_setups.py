"""Django with psycopg2, and with the cache turned off. Each setup needs its own process."""

import json
import os
import socket
import subprocess
import sys

import pytest
from support.cached_reads import ORDERS_SQL

from pycluster.client import AsyncCluster, Cluster
from pycluster.client.patterns import AsyncCache, Cache

pytestmark = pytest.mark.extended

BACKEND = "pycluster.client.patterns.django.ClusterCache"
PREAMBLE = """
import asyncio, json, sys, django
from django.conf import settings
sys.modules.update(dict.fromkeys(sys.argv[3:]))
database, backend = map(json.loads, sys.argv[1:3])
settings.configure(DATABASES={"default": database}, CACHES={"default": backend})
django.setup()
from django.core.cache import cache
from django.db import connection, transaction
from pycluster.client.patterns import Database
db = Database(cache, settings.DATABASES["default"]["NAME"], max_lag=600)
loads = []

@cache.cached(600, key="items", depends=[db.rows("orders")])
def items():
    loads.append(1)
    with connection.cursor() as cursor:
        cursor.execute("SELECT item FROM orders ORDER BY id")
        return [item for item, in cursor]

INSERT = "INSERT INTO orders (user_id, item) VALUES (1, 'tea')"
"""
PSYCOPG2 = """
from psycopg2 import extras, sql
while len(loads) != (items(), len(loads))[1]:
    pass
with transaction.atomic(), connection.cursor() as cursor:
    query = sql.SQL("INSERT INTO {} (user_id, item) VALUES %s").format(sql.Identifier("orders"))
    assert '"orders"' in query.as_string(cursor.cursor)
    extras.execute_values(cursor.cursor, query, [(1, "milk")])
    assert items() == ["milk"]
    transaction.set_rollback(True)
assert items() == []
connection.cursor().execute(INSERT)
assert items() == ["tea"]
"""
SWITCHED_OFF = """
@cache.cached(600, key="async", tags=["tag"])
async def count():
    return len(loads)

with transaction.atomic():
    connection.cursor().execute(INSERT)
    db.sync(connection)
    asyncio.run(db.sync_async(connection))
assert [items(), asyncio.run(count()), items(), asyncio.run(count())] == [["tea"], 1, ["tea"], 2]
items.invalidate()
cache.invalidate("tag")
asyncio.run(cache.ainvalidate("tag"))
cache.set("key", 1)
cache.clear()
assert cache.get("key") is None
"""
TEST_CASE = """
from django.test import TestCase
from django.test.runner import DiscoverRunner

class Case(TestCase):
    def test_sync(self):
        db.sync()
        connection.cursor().execute("CREATE TABLE orders (id serial, user_id int, item text);" + INSERT)
        db.sync(connection)
        assert items() == ["tea"]

runner = DiscoverRunner(verbosity=0)
assert runner.build_suite(["__main__"]).countTestCases() == 1
sys.exit(runner.run_tests(["__main__"]))
"""


def run(program, database, cache, *hidden_modules, **environment):
    database.execute(ORDERS_SQL)
    engine = {"ENGINE": "django.db.backends.postgresql", "NAME": database.name, "USER": "postgres"}
    settings = map(json.dumps, (engine | {"HOST": "127.0.0.1", "PORT": database.server.port}, cache))
    if program == PSYCOPG2:
        database.follow("orders")
    done = subprocess.run(
        [sys.executable, "-c", PREAMBLE + program, *settings, *hidden_modules],
        env=os.environ | environment,
        capture_output=True,
        text=True,
        timeout=120,
        check=False,
    )
    assert done.returncode == 0, done.stderr


@pytest.fixture
def no_cluster():
    """The settings of a cache whose every access fails."""
    with socket.socket() as unused:
        unused.bind(("127.0.0.1", 0))
        yield {"BACKEND": BACKEND, "LOCATION": f"redis://127.0.0.1:{unused.getsockname()[1]}"}


def test_psycopg2_helpers_accept_watched_cursors(database):
    cache = {"BACKEND": BACKEND, "LOCATION": database.cache_url, "KEY_PREFIX": database.name}
    run(PSYCOPG2, database, cache | {"OPTIONS": {"timeout_s": 60}}, "psycopg")


@pytest.mark.parametrize("how", ["variable", "option", "locmem.LocMemCache", "filebased.FileBasedCache"])
def test_application_runs_without_a_cluster(database, no_cluster, tmp_path, how):
    if how == "variable":
        run(SWITCHED_OFF, database, no_cluster, PYCLUSTER_NO_CACHE="1")
    elif how == "option":
        run(SWITCHED_OFF, database, no_cluster | {"OPTIONS": {"enabled": False}})
    else:
        cache = {"BACKEND": f"django.core.cache.backends.{how}", "LOCATION": str(tmp_path / "cache")}
        run(SWITCHED_OFF, database, cache)


def test_sync_does_nothing_in_a_django_test_case(database, no_cluster):
    run(TEST_CASE, database, no_cluster)


@pytest.mark.parametrize(("value", "is_enabled"), [("1", False), ("0", True), ("", True)])
def test_variable_disables_plain_caches(cache_cluster, monkeypatch, value, is_enabled):
    monkeypatch.setenv("PYCLUSTER_NO_CACHE", value)
    caches = Cache(Cluster(*cache_cluster.address)), AsyncCache(AsyncCluster(*cache_cluster.address))
    assert [one.enabled for one in caches] == [is_enabled] * 2
