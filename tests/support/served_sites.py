"""Serves the applications of `tests/postgres/web_sites.py`, and requests their pages during migrations."""

import contextlib
import itertools
import json
import os
import random
import subprocess
import sys
import time
import urllib.error
import urllib.request
from concurrent.futures import ThreadPoolExecutor

import psycopg
from support.cached_reads import ORDERS_SQL
from support.ports import free_port
from support.type_checkers import CHECKOUT
from support.uwsgi import UWSGI
from support.waiting import WAIT_TIMEOUT_S, wait_until

CLIENTS, USERS, MAX_LAG_S = 12, 3, 1
SCHEMA_SQL = f"""
CREATE INDEX ON orders (user_id);
INSERT INTO orders (user_id, item) SELECT n, '0' FROM generate_series(1, {USERS}) n;
"""
MIGRATIONS = (
    "ALTER TABLE orders ADD COLUMN note text",
    "CREATE INDEX CONCURRENTLY items ON orders (item)",
    "ALTER TABLE orders ALTER note TYPE varchar(9)",
    "CREATE TABLE later (id int PRIMARY KEY)",
    "DROP INDEX items; ALTER TABLE orders DROP COLUMN note; DROP TABLE later",
)
SERVERS = {
    "gunicorn": "-m gunicorn --workers 2 --threads 6 -t 0 --bind 127.0.0.1:{port} web_sites:django_site()",
    "uvicorn": "-m uvicorn --workers 2 --no-access-log --port {port} --factory web_sites:fastapi_site",
    "uwsgi": UWSGI + " --module web_sites:preloaded_django_site()",
    "uwsgi-threads": UWSGI + " --threads 6 --module web_sites:preloaded_django_site()",
}


def check_site(database, directory, server, rounds, driver="psycopg", agent="", packages=""):
    """Assert that the cache has hits, and adds neither errors nor stale responses."""
    database.execute(ORDERS_SQL + SCHEMA_SQL)
    database.follow(args=("--schema=public",))
    with serving(server, database, directory, {"driver": driver, "agent": agent}, packages) as url:
        plain_errors, _ = run_load(f"{url}/plain", database, rounds)
        errors, hits = run_load(f"{url}/cached", database, rounds)
    assert (plain_errors, errors) == ([], [])
    assert hits > 0


def site_environment(database, directory, options, packages):
    """Return the environment of a process that imports `web_sites.py`."""
    site = {"name": database.name, "port": database.server.port, "url": database.cache_url, "lag": MAX_LAG_S}
    path = os.pathsep.join(filter(None, [str(CHECKOUT / "tests/postgres"), packages]))
    return os.environ | {"TEST_SITE": json.dumps(site | options), "PYTHONPATH": path, "HOME": str(directory)}


@contextlib.contextmanager
def serving(server, database, directory, options, packages):
    port = free_port()
    command = [sys.executable, *SERVERS[server].format(port=port).split()]
    with subprocess.Popen(
        command, cwd=directory, env=site_environment(database, directory, options, packages)
    ) as process:
        try:
            wait_until(lambda: bool(get(f"http://127.0.0.1:{port}/plain/1")), server)
            yield f"http://127.0.0.1:{port}"
        finally:
            process.terminate()


def get(url):
    with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(
        url, timeout=WAIT_TIMEOUT_S
    ) as reply:
        return json.load(reply)


def run_load(url, database, rounds):
    """Request pages during the migrations. Return the errors and the number of cache hits."""
    database.execute("UPDATE orders SET item = '0'")
    commits, errors, hits, responses = [(time.monotonic(), 0)], list[OSError](), list[object](), list[None]()

    def request_pages(seed):
        rng = random.Random(seed)
        while not migrated.done():
            before_s = time.monotonic() - MAX_LAG_S
            try:
                page = get(f"{url}/{rng.randint(1, USERS)}")
            except (urllib.error.URLError, TimeoutError) as exc:
                errors.append(exc)
            else:
                assert page["version"] >= max((n for at_s, n in commits if at_s < before_s), default=0)
                hits.extend([page] * page["is_hit"])
            responses.append(None)

    def migrate():
        with psycopg.connect(database.dsn, autocommit=True) as connection:
            for version, sql in enumerate(itertools.chain(*[MIGRATIONS] * rounds), 1):
                connection.execute(f"UPDATE orders SET item = '{version}'".encode())
                commits.append((time.monotonic(), version))
                connection.execute(sql.encode())
                goal = len(responses) + 4 * CLIENTS
                wait_until(lambda goal=goal: len(responses) >= goal, "responses")  # type: ignore[misc]
        wait_until(lambda: bool(hits) or url.endswith("plain"), "a cache hit")

    with ThreadPoolExecutor(CLIENTS + 1) as pool:
        migrated = pool.submit(migrate)
        list(pool.map(request_pages, range(CLIENTS)))
        migrated.result()
    return errors, len(hits)
