"""Finds the equalities that restrict the rows of a SQLAlchemy statement that is about to run."""

import collections
import re
from collections.abc import Iterator
from typing import Any, Final

from sqlalchemy import (
    Alias,
    BinaryExpression,
    BindParameter,
    BooleanClauseList,
    Column,
    ColumnClause,
    Float,
    Grouping,
    Numeric,
    Select,
    String,
    Table,
    TextClause,
)
from sqlalchemy.sql import operators, visitors

from pycluster.client.patterns.database.sqlalchemy_models import stored
from pycluster.client.patterns.freshness.rows import VALUES_MAX, Condition, Selection

_IS_ONE_TOKEN: Final = re.compile(r"\w+|(?!.*(--|/\*))[-+*/<>=~!@#%^&|`?]+").fullmatch


def selections(context: Any) -> list[Selection]:
    """Return a selection for each ``column = value`` or ``column IN (values)`` that every row satisfies."""
    # For an ORM query, this is the Core statement that it was translated to.
    statement = getattr(getattr(context.compiled, "compile_state", None), "statement", None)
    found: list[Selection] = []
    if not isinstance(statement, Select) or len(context.compiled_parameters) != 1:
        return found
    for clause in (one for criterion in statement._where_criteria for one in _conjuncts(criterion)):
        if not isinstance(clause, BinaryExpression) or clause.operator not in (operators.eq, operators.in_op):
            continue
        column, parameter = clause.left, clause.right
        if isinstance(column, BindParameter):  # as in the query of a lazy relationship
            column, parameter = parameter, column
        if not isinstance(column, Column) or not isinstance(parameter, BindParameter):
            continue
        table = column.table.element if isinstance(column.table, Alias) else column.table
        if isinstance(table, Table) and (values := _values(context, parameter)):
            found.append(Selection(stored(table.name), (Condition(stored(column.name), values),)))
    parts = (one for criterion in statement._where_criteria for one in visitors.iterate(criterion))
    return [] if not found or any(map(_is_raw_sql, parts)) else found


def texts(context: Any) -> list[Any]:
    """Return the parameters that are compared with text columns."""
    statement = getattr(getattr(context.compiled, "compile_state", None), "statement", None)
    if not isinstance(statement, Select) or len(context.compiled_parameters) != 1:
        return []
    clauses = (one for criterion in statement._where_criteria for one in _conjuncts(criterion))
    # A parameter that occurs twice is sent once, and its other use may be a time.
    uses = collections.Counter(
        one.key for one in visitors.iterate(statement) if isinstance(one, BindParameter)
    )
    return [
        value
        for one in clauses
        if isinstance(one, BinaryExpression) and isinstance(one.left, Column)
        if isinstance(one.left.type, String)
        and isinstance(one.right, BindParameter)
        and uses[one.right.key] == 1
        for value in _values(context, one.right)
    ]


def _is_raw_sql(element: Any) -> bool:
    """Return whether an element inserts arbitrary text, which can escape the AND."""
    if isinstance(element, ColumnClause):
        return element.is_literal and not _IS_ONE_TOKEN(element.name)
    if isinstance(element, BinaryExpression) and isinstance(element.operator, operators.custom_op):
        return element.operator.opstring.lower() == "or" or not _IS_ONE_TOKEN(element.operator.opstring)
    return isinstance(element, TextClause)


def _conjuncts(clause: Any) -> Iterator[Any]:
    if isinstance(clause, Grouping):
        yield from _conjuncts(clause.element)
    elif isinstance(clause, BooleanClauseList) and clause.operator is operators.and_:
        for one in clause.clauses:
            yield from _conjuncts(one)
    else:
        yield clause


def _values(context: Any, parameter: BindParameter[Any]) -> list[Any]:
    """Return the values as the driver gets them, unless the type converts them in SQL."""
    kind = parameter.type.dialect_impl(context.dialect)
    # A cast to the declared scale can round a number.
    if isinstance(getattr(kind, "impl", kind), (Numeric, Float)) or kind._has_bind_expression:
        return []
    # The compiled statement is shared by many executions, so its parameters hold the values of the first.
    name, given = context.compiled.bind_names.get(parameter), context.compiled_parameters[0]
    names = context._expanded_parameters.get(name, ()) if parameter.expanding else [name]
    if len(names) > VALUES_MAX or not all(one in given for one in names):
        return []
    process = kind.bind_processor(context.dialect)
    return [given[one] if process is None else process(given[one]) for one in names]
