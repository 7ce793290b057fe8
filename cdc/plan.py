"""Decides from the catalog which tables can be followed, and which SQL is missing. Does no I/O."""

import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Final

import attrs

from pycluster.cdc.catalog import PUBLICATION, Catalog, Column, Relation
from pycluster.cdc.connection import APPLICATION_NAME
from pycluster.cdc.options import Scope
from pycluster.client.patterns.freshness.column_values import Kind
from pycluster.client.patterns.freshness.subscription import DEFINITIONS, TENANT_RELATIONS, FollowedTable

_KINDS: Final = {
    **dict.fromkeys(("int2", "int4", "int8"), Kind.INTEGER),
    **dict.fromkeys(("text", "varchar", "bpchar", "anyenum"), Kind.TEXT),
    "numeric": Kind.NUMERIC,
    "citext": Kind.CITEXT,
    "uuid": Kind.UUID,
    "bool": Kind.BOOLEAN,
    "date": Kind.DATE,
}
_TABLE, _PARTITIONED_TABLE = "r", "p"
_OTHER_RELATIONS: Final = {
    "v": "is a view; follow the tables that it reads",
    "m": "is a materialized view, whose changes PostgreSQL does not publish; use a TTL or a table",
    "f": "is a foreign table, whose changes PostgreSQL does not publish; follow the database that stores it",
}
_FIRST_USER_OID: Final = 16_384
_GENERATED_COLUMNS_VERSION: Final = 18
"""Since this version, updates fail if the replica identity has a generated column that is not published."""
PUBLISH_GENERATED_COLUMNS: Final = (
    f'ALTER PUBLICATION "{PUBLICATION}" SET (publish_generated_columns = stored);'
)


@attrs.frozen
class Problem:
    """Something that prevents following, and the statements that fix it, if there are any."""

    message: str
    statements: tuple[str, ...] = ()

    @property
    def summary(self) -> str:
        """The message and the statements in one line."""
        return f"{self.message}; run {' '.join(self.statements)}" if self.statements else self.message


@attrs.define(kw_only=True)
class Plan:
    """The followable tables and their problems, according to one reading of the catalog.

    Attributes:
        tables: The tables that can be followed now, by a name in `Catalog.trees`.
        sources: The followed tables that contain the rows of each relation, by its OID.
        parents: The relations of each followed table that can gain or lose partitions, by its name.
        coverage: Identifies how the relations of each followed table are published, by its name.
        server_problems: Problems that prevent following any table.
        table_problems: Problems that only the user can fix, and that exclude a table or schema that the
            user has named.
        skipped: The reasons why other tables of the schemas cannot be followed.
        repairs: The published tables whose updates now fail, by name. The follower fixes these if it may.
        additions: Tables that only need to be published. The follower fixes these if it may.
        failing: The relations of `repairs` that can be dropped from the publication.
        unpublished: The relations of `additions`.
    """

    catalog: Catalog
    scope: Scope
    tables: dict[str, FollowedTable] = attrs.Factory(dict)
    sources: dict[int, list[FollowedTable]] = attrs.Factory(dict)
    parents: dict[str, list[int]] = attrs.Factory(dict)
    coverage: dict[str, set[tuple[object, ...]]] = attrs.Factory(dict)
    server_problems: list[Problem] = attrs.Factory(list)
    table_problems: list[Problem] = attrs.Factory(list)
    skipped: list[Problem] = attrs.Factory(list)
    repairs: dict[str, Problem] = attrs.Factory(dict)
    additions: list[Problem] = attrs.Factory(list)
    failing: list[Relation] = attrs.Factory(list)
    unpublished: list[Relation] = attrs.Factory(list)

    @property
    def problems(self) -> list[Problem]:
        """All problems, in the order in which their statements must run."""
        return [*self.server_problems, *self.repairs.values(), *self.table_problems, *self.additions]

    @property
    def is_usable(self) -> bool:
        """Whether a follower can run. A followed schema suffices, even if it has no tables yet."""
        return not self.server_problems and bool(self.tables or not self.problems)

    @property
    def names(self) -> set[str]:
        """The full names of `tables`."""
        return set(self.coverage)

    @property
    def subscribed_tables(self) -> tuple[FollowedTable, ...]:
        """The tables that clients may depend on, with the entries `DEFINITIONS` and `TENANT_RELATIONS`."""
        tables = list(self.tables.values())
        if self.scope.schemas:
            tables.append(FollowedTable(DEFINITIONS, {}))
        if names := self.catalog.tenant_relations:
            tables.append(FollowedTable(TENANT_RELATIONS, dict.fromkeys(sorted(names), Kind.TEXT)))
        return tuple(tables)

    def covered_by(self, earlier: Plan) -> set[str]:
        """Return the names of the tables whose changes a stream with the `earlier` plan delivers in full.

        A relation that was published later does not count, because open transactions are decoded with their
        earlier catalog.
        """
        tables = {one.name: one for one in earlier.tables.values()}
        return {
            one.name
            for one in self.tables.values()
            if one == tables.get(one.name) and self.coverage[one.name] <= earlier.coverage[one.name]
        }


def make_plan(catalog: Catalog, scope: Scope) -> Plan:
    """Check the server and each table in `scope`."""
    plan = Plan(catalog=catalog, scope=scope, server_problems=list(_server_problems(catalog)))
    publication = catalog.publication
    for relation in catalog.relations:
        is_implicit = relation.oid in catalog.published_implicitly
        if (relation.membership or is_implicit) and rejects_updates(relation, catalog):
            plan.repairs[relation.full_name] = _repair(relation, catalog)
            if not is_implicit and not needs_generated_columns(relation, catalog):
                plan.failing.append(relation)
    for name in catalog.missing_schemas:
        plan.table_problems.append(Problem(f"schema {name} does not exist; names are case-sensitive"))
    unpublished: dict[int, Relation] = {}
    later: dict[int, Relation] = {}
    # A table may be in a followed schema, and be named with and without that schema.
    names_by_root: dict[int, list[str]] = {}
    for name, tree in catalog.trees.items():
        if tree:
            names_by_root.setdefault(tree[0].oid, []).append(name)
        else:
            message = f"table {name} does not exist; names are case-sensitive, and may need their schema"
            plan.table_problems.append(Problem(message))
    for _oid, names in sorted(names_by_root.items()):
        tree, columns = catalog.trees[names[0]], catalog.columns[names[0]]
        given = [name for name in names if name in scope.tables]
        wanted = {column for name in given for column in scope.tables[name]}
        if given != names:
            wanted.update(_default_columns(tree, columns))
        problems = list(_table_problems(tree, sorted(wanted), columns, catalog))
        if problems and not given:
            plan.skipped += problems
            continue
        plan.table_problems += [one for one in problems if one not in plan.table_problems]
        missing = {
            one.oid: one
            for one in tree
            if one.kind == _TABLE
            and (not one.membership or one in plan.failing)
            and not (publication and publication.has_all_tables)
        }
        if all(one.statements for one in problems):
            (later if problems else unpublished).update(missing)
        if publication and not problems and not missing:
            kinds = {column: _KINDS[columns[column].base_type] for column in sorted(wanted)}
            _add_table(plan, min(names), tree, kinds, publication.version)
    plan.unpublished = list(unpublished.values())
    _add_publication_problems(plan, catalog, unpublished, later)
    return plan


def describe(problems: Sequence[Problem]) -> str:
    """Return a message for each problem, followed by all SQL statements."""
    lines = [one.message for one in problems]
    if statements := dict.fromkeys(statement for one in problems for statement in one.statements):
        lines += [
            "Run this SQL as a superuser, or as the owner of the tables where that suffices:",
            *statements,
        ]
    return "\n".join(lines)


def is_synchronous_standby(standby_names: str) -> bool:
    """Return whether this value of `synchronous_standby_names` matches the follower."""
    names = re.findall(r'"(?:[^"]|"")*"|[^\s,()"]+', standby_names)
    return any(name.strip('"').lower() in ("*", APPLICATION_NAME) for name in names)


def _repair(relation: Relation, catalog: Catalog) -> Problem:
    """Return the problem of a published relation whose updates fail."""
    if needs_generated_columns(relation, catalog):
        statement = PUBLISH_GENERATED_COLUMNS
    elif relation.oid not in catalog.published_implicitly:
        statement = alter_publication("DROP", [relation])
    elif _is_full_identity_safe(relation, catalog):
        statement = f"ALTER TABLE {_quote_relation(relation)} REPLICA IDENTITY FULL;"
    else:
        statement = f"DROP PUBLICATION {_quote(PUBLICATION)};"
    message = f"updates of {relation.full_name} fail, because it is published without a usable identity"
    return Problem(message, (statement,))


def _default_columns(tree: list[Relation], columns: Mapping[str, Column]) -> Iterator[str]:
    """Yield the indexed columns that can be followed without changing the table.

    Each followed column costs up to two deletions per changed row, and few queries filter by unindexed
    columns.
    """
    for name in {name for one in tree for name in one.indexed} & columns.keys():
        if (
            columns[name].base_type in _KINDS
            and columns[name].is_deterministic
            and not any(name in one.generated for one in tree)
            and all(one.has_full_identity or name in one.identity for one in tree if one.kind == _TABLE)
        ):
            yield name


def _add_table(plan: Plan, name: str, tree: list[Relation], kinds: dict[str, Kind], version: str) -> None:
    root = tree[0]
    table = FollowedTable(root.full_name, kinds, (root.name,) if root.is_visible else ())
    plan.tables[name] = table
    plan.coverage[table.name] = {(one.oid, one.membership, one.has_children, version) for one in tree}
    for relation in tree:
        if relation.kind == _TABLE:
            plan.sources.setdefault(relation.oid, []).append(table)
        if relation.has_children:
            plan.parents.setdefault(table.name, []).append(relation.oid)


def _server_problems(catalog: Catalog) -> Iterator[Problem]:
    server, role = catalog.server, _quote(catalog.server.role)
    if server.wal_level != "logical" and server.is_rds:
        yield Problem(
            f"wal_level is {server.wal_level}, but must be logical; set rds.logical_replication to 1 in the "
            "parameter group of the RDS instance or cluster, and reboot it"
        )
    elif server.wal_level != "logical":
        yield Problem(
            f"wal_level is {server.wal_level}, but must be logical; restart PostgreSQL after changing it",
            ("ALTER SYSTEM SET wal_level = logical;",),
        )
    if not server.can_replicate:
        grant = f"GRANT rds_replication TO {role};" if server.is_rds else f"ALTER ROLE {role} REPLICATION;"
        yield Problem(f"role {server.role} may not replicate", (grant,))
    for function in server.denied_functions:
        yield Problem(
            f"role {server.role} may not send heartbeats",
            (f"GRANT EXECUTE ON FUNCTION {function} TO {role};",),
        )
    if is_synchronous_standby(server.synchronous_standby_names):
        yield Problem(
            f"synchronous_standby_names is '{server.synchronous_standby_names}', so the follower would "
            "confirm commits as a synchronous standby without storing them; list the standbys by name"
        )
    if catalog.publication and not catalog.publication.has_all_changes:
        options = "publish = 'insert, update, delete, truncate', publish_via_partition_root = false"
        yield Problem(
            f"publication {PUBLICATION} omits some changes",
            (f"ALTER PUBLICATION {_quote(PUBLICATION)} SET ({options});",),
        )


def _table_problems(
    tree: list[Relation], wanted: Sequence[str], columns: Mapping[str, Column], catalog: Catalog
) -> Iterator[Problem]:
    root = tree[0]
    for relation in tree:
        if relation.kind not in (_TABLE, _PARTITIONED_TABLE) or relation.oid < _FIRST_USER_OID:
            reason = _OTHER_RELATIONS.get(relation.kind, "is not a table that PostgreSQL can publish")
            yield Problem(f"{relation.full_name} {reason}")
            return
        if relation.is_citus_table:
            yield Problem(
                f"{relation.full_name} is a Citus table, whose shards' changes do not reach this server's "
                "stream; use a TTL or tags"
            )
            return
    usable = []
    for name in wanted:
        fix = "depend on another column or on the whole table, and remove it from --table"
        if (column := columns.get(name)) is None:
            yield Problem(f"table {root.full_name} has no column {name}; it has {', '.join(columns)}")
        elif column.base_type not in _KINDS:
            yield Problem(f"column {root.full_name}.{name} has the unsupported type {column.type}; {fix}")
        elif not column.is_deterministic:
            yield Problem(f"column {root.full_name}.{name} has a nondeterministic collation; {fix}")
        elif any(name in one.generated for one in tree):
            yield Problem(f"column {root.full_name}.{name} is generated; {fix}")
        else:
            usable.append(name)
    for relation in tree:
        if relation.kind == _TABLE:
            yield from _storage_problems(relation, usable, catalog)


def _storage_problems(relation: Relation, columns: Sequence[str], catalog: Catalog) -> Iterator[Problem]:
    name, quoted = relation.full_name, _quote_relation(relation)
    if not relation.is_logged:
        yield Problem(f"table {name} is unlogged", (f"ALTER TABLE {quoted} SET LOGGED;",))
    if relation.is_filtered:
        statements = (alter_publication("DROP", [relation]), alter_publication("ADD", [relation]))
        yield Problem(f"publication {PUBLICATION} has a row filter or a column list for {name}", statements)
    uncovered = [] if relation.has_full_identity else [one for one in columns if one not in relation.identity]
    if not relation.has_full_identity and not relation.identity:
        message = f"table {name} has no replica identity, so publishing it would make its updates fail"
    elif rejects_updates(relation, catalog):
        message = f"the replica identity of {name} has a generated column, which would make its updates fail"
    elif uncovered:
        message = f"the replica identity of {name} lacks the old values of {', '.join(uncovered)}"
    else:
        return
    if needs_generated_columns(relation, catalog):
        yield Problem(message, (PUBLISH_GENERATED_COLUMNS,))
    elif _is_full_identity_safe(relation, catalog):
        yield Problem(message, (f"ALTER TABLE {quoted} REPLICA IDENTITY FULL;",))
    else:
        yield Problem(
            f"{message}. REPLICA IDENTITY FULL is unsafe with its generated columns or other publications; "
            "create a unique index that has the followed columns, which must be NOT NULL, and run "
            f"ALTER TABLE {quoted} REPLICA IDENTITY USING INDEX with it"
        )


def _is_full_identity_safe(relation: Relation, catalog: Catalog) -> bool:
    has_stored_columns = catalog.server.version >= _GENERATED_COLUMNS_VERSION and relation.generated
    return not (
        rejects_updates(attrs.evolve(relation, has_full_identity=True), catalog)
        or relation.has_other_column_list
        or (has_stored_columns and catalog.has_other_publications)
    )


def needs_generated_columns(relation: Relation, catalog: Catalog) -> bool:
    """Return whether only `PUBLISH_GENERATED_COLUMNS` is missing, as it is after an upgrade of PostgreSQL."""
    with_option = attrs.evolve(catalog, publication=None)  # a new publication has the option
    return rejects_updates(relation, catalog) and not rejects_updates(relation, with_option)


def rejects_updates(relation: Relation, catalog: Catalog) -> bool:
    """Return whether UPDATE and DELETE fail while the relation is in the publication."""
    if relation.kind != _TABLE:
        return False
    if not relation.has_full_identity and not relation.identity:
        return True
    published = "s" if catalog.publication is None or catalog.publication.has_generated_columns else ""
    return catalog.server.version >= _GENERATED_COLUMNS_VERSION and any(
        storage != published and (relation.has_full_identity or column in relation.identity)
        for column, storage in relation.generated.items()
    )


def _add_publication_problems(
    plan: Plan, catalog: Catalog, unpublished: Mapping[int, Relation], later: Mapping[int, Relation]
) -> None:
    """Add the SQL that publishes the `unpublished` relations, and the `later` ones once they are fixed."""
    create = () if catalog.publication else (create_publication(catalog),)
    remaining = [relation for oid, relation in later.items() if oid not in unpublished]
    for problems, relations in ((plan.additions, unpublished.values()), (plan.table_problems, remaining)):
        if relations:
            message = f"publication {PUBLICATION} lacks {list_names([one.full_name for one in relations])}"
            problems.append(Problem(message, (*create, alter_publication("ADD", relations))))
    if create and not plan.additions and not plan.table_problems:
        plan.additions.append(Problem(f"publication {PUBLICATION} does not exist", create))


def list_names(names: Sequence[str]) -> str:
    """Return the first few names for a message."""
    return ", ".join(names[:5]) + (f" and {len(names) - 5} more" if len(names) > 5 else "")


def create_publication(catalog: Catalog) -> str:
    """Return the statement that creates the publication without tables."""
    has_option = catalog.server.version >= _GENERATED_COLUMNS_VERSION
    options = " WITH (publish_generated_columns = stored)" if has_option else ""
    return f"CREATE PUBLICATION {_quote(PUBLICATION)}{options};"


def alter_publication(action: str, relations: Iterable[Relation]) -> str:
    """Return the statement that adds or drops relations."""
    # A published parent would also publish future partitions, whose updates fail without a replica identity.
    tables = ", ".join(f"ONLY {_quote_relation(one)}" for one in relations)
    return f"ALTER PUBLICATION {_quote(PUBLICATION)} {action} TABLE {tables};"


def _quote_relation(relation: Relation) -> str:
    return f"{_quote(relation.schema)}.{_quote(relation.name)}"


def _quote(name: str) -> str:
    return '"' + name.replace('"', '""') + '"'
