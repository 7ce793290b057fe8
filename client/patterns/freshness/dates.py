"""Rejects a load with ``depends=db`` that passes on a date or a time which is not among its arguments.

Such a value may come from the clock, as ``now() - interval`` does, so the result can change without a commit.
"""

import contextlib
import dataclasses
import datetime
import re
from collections.abc import Iterable, Mapping
from typing import Any, Final

import attrs

from pycluster.client.patterns.freshness.loads import running_loads
from pycluster.client.patterns.freshness.recording import Recording

type _Date = datetime.date | datetime.time

_FIND_DATES: Final = re.compile(
    r"\d{4}-\d\d-\d\d(?:[T ]\d\d:\d\d(?::\d\d(?:\.\d+)?)?(?:Z|[+-]\d\d:\d\d)?)?", re.ASCII
).findall
"""Finds the ISO 8601 dates and timestamps in a text."""


def check_query_dates(sql: object, values: Iterable[object]) -> None:
    """Check the dates and times among a query's flattened parameters. In text, only today's date counts."""
    text, now = sql.decode("latin-1") if isinstance(sql, bytes) else sql, datetime.datetime.now(datetime.UTC)
    values = [text, *values]
    _check(_dates(values) | (_dates_in_text(values) & {now.date(), now.astimezone().date()}), "a query")


def check_call_dates(key: str, arguments: Iterable[object]) -> None:
    """Check the dates and times that identify an inner cached call, whose hit runs no query."""
    _check(_given(key, arguments), "a cached call")


def flatten(parameters: object) -> list[Any]:
    """Return a query's parameters or a call's arguments, followed by the values that they contain."""
    values: list[Any] = [parameters]
    for value in values:
        kind = type(value)
        if isinstance(value, (list, tuple, set, frozenset)) or kind.__name__.endswith("Multirange"):
            values += value
        elif isinstance(value, Mapping):
            values += value.values()
        elif hasattr(kind, "lower_inc"):  # each driver has its own class for ranges
            values += value.lower, value.upper
        elif kind.__module__ == "psycopg2.extensions" and hasattr(value, "adapted"):
            values.append(value.adapted)
    return values


def _check(passed: set[_Date], receiver: str) -> None:
    for load in reversed(running_loads.get()) if passed else ():
        if load.has_fixed_dates:
            return  # for the enclosing loads, its arguments were checked when it was called
        if isinstance(load, Recording) and not passed <= _given(load.key, load.arguments):
            load.reject(
                f"it passes {receiver} a date or a time that is not among its arguments, so it may change "
                "with the clock; make that value an argument, or pass `fixed_dates=True` if its dates do not "
                "come from the clock"
            )


def _given(key: str, arguments: Iterable[object]) -> set[_Date]:
    """Return the dates and times in a call's key, and in the arguments that the key identifies."""
    values, seen = flatten([key, *arguments]), set[int]()
    for value in values:
        if id(value) in seen:
            continue
        seen.add(id(value))
        if dataclasses.is_dataclass(kind := type(value)):
            values += flatten([getattr(value, one.name, None) for one in dataclasses.fields(kind)])
        elif attrs.has(kind):
            values += flatten([getattr(value, one.name, None) for one in attrs.fields(kind)])
    return _dates(values) | _dates_in_text(values)


def _dates(values: Iterable[object]) -> set[_Date]:
    return {one for one in values if isinstance(one, (datetime.date, datetime.time))}


def _dates_in_text(values: Iterable[object]) -> set[_Date]:
    found = set[_Date]()
    for text in (text for value in values if isinstance(value, str) for text in _FIND_DATES(value)):
        with contextlib.suppress(ValueError):  # digits that are not a date
            found.add((datetime.datetime if ":" in text else datetime.date).fromisoformat(text))
    return found
