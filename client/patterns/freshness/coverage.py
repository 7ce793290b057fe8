"""Rejects a load that reads a table which its declared rows omit, or whose schema it has not declared."""

from collections.abc import Collection, Iterable, Sequence

from pycluster.client.patterns.freshness.loads import Load
from pycluster.client.patterns.freshness.subscription import DEFINITIONS, Subscription
from pycluster.client.patterns.freshness.tracker import FreshnessTracker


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
            if matches != {name} and name in subscription.repeated_names:
                check_unresolved(load, tracker, f"{name} in a statement whose names cannot be looked up")
        elif name in subscription.tables_by_name or name in subscription.ambiguous_names:
            _reject_omitted(load, name)


def requires_schemas(tracker: FreshnessTracker) -> bool:
    """Return whether several schemas have relations of one name, and keys may not identify the tenant."""
    if (subscription := tracker.subscription) is None or tracker.keys_identify_tenant:
        return False
    return bool(subscription.repeated_names or subscription.tenant_relations)


def check_unresolved(load: Load, tracker: FreshnessTracker, source: str) -> None:
    """Reject a load that reads an unknown relation, if several schemas have relations of the same name."""
    if requires_schemas(tracker):
        load.reject(
            f"it reads {source}, so the tenant's schema is unknown; name the relation with its schema in the "
            "query's text, or query it directly on a watched connection and pass `schema=`"
        )


def check_tenant(
    load: Load, tracker: FreshnessTracker, candidates: Collection[str], *, is_repeated: bool = False
) -> None:
    """Reject a load whose session has chosen a relation's schema, unless it has declared that schema.

    A hit runs no query, so a caller with another ``search_path`` would get this schema's rows.
    ``candidates`` has the full names of the relations that the load may have meant by one name.
    The name counts if several followed tables have it, or if the catalog has shown that it ``is_repeated``.
    """
    if not candidates or (subscription := tracker.subscription) is None or tracker.keys_identify_tenant:
        return
    name = (table := min(candidates)).partition(".")[2]
    is_repeated = is_repeated or name in subscription.repeated_names
    if is_repeated and f"{load.schema}.{name}" not in candidates:
        remedy = (
            "its `schema=` names a different schema, so correct that or the search path"
            if load.schema
            else 'name the schema in the query, or declare it, as in `schema="{tenant}"` for a parameter '
            "`tenant`; `get_or_load` takes the value, as in `schema=tenant`, and needs it in the key too"
        )
        load.reject(f"it reads {table}, and another schema also has a table or view {name}; {remedy}")


def check_inner_schema(load: Load, databases: Collection[FreshnessTracker], schema: str) -> None:
    """Reject a load that makes a cached call for another schema than its own.

    ``databases`` and ``schema`` are those of the inner call. Its result is from that schema, even on a hit.
    """
    for tracker in load.trackers:
        inner = [one for one in databases if one.keys == tracker.keys]
        if not inner or tracker.keys_identify_tenant:
            continue
        if schema and schema != load.schema:
            load.reject(
                "it uses a cached value that declares a schema; declare the same schema, or else name the "
                "schema in the inner function's queries and remove that function's `schema=`"
            )
        elif not schema and any(one.keys_identify_tenant for one in inner):
            check_unresolved(load, tracker, "a cached value of a `Database` with `keys_identify_tenant`")


def check_inner_tables(load: Load, subscription: Subscription, tags: Iterable[bytes]) -> None:
    """Like :func:`check_declared`, for the tags of a value that a load has got from the cache."""
    names = {tag.partition(b":")[0].decode(errors="replace") for tag in tags} - {DEFINITIONS}
    for table in sorted(names & subscription.tables_by_name.keys()):
        check_declared(load, subscription, [table])


def _reject_omitted(load: Load, table: str) -> None:
    load.reject(f"it reads {table}, which its `depends` omits; add the table, or use `depends=db`")
