"""Compares cached with uncached results of generated ORM queries, while raw SQL changes the tables.

To repeat a failure, run the test with its seed. Django's settings are global, so each seed has a process.
"""

import json
import os
import subprocess
import sys
from pathlib import Path

import pytest
from support.type_checkers import CHECKOUT

SCHEMA_SQL = """
CREATE TABLE customers (id int PRIMARY KEY, region text NOT NULL);
CREATE TABLE products (id int PRIMARY KEY, price int NOT NULL);
CREATE TABLE orders (id int PRIMARY KEY, customer_id int NOT NULL, product_id int, status text NOT NULL)
    PARTITION BY RANGE (id);
CREATE TABLE old_orders PARTITION OF orders FOR VALUES FROM (0) TO (6);
CREATE TABLE new_orders PARTITION OF orders DEFAULT;
CREATE TABLE audit (id serial PRIMARY KEY);
CREATE INDEX ON orders (customer_id); CREATE INDEX ON orders (product_id); CREATE INDEX ON orders (status);
CREATE INDEX ON customers (region);
ALTER TABLE old_orders REPLICA IDENTITY FULL; ALTER TABLE new_orders REPLICA IDENTITY FULL;
ALTER TABLE customers REPLICA IDENTITY FULL;
INSERT INTO customers SELECT n, (ARRAY['eu', 'us'])[1 + mod(n, 2)] FROM generate_series(1, 4) n;
INSERT INTO products SELECT n, n FROM generate_series(1, 4) n;
INSERT INTO orders SELECT n, 1 + mod(n, 4), nullif(mod(n, 5), 0), 'open' FROM generate_series(1, 8) n;
"""
_MORE_SEEDS = pytest.mark.extended(reason="seed 0 checks the same properties")


@pytest.mark.extended
@pytest.mark.parametrize("seed", [0, *(pytest.param(seed, marks=_MORE_SEEDS) for seed in range(1, 6))])
def test_cached_results_equal_uncached_ones_and_survive_unrelated_writes(database, seed):
    database.execute(SCHEMA_SQL)
    database.follow(args=("--schema=public",))
    site = {"name": database.name, "port": database.server.port, "url": database.cache_url, "seed": seed}
    site["writes"] = 30 if seed else 10
    done = subprocess.run(
        [sys.executable, "-P", Path(__file__).with_name("generated_queries.py"), json.dumps(site)],
        env=os.environ | {"PYTHONPATH": str(CHECKOUT / "tests")},
        capture_output=True,
        text=True,
        check=False,
    )
    assert done.returncode == 0, done.stdout + done.stderr
