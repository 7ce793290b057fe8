"""Rejects a load that reads a table which its declared rows omit, or which its key does not identify."""

import re
from collections.abc import Collection, Iterable, Sequence
from typing import Final

from pycluster.client.patterns.freshness.loads import Load, key_text
from pycluster.client.patterns.freshness.subscription import DEFINITIONS, Subscription
from pycluster.client.patterns.freshness.tracker import FreshnessTracker

TENANT_TAG_SUFFIX: Final = b":tenant"
"""Follows the full name of a tenant's view or partition in a tag that no follower deletes.

The tags of shared tables do not show whose rows a value has, so an enclosing load checks its key by this one.
"""
_EMAIL_DOMAIN: Final = re.compile(r"(?<=\w)@[\w-]+(?:\.[\w-]+)+")


def check_declared(load: Load, subscription: Subscription | None, names: Sequence[str]) -> None:
    """Reject a load whose declared rows omit a table of a followed database.

    A table of another database, which has no ``subscription``, is an input that only the TTL bounds.

    ``names`` holds the table's full name, followed by those of its ancestors.
    """
    declared = {one.selection.table for one in load.declared}
    if not declared.isdisjoint(name for full in names for name in (full, full.partition(".")[2])):
        return
    if subscription is not None:
        _reject_omitted(load, names[0])
    else:
        load.declared[0].tracker.warn_once(
            f"{load.name} reads {names[0]} in a database that its `depends` omits, so changes to that table "
            "show only after the TTL; follow that database and add the table"
        )


def check_declared_names(load: Load, tracker: FreshnessTracker, names: Iterable[tuple[str, str]]) -> None:
    """Like :func:`check_declared`, for the qualifiers and names in a statement that cannot be looked up."""
    if (subscription := tracker.subscription) is None:
        return
    declared = {one.selection.table for one in load.declared}
    for schema, name in sorted(names):
        if schema:
            if (full_name := f"{schema}.{name}") in subscription.tables_by_name:
                check_declared(load, subscription, [full_name])
        elif name in subscription.tenant_relations:
            check_unresolved(load, tracker, f"{name} in a statement whose names cannot be looked up")
        elif matches := {one for one in declared if name in (one, one.partition(".")[2])}:
            check_tenant(load, tracker, matches - {name})
        elif name in subscription.tables_by_name or name in subscription.ambiguous_names:
            _reject_omitted(load, name)


def check_unresolved(load: Load, tracker: FreshnessTracker, source: str) -> None:
    """Reject a load that reads an unknown relation, if several schemas have relations of the same name."""
    if (subscription := tracker.subscription) is None or tracker.keys_identify_tenant:
        return
    if subscription.repeated_names or subscription.tenant_relations:
        load.reject(
            f"it reads {source}, so the tenant's schema is unknown; name the relation with its schema in the "
            "query's text, or pass `keys_identify_tenant=True` to `Database` if all keys identify the tenant"
        )


def check_tenant(
    load: Load, tracker: FreshnessTracker, candidates: Collection[str], *, is_repeated: bool = False
) -> None:
    """Reject a load whose session has chosen a relation's schema, unless the key shows that choice.

    A hit runs no query, so a caller with another ``search_path`` would get this schema's rows.
    ``candidates`` has the full names of the relations that the load may have meant by one name.
    The name counts if several followed tables have it, or if the catalog has shown that it ``is_repeated``.
    """
    if not candidates or (subscription := tracker.subscription) is None or tracker.keys_identify_tenant:
        return
    name = (table := min(candidates)).partition(".")[2]
    if is_repeated and load.declared and not _tags_show_tenant(load, subscription, table):
        load.reject(
            f"it reads {table}, another schema also has a table or view {name}, and declared rows do not "
            "record the tenant; use `depends=db`, name the schema in the query, or pass "
            "`keys_identify_tenant=True` to `Database` if all keys identify the tenant"
        )
        return
    is_repeated = is_repeated or name in subscription.repeated_names
    if is_repeated and not _identifies_schema(key_text(load.key, load.arguments), candidates, subscription):
        load.reject(
            f"it reads {table}, and another schema also has a table or view {name}; put the schema's name "
            "into the key, between colons, and no other such schema, or pass `keys_identify_tenant=True` to "
            "`Database` if keys identify the tenant in another way"
        )


def check_inner_value(load: Load, tracker: FreshnessTracker, key: str, tags: Sequence[bytes]) -> None:
    """Check the tables of a value that a load has got from the cache, given the value's key and tags."""
    if (subscription := tracker.subscription) is None:
        return
    for tag in tags:
        relation, separator, rest = tag.partition(b":")
        if separator + rest == TENANT_TAG_SUFFIX:
            check_tenant(load, tracker, [relation.decode(errors="replace")], is_repeated=True)
    names = {tag.partition(b":")[0].decode(errors="replace") for tag in tags} - {DEFINITIONS}
    for table in sorted(names & subscription.tables_by_name.keys()):
        if load.declared:
            check_declared(load, subscription, [table])
        if _may_name_schema(key, table):
            check_tenant(load, tracker, [table])


def _tags_show_tenant(load: Load, subscription: Subscription, relation: str) -> bool:
    """Return whether :func:`check_inner_value` can find a relation's tenant in the tags of declared rows."""
    name = relation.partition(".")[2]
    is_declared = any(one.selection.table in (relation, name) for one in load.declared)
    return is_declared and relation in subscription.tables_by_name and name in subscription.repeated_names


def _reject_omitted(load: Load, table: str) -> None:
    load.reject(f"it reads {table}, which its `depends` omits; add the table, or use `depends=db`")


def _identifies_schema(key: str, relations: Collection[str], subscription: Subscription) -> bool:
    """Return whether a key names the schema of one of these relations, and that of no table with their name.

    A word includes its hyphens, so that the tenant ``acme-us`` is not taken for ``acme``.
    """
    own = {one.partition(".")[0] for one in relations}
    schemas = own | subscription.schemas_by_name.get(min(relations).partition(".")[2], frozenset())
    text = _EMAIL_DOMAIN.sub("", key)
    named = {
        one for one in schemas if one in text and re.search(rf"(?<![\w-]){re.escape(one)}(?![\w-])", text)
    }
    return bool(named) and named <= own


def _may_name_schema(key: str, table: str) -> bool:
    """Return whether a key contains the name of a table's schema, also as a part of a hyphenated word."""
    return re.search(rf"(?<!\w){re.escape(table.partition('.')[0])}(?!\w)", key) is not None
