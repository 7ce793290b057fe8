"""Rejects a load with ``depends=db`` that passes on a date or a time which is not among its arguments.

Such a value may come from the clock, as ``now() - interval`` does, so the result can change without a commit.
An equal value is not enough: on the first of a month, `date.today()` equals the start of a monthly report.
"""

import contextlib
import dataclasses
import datetime
import re
from collections.abc import Iterable, Mapping, Sequence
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
    values = [sql.decode("latin-1") if isinstance(sql, bytes) else sql, *values]
    texts = _dates_in_text(values)
    _check(_dates(values), texts and texts & _current_dates(), "a query")


def check_call_dates(key: str, arguments: Sequence[object]) -> None:
    """Check the dates and times that identify an inner cached call, whose hit runs no query."""
    _check(*_given(key, arguments), "a cached call")


def flatten(parameters: object) -> list[Any]:
    """Return a query's parameters or a call's arguments, followed by the values that they contain.

    Each parameter is expanded, but a container inside one only once, because it may contain itself.
    """
    values: list[Any] = [parameters]
    seen, nested_start = set[int](), 1
    for index, value in enumerate(values):
        if index == 1:
            nested_start = len(values)
        if index >= nested_start and id(value) in seen:
            continue
        seen.add(id(value))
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


def _check(objects: list[_Date], texts: set[_Date], receiver: str) -> None:
    for load in reversed(running_loads.get()) if objects or texts else ():
        if load.has_fixed_dates:
            return  # for the enclosing loads, its arguments were checked when it was called
        if isinstance(load, Recording) and not _are_given(objects, texts, load):
            load.reject(
                f"it passes {receiver} a date or a time that may come from the clock; make it an argument of "
                "type date, datetime or time and pass on that object, or pass `fixed_dates=True` if the key "
                "determines its dates"
            )


def _are_given(objects: list[_Date], texts: set[_Date], load: Recording) -> bool:
    """Return whether each date is an argument itself. Text is compared by value, except for today's date."""
    given_objects, given_texts = _given(load.key, load.arguments)
    identities, today = set(map(id, given_objects)), _current_dates()
    others = {one for one in objects if id(one) not in identities}
    days = (one.date() if isinstance(one, datetime.datetime) else one for one in others | texts)
    return others <= given_texts and texts <= given_texts.union(given_objects) and today.isdisjoint(days)


def _current_dates() -> set[_Date]:
    """Return today's dates in all time zones."""
    now = datetime.datetime.now(datetime.UTC)
    return {(now + datetime.timedelta(hours=offset)).date() for offset in (-12, 0, 14)}


def _given(key: str, arguments: Sequence[object]) -> tuple[list[_Date], set[_Date]]:
    """Return the dates and times in a call's arguments, as objects and as text, or else those in its key."""
    values, seen = flatten(arguments or key), set[int]()
    for value in values:
        if id(value) in seen:
            continue
        seen.add(id(value))
        if dataclasses.is_dataclass(kind := type(value)):
            values += flatten([getattr(value, one.name, None) for one in dataclasses.fields(kind)])
        elif attrs.has(kind):
            values += flatten([getattr(value, one.name, None) for one in attrs.fields(kind)])
    return _dates(values), _dates_in_text(values)


def _dates(values: Iterable[object]) -> list[_Date]:
    return [one for one in values if isinstance(one, (datetime.date, datetime.time))]


def _dates_in_text(values: Iterable[object]) -> set[_Date]:
    found = set[_Date]()
    for text in (text for value in values if isinstance(value, str) for text in _FIND_DATES(value)):
        with contextlib.suppress(ValueError):  # digits that are not a date
            found.add((datetime.datetime if ":" in text else datetime.date).fromisoformat(text))
    return found
