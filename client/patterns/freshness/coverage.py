"""Rejects a load that reads a table which its declared rows omit, or which its key does not identify."""

import re
from collections.abc import Collection, Sequence

from pycluster.client.patterns.freshness.loads import Load
from pycluster.client.patterns.freshness.subscription import DEFINITIONS, Subscription
from pycluster.client.patterns.freshness.tracker import FreshnessTracker


def check_declared(load: Load, subscription: Subscription | None, names: Sequence[str]) -> None:
    """Reject a load whose declared rows omit a followed table. For any other omitted table, only warn.

    ``names`` holds the table's full name, followed by those of its ancestors.
    """
    declared = {one.selection.table for one in load.declared}
    if not declared.isdisjoint(name for full in names for name in (full, full.partition(".")[2])):
        return
    if subscription is not None and not subscription.tables_by_name.keys().isdisjoint(names):
        load.reject(f"it reads {names[0]}, which its `depends` omits; add the table, or use `depends=db`")
    else:
        load.declared[0].tracker.warn_once(
            f"{load.name} reads {names[0]}, which its `depends` omits and which is not followed, so its "
            "results can be stale; follow the table and add it"
        )


def check_tenant(load: Load, tracker: FreshnessTracker, candidates: Collection[str]) -> None:
    """Reject a load whose session has chosen a table's schema, unless the key shows that choice.

    A hit runs no query, so a caller with another ``search_path`` would get this schema's rows.
    ``candidates`` has the full names of the tables that the load may have meant by one name.
    """
    if not candidates or (subscription := tracker.subscription) is None or tracker.keys_identify_tenant:
        return
    name = (table := min(candidates)).partition(".")[2]
    if name in subscription.repeated_names and not any(_has_schema(load.key, one) for one in candidates):
        load.reject(
            f"it reads {table}, and another followed schema also has a table {name}; put the schema's name "
            "into the key, or pass `keys_identify_tenant=True` to `Database` if keys identify the tenant "
            "in another way"
        )


def check_inner_value(load: Load, tracker: FreshnessTracker, key: str, tags: Sequence[bytes]) -> None:
    """Check the tables of a value that a load has got from the cache, given the value's key and tags."""
    if (subscription := tracker.subscription) is None:
        return
    names = {tag.partition(b":")[0].decode(errors="replace") for tag in tags} - {DEFINITIONS}
    for table in sorted(names & subscription.tables_by_name.keys()):
        if load.declared:
            check_declared(load, subscription, [table])
        if _has_schema(key, table):
            check_tenant(load, tracker, [table])


def _has_schema(key: str, table: str) -> bool:
    """Return whether a key contains the name of a table's schema as a word."""
    return re.search(rf"(?<!\w){re.escape(table.partition('.')[0])}(?!\w)", key) is not None
