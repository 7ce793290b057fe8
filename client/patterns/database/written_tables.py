"""Finds the tables that a write to one table can change, so that calls wait only for relevant commits."""

import json
import time
from typing import Final

from pycluster.client.patterns.freshness.subscription import table_key

MEMO_TTL_NS: Final = 10_000_000_000
"""How long a process may overlook a trigger or a foreign key that another process has created."""
MEMO_SIZE_MAX: Final = 10_000

# The result is NULL if user code can run: it may write to any table. Built-in functions are not in pg_depend.
_REACH_SQL: Final = """
WITH RECURSIVE reached(oid) AS (
    SELECT oid FROM pg_catalog.pg_class
    WHERE relname IN ('{name}', '{folded}') AND relkind IN ('r', 'p', 'v', 'f')
    UNION
    SELECT target FROM reached JOIN (
        SELECT inhparent, inhrelid FROM pg_catalog.pg_inherits
        UNION ALL SELECT inhrelid, inhparent FROM pg_catalog.pg_inherits
        UNION ALL SELECT confrelid, conrelid FROM pg_catalog.pg_constraint
        WHERE confupdtype IN ('c', 'n', 'd') OR confdeltype IN ('c', 'n', 'd')
    ) AS edges(source, target) ON source = reached.oid
)
SELECT CASE WHEN NOT bool_or(
    relkind NOT IN ('r', 'p') OR relhasrules OR relrowsecurity
    OR EXISTS (SELECT FROM pg_catalog.pg_trigger WHERE tgrelid = c.oid AND NOT tgisinternal)
    OR EXISTS (
        SELECT FROM pg_catalog.pg_depend part JOIN pg_catalog.pg_depend used USING (classid, objid)
        WHERE part.refclassid = 'pg_catalog.pg_class'::regclass AND part.refobjid = c.oid
          AND used.refclassid = 'pg_catalog.pg_proc'::regclass)
) THEN json_agg(relname)::text END
FROM reached JOIN pg_catalog.pg_class c USING (oid)
"""

_memo: dict[tuple[str, str], tuple[int, frozenset[str] | None]] = {}


def query(database: str, table: str) -> str | None:
    """Return the query whose result :func:`learn` needs, unless a recent result is known.

    ``table`` is from ``Effects.table``, so it needs no escaping. It stands for that name in all schemas.
    """
    known = _memo.get((database, table))
    if known is not None and time.monotonic_ns() < known[0]:
        return None
    return _REACH_SQL.format(name=table, folded=table.lower())


def learn(database: str, table: str, result: str | None) -> None:
    """Record the result of :func:`query`."""
    if len(_memo) >= MEMO_SIZE_MAX:
        _memo.clear()
    tables = None if result is None else frozenset(map(table_key, json.loads(result)))
    _memo[database, table] = time.monotonic_ns() + MEMO_TTL_NS, tables


def reach(database: str, table: str) -> frozenset[str] | None:
    """Return the :func:`table_key` of each table that a write can change, or None if it can change any."""
    until_ns, tables = _memo.get((database, table), (0, None))
    return tables if time.monotonic_ns() < until_ns else None


def forget() -> None:
    """Discard all results, because a statement may have changed the schema."""
    _memo.clear()
