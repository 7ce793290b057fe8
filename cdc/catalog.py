"""Reads the definitions of the followed tables. The queries use only catalogs, so they lock no table."""

import json
from collections.abc import Mapping
from typing import Any, Final

import attrs

from pycluster.cdc.connection import VERSION_MIN, Connection
from pycluster.cdc.errors import ConfigurationError
from pycluster.cdc.options import Scope

PUBLICATION: Final = "pycluster"

_PUBLISHED_SCHEMAS_SQL: Final = """
    SELECT pnnspid FROM pg_publication_namespace WHERE pnpubid = (SELECT oid FROM publication)"""
_PUBLISHED_SCHEMAS_VERSION: Final = 15

# A recursive UNION without ALL would allocate a hash table for its estimate of a thousand rows per table,
# which costs more than the rest of a heartbeat. A relation can therefore occur more than once.
TREE_SQL: Final = f"""
WITH RECURSIVE roots AS MATERIALIZED (
    SELECT name, coalesce(
        (SELECT c.oid FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace
         WHERE n.nspname = split_part(name, '.', 1)::name
           AND c.relname = substr(name, nullif(strpos(name, '.'), 0) + 1)::name),
        (SELECT c.oid FROM pg_class c WHERE c.relname = name::name AND pg_table_is_visible(c.oid))
    ) AS oid
    FROM json_array_elements_text($1::json -> 'tables') AS name
    UNION ALL
    SELECT ':' || oid, oid FROM pg_class
    WHERE json_array_length($1::json -> 'schemas') > 0
      AND relnamespace = ANY (ARRAY(
        SELECT oid FROM pg_namespace
        WHERE nspname IN (SELECT json_array_elements_text($1::json -> 'schemas')::name)))
      AND relkind IN ('r', 'p', 'm', 'f') AND NOT relispartition
), publication AS MATERIALIZED (
    SELECT p.oid, p.xmin AS version, p AS fields FROM pg_publication p WHERE pubname = '{PUBLICATION}'
), tree AS (
    SELECT name, oid FROM roots WHERE oid IS NOT NULL
    UNION ALL
    SELECT name, unnest(ARRAY(SELECT inhrelid FROM pg_inherits WHERE inhparent = tree.oid)) FROM tree
), published_schemas (oid) AS ({_PUBLISHED_SCHEMAS_SQL}
), published (oid, is_implicit) AS (
    SELECT prrelid, false FROM pg_publication_rel WHERE prpubid = (SELECT oid FROM publication)
    UNION
    SELECT oid, true FROM pg_class
    WHERE ((SELECT (fields).puballtables FROM publication) OR EXISTS (SELECT FROM published_schemas))
      AND ((SELECT (fields).puballtables FROM publication) OR relnamespace IN (TABLE published_schemas))
      AND relkind IN ('r', 'p') AND relpersistence = 'p' AND oid >= 16384
    UNION ALL
    SELECT unnest(ARRAY(
        SELECT inhrelid FROM pg_inherits WHERE inhparent = published.oid
          AND (SELECT relispartition AND relpersistence = 'p' FROM pg_class WHERE oid = inhrelid))), true
    FROM published
), members AS (
    SELECT name, oid FROM tree
    UNION ALL
    (SELECT ''::text, oid FROM published EXCEPT SELECT ''::text, oid FROM tree)
)
"""
"""Common table expressions. `$1` is the result of `encode_scope`. `roots` has the named tables, and those of
the schemas under a colon and their OID. `members` has each of them with its partitions and inheritance
children, and the publication's other tables under an empty name. Pass statements through `adapt_to_server`.
"""

# Citus gives each of its tables this trigger. Unlike `pg_dist_partition`, it can be queried without Citus.
IS_CITUS_TABLE_SQL: Final = """(
    EXISTS (SELECT FROM pg_proc WHERE proname = 'citus_truncate_trigger') AND EXISTS (
        SELECT FROM pg_trigger WHERE tgrelid = {oid}
          AND (SELECT proname FROM pg_proc WHERE oid = tgfoid) = 'citus_truncate_trigger'))"""

# The candidates come from small catalogs, so that a heartbeat does not scan `pg_class`.
TENANT_RELATIONS_SQL: Final = """
    SELECT DISTINCT relname FROM pg_class c
    WHERE oid = ANY (ARRAY(
        SELECT ev_class FROM pg_rewrite WHERE ev_class >= 16384 AND ev_type = '1'
        UNION ALL SELECT inhrelid FROM pg_inherits UNION ALL SELECT ftrelid FROM pg_foreign_table))
      AND relkind IN ('r', 'p', 'v', 'm', 'f') AND relpersistence <> 't'
      AND (SELECT true FROM pg_class other
           WHERE other.relname = c.relname AND other.oid <> c.oid AND other.oid >= 16384
             AND other.relkind IN ('r', 'p', 'v', 'm', 'f') AND other.relpersistence <> 't' LIMIT 1)"""
"""Selects the names for `Subscription.tenant_relations`."""

# `to_jsonb` reads the catalog columns that older versions lack.
_RELATION_SQL: Final = f"""
SELECT json_build_object(
    'oid', c.oid::int8, 'schema', nspname, 'name', relname, 'kind', relkind,
    'is_visible', pg_table_is_visible(c.oid),
    'is_owned', pg_has_role(relowner, 'USAGE'),
    'is_logged', relpersistence = 'p',
    'is_citus_table', {IS_CITUS_TABLE_SQL.format(oid="c.oid")},
    'has_children', relkind = 'p' OR relhassubclass,
    'has_full_identity', relreplident = 'f',
    'identity', ARRAY(
        SELECT attname FROM pg_index JOIN pg_attribute ON attrelid = indrelid
        WHERE indrelid = c.oid AND indisvalid AND indislive AND indimmediate
          AND attnum = ANY ((indkey::int2[])[0:indnkeyatts - 1])
          AND CASE relreplident WHEN 'd' THEN indisprimary WHEN 'i' THEN indisreplident END
        ORDER BY attnum),
    'indexed', ARRAY(
        SELECT DISTINCT attname FROM pg_index JOIN pg_attribute ON attrelid = indrelid
        WHERE indrelid = c.oid AND indisvalid AND attnum = ANY ((indkey::int2[])[0:indnkeyatts - 1])),
    'generated', (
        SELECT coalesce(json_object_agg(attname, attgenerated), '{{}}') FROM pg_attribute
        WHERE attrelid = c.oid AND attgenerated <> '' AND NOT attisdropped),
    'membership', coalesce(m.oid || ' ' || m.xmin::text, ''),
    'is_filtered', coalesce(to_jsonb(m) ->> 'prqual', to_jsonb(m) ->> 'prattrs') IS NOT NULL,
    'has_other_column_list', EXISTS (
        SELECT FROM pg_publication_rel o
        WHERE o.prrelid = c.oid
          AND o.oid IS DISTINCT FROM m.oid AND to_jsonb(o) ->> 'prattrs' IS NOT NULL))
FROM pg_class c
JOIN pg_namespace n ON n.oid = relnamespace
LEFT JOIN pg_publication_rel m ON m.prrelid = c.oid
    AND m.prpubid = (SELECT oid FROM pg_publication WHERE pubname = '{PUBLICATION}')
"""
_CATALOG_SQL: Final = f"""{TREE_SQL}
SELECT json_build_object(
    'server', (
        SELECT json_build_object(
            'version', current_setting('server_version_num')::int / 10000,
            'wal_level', current_setting('wal_level'),
            'synchronous_standby_names', current_setting('synchronous_standby_names'),
            'role', rolname,
            'is_rds', EXISTS (SELECT FROM pg_roles WHERE rolname = 'rds_replication'),
            'can_create', has_database_privilege(current_database(), 'CREATE'),
            'can_replicate', rolsuper OR rolreplication OR EXISTS (
                SELECT FROM pg_roles r WHERE r.rolname = 'rds_replication' AND pg_has_role(r.oid, 'USAGE')),
            'denied_functions', ARRAY(
                SELECT oid::regprocedure::text FROM pg_proc
                WHERE proname = 'pg_logical_emit_message' AND proargtypes[2] = 'text'::regtype
                  AND NOT has_function_privilege(oid, 'EXECUTE')))
        FROM pg_roles WHERE rolname = current_user),
    'publication', (
        SELECT json_build_object(
            'version', concat(oid, ' ', version),
            'is_owned', pg_has_role((fields).pubowner, 'USAGE'),
            'has_all_tables', (fields).puballtables,
            'has_all_changes', (fields).pubinsert AND (fields).pubupdate AND (fields).pubdelete
                AND (fields).pubtruncate AND NOT (fields).pubviaroot,
            'has_generated_columns', coalesce(to_jsonb(fields) ->> 'pubgencols' = 's', false))
        FROM publication),
    'missing_schemas', ARRAY(
        SELECT name FROM json_array_elements_text($1::json -> 'schemas') AS name
        WHERE NOT EXISTS (SELECT FROM pg_namespace WHERE nspname = name::name)),
    'trees', (
        SELECT json_object_agg(name, coalesce(oids, '{{}}')) FROM roots LEFT JOIN (
            SELECT name, array_agg(t.oid::int8 ORDER BY t.oid <> roots.oid, t.oid) AS oids
            FROM tree t JOIN roots USING (name) GROUP BY name) AS found USING (name)),
    'columns', (
        SELECT json_object_agg(name, ARRAY(
            SELECT json_build_object(
                'name', attname,
                'type', format_type(atttypid, atttypmod),
                'base_type', (
                    WITH RECURSIVE types AS (
                        SELECT t.* FROM pg_type t WHERE t.oid = atttypid
                        UNION ALL SELECT t.* FROM pg_type t JOIN types ON t.oid = types.typbasetype)
                    SELECT CASE
                        WHEN typtype = 'e' THEN 'anyenum'
                        WHEN typnamespace = 'pg_catalog'::regnamespace THEN typname
                        WHEN (SELECT prosrc FROM pg_proc WHERE oid = typinput) = 'textin'
                            AND typname = 'citext' THEN typname
                        ELSE '' END
                    FROM types WHERE typtype <> 'd'),
                'is_deterministic', coalesce(
                    (SELECT collisdeterministic FROM pg_collation WHERE oid = attcollation), true))
            FROM pg_attribute WHERE attrelid = roots.oid AND attnum > 0 AND NOT attisdropped ORDER BY attnum))
        FROM roots),
    'relations', ARRAY(
        {_RELATION_SQL}
        WHERE c.oid IN (SELECT oid FROM members)
        ORDER BY c.oid),
    'published_implicitly', ARRAY(SELECT oid::int8 FROM published WHERE is_implicit),
    'tenant_relations', ARRAY({TENANT_RELATIONS_SQL}),
    'has_other_publications', EXISTS (SELECT FROM pg_publication WHERE pubname <> '{PUBLICATION}'))
"""


@attrs.frozen(kw_only=True)
class Server:
    """The server's settings and the role's rights. `version` is the major version."""

    version: int
    wal_level: str
    synchronous_standby_names: str
    role: str
    is_rds: bool
    can_create: bool
    can_replicate: bool
    denied_functions: list[str]


@attrs.frozen(kw_only=True)
class Publication:
    """The follower's publication. `version` changes whenever its options do."""

    version: str
    is_owned: bool
    has_all_tables: bool
    has_all_changes: bool
    has_generated_columns: bool


@attrs.frozen(kw_only=True)
class Column:
    """A column. `base_type` is the type under any domains, or empty if it is user-defined."""

    name: str
    type: str
    base_type: str
    is_deterministic: bool


@attrs.frozen(kw_only=True)
class Relation:
    """A table, a partition or another row of `pg_class`.

    Attributes:
        kind: The `relkind`.
        is_visible: Whether the search path finds it without its schema.
        is_owned: Whether the role has the rights of its owner.
        identity: The columns of the index that is its replica identity, if there is one.
        indexed: The key columns of all its indexes.
        generated: The generated columns: "s" for stored, "v" for virtual.
        membership: The version of its entry in the publication, or empty if it has none.
        is_filtered: Whether that entry has a row filter or a column list.
        has_other_column_list: Whether another publication has only some of its columns.
    """

    oid: int
    schema: str
    name: str
    kind: str
    is_visible: bool
    is_owned: bool
    is_logged: bool
    is_citus_table: bool
    has_children: bool
    has_full_identity: bool
    identity: list[str]
    indexed: list[str]
    generated: dict[str, str]
    membership: str
    is_filtered: bool
    has_other_column_list: bool

    @property
    def full_name(self) -> str:
        """The schema and the name, without quotes."""
        return f"{self.schema}.{self.name}"


@attrs.frozen(kw_only=True)
class Catalog:
    """One consistent reading of the catalog.

    Attributes:
        trees: For each name in `roots`, the table followed by its descendants. Empty if it does not exist.
        columns: For each of those names, the table's columns by name.
        relations: All of those relations, and the other tables of the publication.
        published_implicitly: The relations that the publication has through a parent, a schema or
            `FOR ALL TABLES`. The follower itself adds none of those.
        tenant_relations: The names for `Subscription.tenant_relations`.
    """

    server: Server
    publication: Publication | None
    has_other_publications: bool
    missing_schemas: list[str]
    trees: Mapping[str, list[Relation]]
    columns: Mapping[str, Mapping[str, Column]]
    relations: list[Relation]
    published_implicitly: frozenset[int]
    tenant_relations: frozenset[str]


def read_catalog(connection: Connection, scope: Scope) -> Catalog:
    """Read the definitions of the tables in `scope`. Raises FollowerError."""
    if (version := connection.pgconn.server_version // 10_000) < VERSION_MIN:
        raise ConfigurationError(f"the server is PostgreSQL {version}; upgrade it to {VERSION_MIN} or later")
    sql = adapt_to_server(_CATALOG_SQL, connection)
    fields: dict[str, Any] = json.loads(connection.query(sql, encode_scope(scope))[0][0])
    relations = {one["oid"]: Relation(**one) for one in fields["relations"]}
    return Catalog(
        server=Server(**fields["server"]),
        publication=fields["publication"] and Publication(**fields["publication"]),
        has_other_publications=fields["has_other_publications"],
        missing_schemas=fields["missing_schemas"],
        trees={
            name: [relations[oid] for oid in dict.fromkeys(oids)]
            for name, oids in (fields["trees"] or {}).items()
        },
        columns={
            name: {one["name"]: Column(**one) for one in columns}
            for name, columns in (fields["columns"] or {}).items()
        },
        relations=list(relations.values()),
        published_implicitly=frozenset(fields["published_implicitly"]),
        tenant_relations=frozenset(fields["tenant_relations"]),
    )


def read_relation(connection: Connection, oid: int) -> Relation | None:
    """Read one relation, or return None if it has been dropped. Raises FollowerError."""
    rows = connection.query(f"{_RELATION_SQL} WHERE c.oid = $1", str(oid))
    return Relation(**json.loads(rows[0][0])) if rows else None


def adapt_to_server(sql: str, connection: Connection) -> str:
    """Remove the catalog that the server lacks from a statement with `TREE_SQL`."""
    has_schemas = connection.pgconn.server_version // 10_000 >= _PUBLISHED_SCHEMAS_VERSION
    return sql if has_schemas else sql.replace(_PUBLISHED_SCHEMAS_SQL, "SELECT 0::oid WHERE false")


def encode_scope(scope: Scope) -> str:
    """Return the parameter of `TREE_SQL`."""
    return json.dumps({"tables": list(scope.tables), "schemas": scope.schemas})
