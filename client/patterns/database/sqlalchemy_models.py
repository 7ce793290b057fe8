"""Translates a SQLAlchemy table or mapped class to tables and columns, without configuring the mappers."""

import functools
import operator
import weakref
from collections.abc import Callable, Mapping
from typing import Any, Final

from sqlalchemy import BinaryExpression, BindParameter, Column, Table, bindparam, event, inspect
from sqlalchemy.dialects.postgresql.psycopg import PGDialect_psycopg
from sqlalchemy.orm import ColumnProperty, Mapper, SynonymProperty

from pycluster.client.errors import UsageError
from pycluster.client.patterns.database.lookups import guarded, split_lookup, stored_name
from pycluster.client.patterns.freshness.rows import Condition, Selection

_DIALECT: Final = PGDialect_psycopg()  # type: ignore[no-untyped-call]
_translated: weakref.WeakSet[Mapper[Any]] = weakref.WeakSet()


def is_model(candidate: object) -> bool:
    """Return whether ``candidate`` is a table or a mapped class."""
    return isinstance(inspect(candidate, raiseerr=False), (Table, Mapper))


def selections(model: Any, equal: Mapping[str, Any]) -> tuple[Selection, ...]:
    """Return a selection for each table that a query for the model can read. Raises UsageError.

    These include the tables of its subclasses. A table without a condition on one of its own columns is
    selected as a whole.
    """
    source = inspect(model)
    label = source.name if isinstance(source, Table) else source.class_.__name__
    lookups = [split_lookup(label, keyword, value) for keyword, value in equal.items()]
    if isinstance(source, Table):
        return (_select(source, [([_table_column(source, name)], value) for name, value in lookups]),)
    for name, _ in lookups:
        if not _mapped_columns(source, name):
            raise UsageError(
                f"{label} has no column for {name!r}; use one of {', '.join(source.columns.keys())}, and "
                "give each related class its own db.rows()"
            )
    _translated.add(source)
    found: dict[Table, Selection] = {}
    for mapper in source.self_and_descendants:
        conditions = [(_mapped_columns(mapper, name), value) for name, value in lookups]
        for table in mapper.tables:
            if not isinstance(table, Table) or not isinstance(mapper.local_table, Table):
                raise UsageError(f"{label} is not mapped to a table; pass each of its tables to db.rows()")
            found.setdefault(table, _select(table, conditions))
    return tuple(found.values())


def _table_column(table: Table, name: str) -> Column[Any]:
    if name not in table.columns:
        raise UsageError(f"{table.name} has no column {name!r}; use one of {', '.join(table.columns.keys())}")
    return table.columns[name]


def _mapped_columns(mapper: Mapper[Any], name: str) -> list[Column[Any]]:
    """Return the attribute's column, followed by the columns that inheritance joins it with."""
    attribute = mapper.get_property(name) if mapper.has_property(name) else None
    if isinstance(attribute, SynonymProperty):
        return _mapped_columns(mapper, attribute.name)
    if not isinstance(attribute, ColumnProperty):
        return []
    columns = [column for column in attribute.columns if isinstance(column, Column)]
    joins = [one.inherit_condition for one in mapper.iterate_to_root()]
    pairs = [
        {join.left._deannotate(), join.right._deannotate()}
        for join in joins
        if isinstance(join, BinaryExpression) and join.operator is operator.eq
    ]
    for column in columns:
        joined = {one for pair in pairs if column in pair for one in pair if isinstance(one, Column)}
        columns += joined.difference(columns)
    return columns


def _select(table: Table, lookups: list[tuple[list[Column[Any]], Any]]) -> Selection:
    conditions = tuple(
        Condition(stored(column.name), value, guarded(functools.partial(_convert, columns[0])))
        for columns, value in lookups
        for column in columns
        if column.table is table
    )
    return Selection(".".join(stored(name) for name in (table.schema, table.name) if name), conditions)


def stored(name: str) -> str:
    """Return the name of a table or a column as PostgreSQL stores it."""
    return stored_name(str(name).lower() if getattr(name, "quote", None) is False else name)


def _convert(column: Column[Any], value: Any) -> Any:
    process = _bind_processor(column)
    return value if process is None else process(value)


@functools.lru_cache(maxsize=1_024)
def _bind_processor(column: Column[Any]) -> Callable[[Any], Any] | None:
    """Return the type's conversion. A foreign key has its type only once the referenced table is defined."""
    kind, parameter = column.type.dialect_impl(_DIALECT), bindparam("value", type_=column.type)
    comparison: Any = column == parameter
    is_plain = (
        getattr(comparison, "operator", None) is operator.eq
        and comparison.left is column
        and isinstance(comparison.right, BindParameter)
    )
    if not is_plain or kind.bind_expression(parameter) is not None:
        raise ValueError("the type converts or compares values in SQL")
    return kind.bind_processor(_DIALECT)


@event.listens_for(Mapper, "after_mapper_constructed")
def _reject_late_subclass(mapper: Mapper[Any], subclass: type) -> None:
    for base in () if mapper.single else mapper.iterate_to_root():
        if base in _translated:
            name = base.class_.__name__
            raise UsageError(
                f"db.rows({name}) was called before {subclass.__name__} was defined, so it omits that "
                f"table; define the subclass first, or use db.rows({name}.__table__) for only the base table"
            )
