"""Commits heartbeats to the WAL, and detects DDL, which the replication stream omits.

Each heartbeat reads a fingerprint of the followed tables' catalog rows. The reading comes after the
heartbeat's reference time, so it reflects all DDL that the lease will cover. It also comes before the
heartbeat's commit, so a replica that has replayed the heartbeat has replayed that DDL.
"""

import json
from typing import Final

import attrs

from pycluster.cdc.catalog import (
    IS_CITUS_TABLE_SQL,
    TENANT_RELATIONS_SQL,
    TREE_SQL,
    adapt_to_server,
    encode_scope,
)
from pycluster.cdc.connection import Connection
from pycluster.cdc.errors import SchemaChangedError
from pycluster.cdc.options import Scope
from pycluster.cdc.pgoutput import HEARTBEAT_PREFIX
from pycluster.cdc.plan import Plan
from pycluster.cdc.publication import read_plan
from pycluster.client.patterns.freshness.subscription import DEFINITIONS
from pycluster.runtime import clock

# A relation with the same name in any other schema may hide a table in a loader's search path. The digest of
# all relations with one name has this prefix.
_NAMESAKES: Final = "/"

# `xmin` is a row's version, so a change is seen even if it has been undone. VACUUM and ANALYZE update their
# statistics in place, which keeps it. Sorting by an OID without a cast could scan that OID's whole index.
_HEARTBEAT_SQL: Final = f"""{TREE_SQL}, versions AS (
    SELECT name, concat_ws(' ', oid,
        (SELECT xmin FROM pg_class WHERE oid = members.oid),
        ARRAY(SELECT xmin FROM pg_inherits WHERE inhrelid = members.oid),
        ARRAY(SELECT xmin FROM pg_index WHERE indrelid = members.oid ORDER BY indexrelid::int8),
        ARRAY(SELECT xmin FROM pg_publication_rel WHERE prrelid = members.oid)) AS version
    FROM members
    UNION ALL
    SELECT name, 'citus' FROM members WHERE {IS_CITUS_TABLE_SQL.format(oid="members.oid")}
    UNION ALL
    SELECT name, concat_ws(' ', pg_table_is_visible(oid),
        ARRAY(SELECT xmin FROM pg_policy WHERE polrelid = roots.oid ORDER BY oid::int8),
        (SELECT concat_ws(' ', array_agg(xmin ORDER BY attnum), CASE WHEN max(atttypid) >= 16384 THEN (
                    SELECT sum(xmin::text::int8) FROM pg_enum) END,
                sum(CASE WHEN atttypid >= 16384 THEN (
                    SELECT sum(field.xmin::text::int8) FROM pg_type JOIN pg_attribute field
                    ON field.attrelid = typrelid WHERE pg_type.oid = a.atttypid) END))
         FROM pg_attribute a WHERE attrelid = roots.oid AND attnum > 0))
    FROM roots
    UNION ALL
    SELECT '{_NAMESAKES}' || relname,
        concat_ws(' ', oid, relnamespace, (SELECT xmin FROM pg_namespace WHERE oid = relnamespace))
    FROM pg_class
    WHERE relname = ANY (ARRAY(SELECT (SELECT relname FROM pg_class WHERE oid = tree.oid) FROM tree))
      AND relpersistence <> 't'
    UNION ALL
    SELECT '', relname::text FROM ({TENANT_RELATIONS_SQL}) AS repeated
    UNION ALL
    SELECT '', concat_ws(' ', (SELECT version FROM publication), current_setting('synchronous_standby_names'))
)
SELECT
    (SELECT json_object_agg(name, digest) FROM (
        SELECT name, sum(hashtextextended(version, 0)) AS digest FROM versions GROUP BY name) AS digests),
    (SELECT sum(hashtextextended(concat_ws(' ', c.oid, nspname, relname, CASE WHEN relkind = 'v' THEN
        concat(c.xmin, ARRAY(SELECT xmin FROM pg_rewrite WHERE ev_class = c.oid)) END), 0))
     FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace
     WHERE json_array_length($1::json -> 'schemas') > 0
       AND c.oid >= 16384 AND relkind IN ('r', 'p', 'v', 'm', 'f') AND relpersistence <> 't'),
    pg_current_xact_id(),
    pg_logical_emit_message(true, '{HEARTBEAT_PREFIX}', $2::text)
"""

# A partition that is attached and detached between two heartbeats leaves no catalog row. But it invalidates
# the prepared statements that name its parent, and PostgreSQL evaluates 'now' when it parses them again.
_PARENTS_SQL: Final = """
SELECT 'now'::timestamptz, string_agg(concat_ws(' ', relpages, reltuples, relallvisible, relfrozenxid), ' ')
FROM pg_class WHERE oid::regclass IN ({parents}) AND oid IN ({oids})
"""


@attrs.frozen(kw_only=True)
class Heartbeat:
    """A committed heartbeat.

    Attributes:
        content: The random content of its message, which other roles cannot predict.
        xid: Its 64-bit transaction ID.
        altered_tables: The names of the tables that DDL has changed since the previous heartbeat, or
            whose changes the stream may lack.
        has_catalog_changed: Whether the publication or the stream may need an update.
    """

    content: bytes
    xid: int
    altered_tables: set[str]
    has_catalog_changed: bool


class HeartbeatSender:
    """Sends the heartbeats of one session.

    Args:
        control: The connection to the primary.
        scope: The tables and schemas.
        plan: The plan from before the stream's slot was created.

    Attributes:
        stream_plan: The plan of the current stream.
        uncovered: The stream's tables whose changes it may lack now. Every heartbeat invalidates them.
    """

    def __init__(self, control: Connection, scope: Scope, plan: Plan) -> None:
        self.stream_plan, self.uncovered = plan, set[str]()
        self._control, self._scope, self._names = control, scope, encode_scope(scope)
        self._fingerprints: dict[str, int] | None = None
        self._is_plan_checked, self._definitions = False, ""
        self._parents, self._altered = _ParentWatch(control, plan), set[str]()
        control.prepare("heartbeat", adapt_to_server(_HEARTBEAT_SQL, control))

    def send(self) -> Heartbeat:
        """Commit a heartbeat. Raises SchemaChangedError if no table can be followed safely any more."""
        content, altered = clock.new_token(), self._altered | self._parents.altered() | self.uncovered
        text, definitions, xid, _lsn = self._control.execute("heartbeat", self._names, content)[0]
        if self._fingerprints is not None and definitions != self._definitions:
            altered.add(DEFINITIONS)
        self._definitions = definitions
        previous, self._fingerprints = self._fingerprints, (current := json.loads(text))
        if has_changed := current != previous or not self._is_plan_checked:
            plan = read_plan(self._control, self._scope)
            if plan.server_problems:
                raise SchemaChangedError("the publication's options or the server's settings have changed")
            self.uncovered = self.stream_plan.names - plan.covered_by(self.stream_plan)
            self._is_plan_checked, self._altered = True, set()
            altered |= self.uncovered
            for name, table in self.stream_plan.tables.items():
                keys = [name, *(_NAMESAKES + one.name for one in self.stream_plan.catalog.trees[name])]
                if previous is not None and any(current.get(key) != previous.get(key) for key in keys):
                    altered.add(table.name)
        return Heartbeat(
            content=content.encode(), xid=int(xid), altered_tables=altered, has_catalog_changed=has_changed
        )

    def switch(self, plan: Plan) -> None:
        """Continue with the plan of the next stream, without missing any DDL."""
        previous, self._parents = self._parents, _ParentWatch(self._control, plan)
        self._altered |= previous.altered()
        previous.close()
        self.stream_plan, self._is_plan_checked = plan, False


class _ParentWatch:
    """The prepared statement that detects partitions that were attached and then removed."""

    def __init__(self, control: Connection, plan: Plan) -> None:
        self._control, self._tables, self._name = control, set(plan.parents), f"parents_{clock.new_token()}"
        if oids := [oid for parents in plan.parents.values() for oid in parents]:
            parents = ", ".join(f"'{oid}'::regclass" for oid in oids)
            control.prepare(self._name, _PARENTS_SQL.format(parents=parents, oids=", ".join(map(str, oids))))
            self._reading = control.execute(self._name)[0]

    def altered(self) -> set[str]:
        """Return all tables with parents if any parent may have changed since the previous call."""
        if not self._tables:
            return set()
        (parsed_at, statistics), self._reading = self._reading, self._control.execute(self._name)[0]
        # New statistics from VACUUM or ANALYZE also invalidate the statement.
        return self._tables if parsed_at != self._reading[0] and statistics == self._reading[1] else set()

    def close(self) -> None:
        """Remove the statement."""
        if self._tables:
            self._control.query(f'DEALLOCATE "{self._name}"')
