"""The classification of SQL statements."""

import subprocess
import sys

import pytest

from pycluster.client.patterns.database.statements import classify


@pytest.mark.parametrize(
    "sql",
    [
        'SELECT "a"."id", COUNT(*) FROM "a" WHERE ("a"."update" IN (%s, %s) AND NOT (x = %(update)s))',
        "(SELECT 1) UNION (SELECT pg_catalog.lower('A'))",
        "/* update */ select 'it''s; delete', E'\\'; delete', $x$ f() $x$, $1 -- insert",
        "WITH RECURSIVE t(n) AS (VALUES (1)) SELECT n::varchar(3), CAST(n AS numeric(3)) FROM t",
        b"SELECT 1; SELECT 2;",
        "SAVEPOINT s1",
        "SET LOCAL statement_timeout = 1",
        "",
    ],
)
def test_reads_are_not_writes(sql):
    assert not classify(sql).writes


@pytest.mark.parametrize(
    "sql",
    [
        "update a set b = 1",
        "WITH gone AS (DELETE FROM a RETURNING id) SELECT * FROM gone",
        "SELECT my_function ()",
        'SELECT * FROM "MyFunction"(1)',
        "SELECT app.lower('a')",
        "SELECT f/**/()",
        "SELECT 'a\\', f() --'",
        "SELECT 1 /* /* */ ' */, f() --'",
        "SELECT 1 INTO b",
        "SELECT * FROM a FOR UPDATE",
        "SELECT 1; TRUNCATE a",
        "EXPLAIN ANALYZE EXECUTE plan",
        "COPY a FROM STDIN",
        "CALL p()",
        "DO $$ BEGIN END $$",
        "COMMIT PREPARED 'a'",
        object(),
    ],
)
def test_possible_writes_are_writes(sql):
    assert classify(sql).writes


@pytest.mark.parametrize(
    ("sql", "table"),
    [
        ('INSERT INTO "Visit" ("n") VALUES (%s) ON CONFLICT ("n") DO UPDATE SET (a) = ROW(now())', "Visit"),
        ("update only app.visit set n = n + 1", "visit"),
        ("DELETE FROM visit", "visit"),
        ("SELECT * FROM a FOR NO KEY UPDATE", ""),
        ("INSERT INTO visit VALUES (add_order(1))", None),
        ("WITH gone AS (DELETE FROM a RETURNING id) SELECT * FROM gone FOR UPDATE", None),
        ("SELECT 1 AS key INTO b", None),
        ("DELETE FROM a; DELETE FROM b", None),
        ('DELETE FROM "a\'b"', None),
        ('DELETE FROM "a""b"', None),
        ("DELETE FROM shop.app.visit", None),
        ("DELETE FROM visit$2", None),
    ],
)
def test_only_a_simple_write_names_its_table(sql, table):
    assert classify(sql).writes
    assert classify(sql).table == table


def test_patterns_import_no_database_library():
    program = """
import sys
from pycluster.client import Cluster
from pycluster.client.patterns import Cache, Database
Database(Cache(Cluster()), "shop").rows("orders")
assert not {"django", "sqlalchemy", "psycopg"} & sys.modules.keys()
"""
    subprocess.run([sys.executable, "-c", program], check=True, timeout=120)
