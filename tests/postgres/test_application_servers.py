"""Web applications with small connection pools, under real servers, while migrations and writes run."""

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
from pathlib import Path

import psycopg
import pytest
from support.cached_reads import ORDERS_SQL
from support.ports import free_port
from support.waiting import WAIT_TIMEOUT_S, wait_until

CLIENTS, USERS, MAX_LAG_S, ROUNDS = 12, 3, 1, 3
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
    "gunicorn": "gunicorn --workers 2 --threads 6 --bind 127.0.0.1:{port} web_sites:django_site()",
    "uvicorn": "uvicorn --workers 2 --no-access-log --port {port} --factory web_sites:fastapi_site",
}


@pytest.mark.extended(reason="test_waiting_callers.py and test_automatic_*.py cover the parts")
@pytest.mark.parametrize("server", SERVERS)
def test_cache_adds_no_errors_and_no_stale_responses(database, tmp_path, server):
    database.execute(ORDERS_SQL + SCHEMA_SQL)
    database.follow(args=("--schema=public",))
    with serving(server, database, tmp_path) as url:
        plain_errors, _ = run_load(f"{url}/plain", database)
        errors, hits = run_load(f"{url}/cached", database)
    assert len(errors) <= len(plain_errors), errors
    assert hits > 0


@contextlib.contextmanager
def serving(server, database, directory):
    port = free_port()
    site = {"name": database.name, "port": database.server.port, "url": database.cache_url, "lag": MAX_LAG_S}
    environment = {"TEST_SITE": json.dumps(site), "PYTHONPATH": str(Path(__file__).parent)}
    command = [sys.executable, "-m", *SERVERS[server].format(port=port).split()]
    with subprocess.Popen(
        command, cwd=directory, env=os.environ | environment | {"HOME": str(directory)}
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


def run_load(url, database):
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
            for version, sql in enumerate(itertools.chain(*[MIGRATIONS] * ROUNDS), 1):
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
