"""Names the tags that cover what a query reads. Does no I/O."""

import datetime
import decimal
import uuid
from collections.abc import Iterator, Sequence
from typing import Final

from pycluster.client.patterns.database.relations import Reads
from pycluster.client.patterns.freshness.column_values import Kind
from pycluster.client.patterns.freshness.recording import Keys, group_keys
from pycluster.client.patterns.freshness.rows import Dependency, Selection
from pycluster.client.patterns.freshness.subscription import DEFINITIONS, FollowedTable, Subscription
from pycluster.client.patterns.freshness.tracker import FreshnessTracker

_PLAIN_TYPES: Final = frozenset({type(None), bool, int, str, decimal.Decimal, uuid.UUID, datetime.date})
"""Any other type, such as a subclass or an enum, can have a custom adapter, unless it is the driver's own."""

Followed = list[tuple[FollowedTable, str | None]]
"""Followed tables, each with the ``Table.reference`` that equalities may narrow."""


class UncacheableError(Exception):
    """A statement's result can change without an invalidation. The message says why."""


def followed_tables(reads: Reads, subscription: Subscription) -> Followed:
    """Return the followed tables that contain everything in ``reads``. Raises UncacheableError."""
    if reads.doubt:
        raise UncacheableError(reads.doubt)
    tables, found = subscription.tables_by_name, Followed()
    for table in reads.tables:
        matches = (tables[name] for name in table.names if name in tables and tables[name].name == name)
        if (followed := next(matches, None)) is None:
            if table.is_secured_child:
                raise UncacheableError(
                    f"its query reads {table.names[0]}, a partition or child table with its own row "
                    "security, whose policies are not followed; query its parent table instead"
                )
            raise UncacheableError(
                f"its query reads {table.names[0]}, which is not followed; see `pycluster status`"
            )
        found.append((followed, table.reference))
    if reads.indirection:
        if DEFINITIONS not in tables:
            raise UncacheableError(
                f"its query reads {reads.indirection}, which requires `pycluster follow --schema`"
            )
        found.append((tables[DEFINITIONS], None))
    return found


def dependency_keys(
    tracker: FreshnessTracker, subscription: Subscription, tables: Followed, equalities: Sequence[Selection]
) -> Keys:
    """Return the tags of the tables, or of their rows where an equality allows that."""

    def pairs() -> Iterator[tuple[bytes, int]]:
        for table, reference in tables:
            for tag in _tags(tracker, table, [one for one in equalities if one.table == reference]):
                prefix = subscription.prefixes[index := subscription.partition_of(tag)]
                yield from ((prefix + tag, index), (prefix + table.all_rows_tag, index))

    return group_keys(pairs())


def ddl_keys(subscription: Subscription, tables: Followed) -> Keys:
    """Return the tags that DDL on the tables deletes, in all partitions."""
    prefixes = enumerate(subscription.prefixes)
    return group_keys((prefix + one.all_rows_tag, index) for index, prefix in prefixes for one, _ in tables)


def _tags(tracker: FreshnessTracker, table: FollowedTable, equalities: Sequence[Selection]) -> list[bytes]:
    conditions = [one for found in equalities for one in found.conditions if one.column in table.columns]
    conditions = [one for one in conditions if all(map(_is_plain, one.value))]
    # Only one condition counts. A key is likely to select fewer rows than a flag or a status.
    conditions.sort(
        key=lambda one: (table.columns[one.column] not in (Kind.INTEGER, Kind.UUID), len(one.value))
    )
    selection = Selection(table.name, tuple(conditions))
    return Dependency(tracker, selection, tuple(one.value for one in conditions)).tags(table) or [table.tag]


def _is_plain(value: object) -> bool:
    return type(value) in _PLAIN_TYPES or type(value).__module__.startswith(("asyncpg.", "psycopg."))
