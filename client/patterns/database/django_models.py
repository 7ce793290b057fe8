"""Translates a Django model and its field lookups to tables and columns. Needs no loaded app registry."""

import functools
import re
from collections.abc import Mapping
from typing import Any

from django.db import DEFAULT_DB_ALIAS, connections
from django.db.models import Model

from pycluster.client.errors import UsageError
from pycluster.client.patterns.database.lookups import guarded, split_lookup, stored_name
from pycluster.client.patterns.freshness.rows import Condition, Selection


def is_model(candidate: object) -> bool:
    """Return whether ``candidate`` is a model class."""
    return isinstance(candidate, type) and issubclass(candidate, Model) and candidate is not Model


def selections(model: Any, equal: Mapping[str, Any]) -> tuple[Selection, ...]:
    """Return a selection for the model's table and for each parent table. Raises UsageError.

    A table without a condition on one of its own columns is selected as a whole.
    """
    if model._meta.abstract:
        raise UsageError(f"{model.__name__} is abstract and has no table; pass a concrete model")
    concrete = model._meta.concrete_model
    models = dict.fromkeys(one._meta.concrete_model for one in (concrete, *concrete._meta.get_parent_list()))
    links = [(link, parent._meta.pk) for one in models for parent, link in one._meta.parents.items() if link]
    conditions: dict[Any, list[Condition]] = {one: [] for one in models}
    for keyword, given in equal.items():
        name, value = split_lookup(model.__name__, keyword, given)
        fields = [_find_field(concrete, name)]
        convert = guarded(functools.partial(_convert, fields[0]))
        for field in fields:  # a parent link has the same value as the parent's primary key
            fields += [one for pair in links if field in pair for one in pair if one not in fields]
            conditions[field.model].append(Condition(unquote(field.column), value, convert))
    return tuple(Selection(unquote(one._meta.db_table), tuple(found)) for one, found in conditions.items())


def _find_field(model: Any, name: str) -> Any:
    options = model._meta
    fields = [field for field in options.fields if field.column]
    for field in fields:
        if name in (field.name, field.attname) or (name == "pk" and field is options.pk):
            return field
    if any(field.name == name for field in options.many_to_many):
        raise UsageError(
            f"{model.__name__}.{name} has its own table; use db.rows({model.__name__}.{name}.through)"
        )
    raise UsageError(
        f"{model.__name__} has no column for {name!r}; use one of {', '.join(one.name for one in fields)}, "
        "and give each related model its own db.rows()"
    )


def unquote(name: str) -> str:
    """Return the stored form of a ``db_table`` or ``db_column``, such as ``'"sales"."orders"'``."""
    quoted = name if name.startswith('"') and name.endswith('"') else f'"{name}"'
    return ".".join(stored_name(part.replace('""', '"')) for part in re.findall(r'"((?:[^"]|"")*)"', quoted))


def _convert(field: Any, value: Any) -> Any:
    while field.is_relation:
        field = field.target_field
        if isinstance(value, Model):
            value = getattr(value, field.attname)
    if isinstance(value, Model) or not _compares_plainly(field):
        raise ValueError("the database does not compare the column with this value")
    return field.get_db_prep_value(value, _connection_for_conversions())


@functools.lru_cache(maxsize=1_024)
def _compares_plainly(field: Any) -> bool:
    lookup = field.get_lookup("exact")
    is_builtin = lookup.lookup_name == "exact" and lookup.__module__.startswith("django.")
    return is_builtin and not hasattr(field, "get_placeholder_sql")


@functools.cache
def _connection_for_conversions() -> Any:
    """Return an unconnected PostgreSQL connection, from which fields read the database's features."""
    aliases = sorted(connections, key=lambda alias: alias != DEFAULT_DB_ALIAS)
    return next(one for one in map(connections.create_connection, aliases) if one.vendor == "postgresql")
