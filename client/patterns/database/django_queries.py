"""Finds the equalities that restrict the rows of a compiled Django query."""

import contextlib
from collections.abc import Iterator
from typing import Any

from django.core.exceptions import EmptyResultSet, FullResultSet
from django.db.models.expressions import Col
from django.db.models.lookups import Exact, In, Lookup
from django.db.models.sql.datastructures import BaseTable, Join
from django.db.models.sql.where import AND, WhereNode

from pycluster.client.patterns.database.django_models import unquote
from pycluster.client.patterns.database.references import is_self_contained
from pycluster.client.patterns.freshness.rows import Condition, Selection


def selections(compiler: Any) -> list[Selection]:
    """Return a selection for each ``column = value`` or ``column IN (values)`` that every row satisfies."""
    query, found = compiler.query, list[Selection]()
    # The compiler moves the conditions on aggregates and window functions out of `where`.
    if query.combinator or compiler.qualify or compiler.where is None:
        return found
    conjuncts = list(_conjuncts(compiler.where))
    for lookup in conjuncts:
        if not isinstance(lookup, (Exact, In)) or type(lookup.lhs) is not Col:
            continue
        source = query.alias_map.get(lookup.lhs.alias)
        if isinstance(source, (BaseTable, Join)) and (values := _values(compiler, lookup)):
            condition = Condition(unquote(lookup.lhs.target.column), values)
            found.append(Selection(unquote(source.table_name).rpartition(".")[2], (condition,)))
    # `extra`, `RawSQL` and custom expressions insert arbitrary text, which can escape the AND.
    return found if found and all(is_self_contained(_sql(compiler, one)) for one in conjuncts) else []


def texts(compiler: Any) -> list[Any]:
    """Return the parameters that Django's own lookups compare with text columns."""
    found: list[Any] = []
    nodes = [] if compiler.query.combinator else [compiler.where]
    for node in nodes:
        if type(node) is WhereNode:
            nodes += node.children
        elif (
            isinstance(node, Lookup)
            and type(node).__module__ == Lookup.__module__
            and type(node.lhs) is Col
            and str(node.lhs.target.db_type(compiler.connection)).startswith(("varchar", "text"))
            and node.rhs_is_direct_value()
            and _is_plain(node.rhs)
        ):
            with contextlib.suppress(EmptyResultSet, FullResultSet):
                found += compiler.compile(node)[1]
    return found


def _is_plain(value: object) -> bool:
    return all(isinstance(one, str) for one in (value if isinstance(value, (list, tuple)) else [value]))


def _sql(compiler: Any, node: Any) -> str:
    try:
        return str(compiler.compile(node)[0])
    except EmptyResultSet, FullResultSet:
        return ""


def _conjuncts(node: Any) -> Iterator[Any]:
    if type(node) is not WhereNode:
        yield node
    elif not node.negated and (node.connector == AND or len(node.children) == 1):
        for child in node.children:
            yield from _conjuncts(child)


def _values(compiler: Any, lookup: Any) -> list[Any]:
    """Return the values as the driver gets them, unless the lookup or the field adds any other SQL."""
    if not lookup.rhs_is_direct_value():
        return []
    try:
        (sql, values), (column, _) = compiler.compile(lookup), compiler.compile(lookup.lhs)
    except EmptyResultSet, FullResultSet:
        return []
    is_plain = sql in (f"{column} = %s", f"{column} IN ({', '.join(['%s'] * len(values))})")
    return list(values) if is_plain else []
