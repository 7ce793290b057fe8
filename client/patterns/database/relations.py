"""Finds the tables that a query reads, by looking up its names in PostgreSQL's catalog. Does no I/O.

``EXPLAIN`` would not do: it omits the tables that the planner proves irrelevant for the current parameters,
and it does not show which functions are called. The catalog queries lock no table.
"""

import collections
import json
import re
from collections.abc import Generator, Iterable, Mapping, Sequence
from typing import Any, Final

import attrs

from pycluster.client.patterns.database.references import RELATIVE_TIMES, Name, References, find_in_body

type Queries[R] = Generator[str, Any, R]
"""Yields SQL queries, and receives the single value of each."""
type _Body = tuple[str, tuple[str, ...]]
"""The source of a user-defined function, and the search path that it runs with."""

LEVELS_MAX: Final = 16
"""The maximum depth of nested views, policies and partitions."""
_FIRST_USER_OID: Final = 16_384

_CATALOG_SQL: Final = f"""
WITH RECURSIVE wanted AS MATERIALIZED (
    SELECT * FROM json_to_record(convert_from(decode('%s', 'hex'), 'UTF8')::json) AS given(
        schemas name[], relations name[], functions name[], operators name[], words name[],
        relation_oids oid[], function_oids oid[])
), implicit AS (
    -- `t.f` calls f(t).
    SELECT p.oid FROM wanted, pg_proc p JOIN pg_namespace n ON n.oid = pronamespace
    WHERE proname = ANY (words) AND nspname = ANY (schemas) AND p.oid >= {_FIRST_USER_OID}
        AND (SELECT typtype IN ('c', 'p') FROM pg_type WHERE oid = proargtypes[0])
    UNION ALL
    SELECT castfunc FROM wanted, pg_cast c JOIN pg_type t ON t.oid = casttarget
    WHERE c.oid >= {_FIRST_USER_OID} AND (castcontext = 'i' OR typname = ANY (words)
        OR t.oid < {_FIRST_USER_OID} AND 'cast' = ANY (words))
), containers (argument, type) AS (
    -- Their arguments that are an extension's composite types, each with the types and rows that contain it.
    SELECT proargtypes[0], proargtypes[0] FROM pg_proc
    WHERE oid = ANY (ARRAY(TABLE implicit)) AND provolatile <> 'i'
        AND (SELECT typtype = 'c' FROM pg_type WHERE oid = proargtypes[0])
        AND EXISTS (
            SELECT FROM pg_depend
            WHERE classid = 'pg_type'::regclass AND objid = proargtypes[0] AND deptype = 'e')
    UNION
    SELECT argument, unnest(ARRAY(
        SELECT CASE classid WHEN 'pg_type'::regclass THEN objid
            WHEN 'pg_class'::regclass THEN (SELECT reltype FROM pg_class WHERE oid = objid) END
        FROM pg_depend WHERE refclassid = 'pg_type'::regclass AND refobjid = type))
    FROM containers
), called AS (
    SELECT unnest(function_oids) AS oid FROM wanted
    UNION
    SELECT p.oid FROM wanted, pg_proc p JOIN pg_namespace n ON n.oid = pronamespace
    WHERE proname = ANY (functions) AND nspname = ANY (schemas)
    UNION
    SELECT oprcode::oid FROM wanted, pg_operator o
    WHERE o.oid >= {_FIRST_USER_OID} AND oprname = ANY (operators)
    UNION
    -- A query has a value of such a type only if it names a container, or a function that returns one.
    SELECT oid FROM pg_proc WHERE oid = ANY (ARRAY(TABLE implicit)) AND proargtypes[0] <> ALL (ARRAY(
        SELECT argument FROM containers
        EXCEPT
        SELECT argument FROM containers WHERE type = ANY (ARRAY(
            SELECT oid FROM wanted, pg_type WHERE typname = ANY (words)
            UNION ALL
            SELECT unnest(prorettype || proallargtypes) FROM wanted, pg_proc WHERE proname = ANY (words)
            UNION ALL
            SELECT oprresult FROM wanted, pg_operator WHERE oprname = ANY (operators)))))
)
SELECT json_build_object(
    'relations', ARRAY(
        SELECT json_build_object(
            'oid', c.oid::int8, 'schema', nspname, 'name', relname, 'kind', relkind,
            'parents', ARRAY(SELECT inhparent::int8 FROM pg_inherits WHERE inhrelid = c.oid ORDER BY 1),
            'is_repeated', EXISTS (
                SELECT FROM pg_class other
                WHERE other.relname = c.relname AND other.oid <> c.oid AND other.oid >= {_FIRST_USER_OID}
                    AND other.relkind IN ('r', 'p', 'v', 'm', 'f') AND other.relpersistence <> 't'
                    AND (other.relkind NOT IN ('r', 'p') OR c.relkind NOT IN ('r', 'p')
                        OR EXISTS (SELECT FROM pg_inherits WHERE inhrelid IN (c.oid, other.oid)))),
            'has_row_security', relrowsecurity,
            'has_role_policy', relrowsecurity AND EXISTS (
                SELECT FROM pg_policy
                WHERE polrelid = c.oid AND polcmd IN ('r', '*') AND polroles <> '{{0}}'),
            'definition', concat(
                (SELECT ev_action FROM pg_rewrite WHERE ev_class = c.oid AND ev_type = '1'),
                (SELECT string_agg(polqual::text, ' ') FROM pg_policy
                 WHERE relrowsecurity AND polrelid = c.oid AND polcmd IN ('r', '*'))))
        FROM wanted, pg_class c JOIN pg_namespace n ON n.oid = relnamespace
        WHERE c.oid = ANY (relation_oids) OR relname = ANY (relations) AND nspname = ANY (schemas)),
    'functions', ARRAY(
        SELECT json_build_object(
            'oid', p.oid::int8, 'name', proname, 'is_immutable', provolatile = 'i',
            'is_native', p.oid < {_FIRST_USER_OID} OR prokind = 'a' OR EXISTS (
                SELECT FROM pg_depend
                WHERE classid = 'pg_proc'::regclass AND objid = p.oid AND deptype = 'e'),
            'source', (SELECT prosrc FROM pg_language WHERE oid = prolang AND lanname IN ('sql', 'plpgsql')),
            'is_repeated', EXISTS (
                SELECT FROM pg_proc other WHERE other.proname = p.proname AND other.oid >= {_FIRST_USER_OID}
                    AND other.pronamespace <> p.pronamespace),
            'definition', concat(prosqlbody), 'settings', proconfig,
            'parts', (
                SELECT ARRAY[aggtransfn::oid::int8, aggfinalfn::oid::int8] FROM pg_aggregate
                WHERE aggfnoid = p.oid AND p.oid >= {_FIRST_USER_OID}))
        FROM pg_proc p WHERE p.oid = ANY (ARRAY(SELECT oid FROM called))))::text
"""

_SETTING_DEPENDENT_NAMES: Final = """
    array_to_json array_to_string concat concat_ws convert convert_from convert_to date date_part date_trunc
    extract format generate_series json_agg json_build_array json_build_object json_object_agg
    json_populate_record json_populate_recordset json_to_record json_to_recordset jsonb_agg jsonb_build_array
    jsonb_build_object jsonb_object_agg jsonb_populate_record jsonb_populate_recordset jsonb_to_record
    jsonb_to_recordset length make_timestamptz money numeric overlaps pg_sleep phraseto_tsquery
    plainto_tsquery quote_literal quote_nullable row_to_json set_config time timestamp timestamptz timetz
    timezone to_char to_date to_json to_jsonb to_number to_timestamp to_tsquery to_tsvector ts_headline
    unaccent websearch_to_tsquery
"""
_SETTING_DEPENDENT: Final = frozenset(_SETTING_DEPENDENT_NAMES.split())
"""Functions that are not immutable, but depend only on their arguments and settings like ``TimeZone``."""

# A view, a policy or a BEGIN ATOMIC body is stored as a parse tree, in which all names are resolved.
_FIND_RELATIONS: Final = re.compile(r":relid (\d+)").findall
_FIND_FUNCTIONS: Final = re.compile(r":(?:funcid|aggfnoid|winfnoid|tsmhandler) (\d+)").findall
_FIND_OPERATOR_FUNCTIONS: Final = re.compile(r":opfuncid (\d+)").findall
_FIND_CONSTANTS: Final = re.compile(r":constvalue \d+ \[ ([-\d ]+)\]").findall
_UNTRACKED_KINDS: Final = {"m": "materialized view", "f": "foreign table", "S": "sequence"}
_TABLE_KINDS: Final = ("r", "p")


@attrs.frozen
class Table:
    """A table that a query reads.

    Attributes:
        names: Its full name, followed by those of the ancestors whose followers see all of its changes.
        reference: Its name without the schema, if the query reads it once and has no other relation of
            that name. Otherwise None.
        is_secured_child: Whether ``names`` omits its ancestors, because it has its own row security.
    """

    names: tuple[str, ...]
    reference: str | None
    is_secured_child: bool = False


@attrs.frozen(order=True)
class NamedRelation:
    """A relation of any kind that a query names.

    Attributes:
        name: Its full name.
        is_unqualified: Whether the search path has chosen its schema.
        is_repeated: Whether another schema has a relation with its name, and one of the two is not a table or
            has a parent. The subscription lists only tables, so it cannot show that.
    """

    name: str
    is_unqualified: bool
    is_repeated: bool


@attrs.frozen
class Reads:
    """The relations that a query reads.

    Attributes:
        tables: The tables, including those that its views, row security policies and functions read.
        indirection: Describes a name whose meaning can change without DDL on those tables, or is "".
        doubt: Why the result can change without a write to those tables, or "".
        named: The relations in the text of the query and of its functions.
        opaque_functions: The functions whose relations depend on the session or are unknown: those that
            several schemas have, and those with dynamic SQL or in another language.
    """

    tables: tuple[Table, ...] = ()
    indirection: str = ""
    doubt: str = ""
    named: tuple[NamedRelation, ...] = ()
    opaque_functions: frozenset[str] = frozenset()


@attrs.frozen(kw_only=True)
class _Relation:
    oid: int
    schema: str
    name: str
    kind: str
    parents: list[int]
    is_repeated: bool
    has_row_security: bool
    has_role_policy: bool
    definition: str

    @property
    def full_name(self) -> str:
        return f"{self.schema}.{self.name}"


def find_reads(references: References, path: Sequence[str]) -> Queries[Reads]:
    """Look up the references of a query on a connection with this search path."""
    bodies: list[_Body] = []
    reads = yield from _walk(references, path, bodies)
    for source, own_path in bodies:  # each walk appends the functions that it is the first to find
        inner = yield from _walk(find_in_body(source), own_path, bodies)
        reads = attrs.evolve(
            reads,
            tables=reads.tables + inner.tables,
            named=reads.named + inner.named,
            opaque_functions=reads.opaque_functions | inner.opaque_functions,
        )
    return reads


def _walk(references: References, path: Sequence[str], bodies: list[_Body]) -> Queries[Reads]:
    names = references.relations | references.functions
    wanted: dict[str, list[Any]] = {
        "schemas": sorted({*path, *(schema for schema, _ in names)}),
        "relations": sorted({name for _, name in references.relations}),
        "functions": sorted({name for _, name in references.functions}),
        "operators": sorted(references.operators),
        "words": sorted(references.words),
    }
    walk = _Walk(references, path)
    for level in range(LEVELS_MAX):
        found = json.loads((yield _CATALOG_SQL % json.dumps(wanted).encode().hex()))
        walk.add(found, is_first=not level)
        if not (wanted := walk.take_wanted()):
            bodies += sorted(walk.bodies.difference(bodies))
            return walk.result()
    return Reads(doubt=f"its query has more than {LEVELS_MAX} levels of views or partitions")


def _casts_relative_time(definition: str) -> bool:
    """Return whether a parse tree may convert a text such as 'now' each time that it runs."""
    # A constant is a list of signed bytes, of which the first four are a text's length.
    texts = (bytes(int(byte) % 256 for byte in one.split()[4:]) for one in _FIND_CONSTANTS(definition))
    return "{COERCEVIAIO" in definition and any(RELATIVE_TIMES(one.decode("latin-1")) for one in texts)


def _function_path(settings: Iterable[str], path: Sequence[str]) -> tuple[str, ...]:
    """Return the search path of a function with these ``SET`` clauses, given that of its caller."""
    for setting in settings:
        name, _, value = setting.partition("=")
        if name == "search_path":
            return ("pg_catalog", *(schema.strip(' "') for schema in value.split(",")))
    return tuple(path)


class _Walk:
    """The relations and functions that are reachable from a query."""

    def __init__(self, references: References, path: Sequence[str]) -> None:
        self._references, self._path = references, path
        self._relations: dict[int, _Relation] = {}
        self._direct: dict[int, list[Name]] = {}
        self._indirect: set[int] = set()
        self._functions: set[int] = set()
        self._requested_relations: set[int] = set()
        self._requested_functions: set[int] = {0}
        self._doubts: set[str] = set()
        self._indirections: set[str] = set()
        self._opaque_functions: set[str] = set()
        self.bodies: set[_Body] = set()

    def add(self, found: Mapping[str, Any], *, is_first: bool) -> None:
        """Add the result of a catalog query."""
        self._relations |= {one["oid"]: _Relation(**one) for one in found["relations"]}
        for function in found["functions"]:
            self._functions.update(function["parts"] or ())
            if not function["is_native"]:
                self._doubts.add(f"its query may call the user-defined function {function['name']}()")
                self._add_definition(function["definition"])
                source = function["source"]
                is_chosen = function["is_repeated"] and ("", function["name"]) in self._references.functions
                if is_chosen or source is None or "execute" in find_in_body(source).words:
                    self._opaque_functions.add(function["name"])
                if source:
                    self.bodies.add((source, _function_path(function["settings"] or (), self._path)))
            elif not function["is_immutable"] and function["name"] not in _SETTING_DEPENDENT:
                self._doubts.add(f"its query calls {function['name']}(), which is not immutable")
        if is_first:
            self._resolve_names()
        unvisited = [*self._direct, *self._indirect]
        for oid in unvisited:
            if (relation := self._relations.get(oid)) is not None:
                unvisited += self._visit(relation)

    def take_wanted(self) -> dict[str, list[Any]]:
        """Return the arguments of the next catalog query, or an empty dict if none is needed."""
        parents = {oid for one in self._relations.values() for oid in one.parents}
        relations = (self._indirect | parents) - self._relations.keys() - self._requested_relations
        functions = self._functions - self._requested_functions
        self._requested_relations |= relations
        self._requested_functions |= functions
        wanted = {"relation_oids": sorted(relations), "function_oids": sorted(functions)}
        return wanted if relations or functions else {}

    def result(self) -> Reads:
        """Return the result, once nothing more is wanted."""
        tables, direct = [], [name for names in self._direct.values() for name in names]
        counts = collections.Counter(name for _, name in [*direct, *self._references.repeated & {*direct}])
        named = sorted(
            NamedRelation(self._relations[oid].full_name, not schema, self._relations[oid].is_repeated)
            for oid, written in self._direct.items()
            for schema, _ in written
        )
        for oid in sorted({*self._direct, *self._indirect}):
            if (relation := self._relations.get(oid)) is None:
                self._doubts.add("a table was dropped during the load")
            elif relation.kind in _TABLE_KINDS and oid >= _FIRST_USER_OID:
                is_single = oid not in self._indirect and counts[relation.name] == 1
                # The follower of an ancestor does not notice changes to this table's policies.
                lineage = [relation] if relation.has_row_security else self._lineage(relation)
                names = tuple(one.full_name for one in lineage)
                is_secured_child = relation.has_row_security and bool(relation.parents)
                tables.append(Table(names, relation.name if is_single else None, is_secured_child))
        indirection, doubt = min(self._indirections, default=""), min(self._doubts, default="")
        return Reads(tuple(tables), indirection, doubt, tuple(named), frozenset(self._opaque_functions))

    def _resolve_names(self) -> None:
        by_name = {(one.schema, one.name): one for one in self._relations.values()}
        first_schema = next((schema for schema in self._path if schema != "pg_catalog"), "")
        for qualifier, name in self._references.relations:
            matches = (by_name.get((schema, name)) for schema in ([qualifier] if qualifier else self._path))
            if (relation := next(filter(None, matches), None)) is None:
                continue
            self._direct.setdefault(relation.oid, []).append((qualifier, name))
            if not qualifier and relation.schema != first_schema and relation.kind in _TABLE_KINDS:
                self._indirections.add(f"{relation.full_name} from a later schema of its search path")

    def _visit(self, relation: _Relation) -> set[int]:
        """Check a relation that the query reads. Return the new relations that its definition reads."""
        name, definition = relation.full_name, relation.definition
        if relation.kind in _UNTRACKED_KINDS:
            kind = _UNTRACKED_KINDS[relation.kind]
            self._doubts.add(f"its query reads the {kind} {name}, whose changes PostgreSQL does not publish")
            return set()
        if relation.oid < _FIRST_USER_OID:
            self._doubts.add(f"its query reads the system catalog {name}")
            return set()
        if relation.kind == "v":
            self._indirections.add(f"the view {name}")
        if relation.has_role_policy:
            self._doubts.add(f"a row security policy of {name} depends on the role")
        if "{SQLVALUEFUNCTION" in definition or _casts_relative_time(definition):
            self._doubts.add(f"a view or policy of {name} depends on the current time or user")
        return self._add_definition(definition)

    def _add_definition(self, definition: str) -> set[int]:
        """Add the functions and relations in a parse tree. Return the new relations."""
        self._functions.update(map(int, _FIND_FUNCTIONS(definition)))
        self._functions.update(
            oid for oid in map(int, _FIND_OPERATOR_FUNCTIONS(definition)) if oid >= _FIRST_USER_OID
        )
        new = set(map(int, _FIND_RELATIONS(definition))) - self._indirect - {0}
        self._indirect |= new
        return new

    def _lineage(self, relation: _Relation) -> Iterable[_Relation]:
        lineage = [relation]
        for one in lineage:
            parents = filter(None, map(self._relations.get, one.parents))
            lineage += [parent for parent in parents if parent not in lineage]
        return lineage
