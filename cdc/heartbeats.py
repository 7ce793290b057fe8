"""Commits heartbeats to the WAL, and detects DDL, which the replication stream omits.

Each heartbeat reads a fingerprint of the followed tables' catalog rows. The reading comes after the
heartbeat's reference time, so it reflects all DDL that the lease will cover. It also comes before the
heartbeat's commit, so a replica that has replayed the heartbeat has replayed that DDL.
"""

from __future__ import annotations

import json
from typing import Final

import attrs

from pycluster.cdc.catalog import TREE_SQL, encode_scope
from pycluster.cdc.connection import Connection
from pycluster.cdc.errors import SchemaChangedError
from pycluster.cdc.options import Scope
from pycluster.cdc.pgoutput import HEARTBEAT_PREFIX
from pycluster.cdc.plan import Plan
from pycluster.cdc.publication import read_plan
from pycluster.runtime import clock

# `xmin` is a row's version, so a change is seen even if it has been undone. VACUUM and ANALYZE update their
# statistics in place, which keeps it.
_HEARTBEAT_SQL: Final = f"""{TREE_SQL}, versions AS (
    SELECT name, concat_ws(' ', oid,
        (SELECT xmin FROM pg_class WHERE oid = members.oid),
        ARRAY(SELECT xmin FROM pg_inherits WHERE inhrelid = members.oid),
        ARRAY(SELECT xmin FROM pg_index WHERE indrelid = members.oid ORDER BY indexrelid),
        ARRAY(SELECT xmin FROM pg_publication_rel WHERE prrelid = members.oid)) AS version
    FROM members
    UNION ALL
    SELECT name, concat_ws(' ', pg_table_is_visible(oid),
        (SELECT xmin FROM pg_namespace WHERE oid = (SELECT relnamespace FROM pg_class WHERE oid = roots.oid)),
        ARRAY(SELECT xmin FROM pg_policy WHERE polrelid = roots.oid ORDER BY oid),
        (SELECT concat_ws(' ', array_agg(xmin ORDER BY attnum), CASE WHEN max(atttypid) >= 16384 THEN (
                    SELECT sum(xmin::text::int8) FROM pg_enum) END,
                sum(CASE WHEN atttypid >= 16384 THEN (
                    SELECT sum(field.xmin::text::int8) FROM pg_type JOIN pg_attribute field
                    ON field.attrelid = typrelid WHERE pg_type.oid = a.atttypid) END))
         FROM pg_attribute a WHERE attrelid = roots.oid AND attnum > 0))
    FROM roots
    UNION ALL
    SELECT '', concat_ws(' ', (SELECT version FROM publication), current_setting('synchronous_standby_names'))
)
SELECT
    (SELECT json_object_agg(name, digest) FROM (
        SELECT name, sum(hashtextextended(version, 0)) AS digest FROM versions GROUP BY name) AS digests),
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
        altered_tables: The names of the tables that DDL has changed since the previous heartbeat.
    """

    content: bytes
    xid: int
    altered_tables: set[str]


class HeartbeatSender:
    """Sends the heartbeats of one stream.

    Args:
        control: The connection to the primary.
        scope: The tables and schemas.
        plan: The plan from before the stream's slot was created.

    Attributes:
        plan: The latest plan.
    """

    def __init__(self, control: Connection, scope: Scope, plan: Plan) -> None:
        self.plan = self._first_plan = plan
        self._control, self._scope, self._names = control, scope, encode_scope(scope)
        self._fingerprints: dict[str, int] | None = None
        self._parents_reading: list[str] | None = None
        control.prepare("heartbeat", _HEARTBEAT_SQL)
        if oids := [oid for parents in plan.parents.values() for oid in parents]:
            parents = ", ".join(f"'{oid}'::regclass" for oid in oids)
            control.prepare("parents", _PARENTS_SQL.format(parents=parents, oids=", ".join(map(str, oids))))

    def send(self) -> Heartbeat:
        """Commit a heartbeat. Raises SchemaChangedError if this stream may lack changes from now on."""
        content, altered = clock.new_token(), self._altered_parents()
        text, xid, _lsn = self._control.execute("heartbeat", self._names, content)[0]
        previous, self._fingerprints = self._fingerprints, (current := json.loads(text))
        if current != previous:
            self._check_plan()
        if previous is not None:
            altered.update(
                one.name for name, one in self.plan.tables.items() if current.get(name) != previous.get(name)
            )
        return Heartbeat(content=content.encode(), xid=int(xid), altered_tables=altered)

    def _altered_parents(self) -> set[str]:
        if not self._first_plan.parents:
            return set()
        previous, (parsed_at, statistics) = self._parents_reading, self._control.execute("parents")[0]
        self._parents_reading = [parsed_at, statistics]
        # New statistics from VACUUM or ANALYZE also invalidate the statement.
        is_altered = previous is not None and previous[0] != parsed_at and previous[1] == statistics
        return set(self._first_plan.parents) if is_altered else set()

    def _check_plan(self) -> None:
        first, plan = self._first_plan, read_plan(self._control, self._scope)
        if (
            plan.server_problems
            or plan.tables != first.tables
            or not plan.coverage <= first.coverage
            or (plan.removals, plan.additions) != (first.removals, first.additions)
        ):
            raise SchemaChangedError(
                "the followed tables, the publication or the server's settings have changed"
            )
        self.plan = plan
