"""Detects a query that contains the current time as a number or as text.

A time from after the start of a load cannot be one of its arguments. A time that is rounded to a second or a
millisecond can, so it counts unless the key or an argument has it.
"""

import contextlib
import datetime
import re
import time
from collections.abc import Iterable, Iterator, Sequence
from typing import Final, NamedTuple

from pycluster.client.patterns.freshness.dates import flatten
from pycluster.client.patterns.freshness.loads import Load

_FIND_TIMES: Final = re.compile(
    r"((?:\d{4}-\d\d-\d\d[T ])?\d\d:\d\d:\d\d(?:\.\d+)?(?:Z|[+-]\d\d(?::?\d\d)?)?)|\b(\d{10,19}(?:\.\d+)?)\b",
    re.ASCII,
).findall
"""Finds the ISO 8601 timestamps and times of day, and the Unix times in a text."""
_UNITS_PER_SECOND: Final = (1, 10**3, 10**6, 10**9)
_UNIX_TIME_MIN: Final = 10**9
_UNIX_TIME_MAX: Final = 10**19


class _Reading(NamedTuple):
    """A time that a value can stand for, and the interval to which the value may have been rounded."""

    age_s: float
    resolution_s: float


def reject_current_time(loads: Sequence[Load], sql: object, values: Iterable[object]) -> None:
    """Reject each load that was running at a time that is in the query's text or parameters."""
    now, now_ns = datetime.datetime.now(datetime.UTC), time.monotonic_ns()
    text = sql.decode("latin-1") if isinstance(sql, bytes) else sql
    candidates = (one for one in (text, *values) if isinstance(one, (str, int, float)))
    readings = [one for value in candidates for one in _readings(value, now)]
    for load in loads:
        elapsed_s = (now_ns - load.started_ns) / 1e9
        current = {
            age_s
            for age_s, resolution_s in readings
            if -resolution_s / 2 <= age_s <= elapsed_s + resolution_s
        }
        given = (one.age_s for value in flatten([load.key, *load.arguments]) for one in _readings(value, now))
        if current and current.difference(given):
            load.reject(
                "it passes the current time to a query, so it can change without a commit; pass a rounded "
                "time as an argument, or declare its rows with `db.rows` and use a short TTL"
            )


def _readings(value: object, now: datetime.datetime) -> Iterator[_Reading]:
    """Yield each time that a value can stand for. A naive time is in UTC or the local zone."""
    match value:
        case int() | float() if _UNIX_TIME_MIN < value < _UNIX_TIME_MAX:
            for units in _UNITS_PER_SECOND:
                with contextlib.suppress(ValueError, OverflowError, OSError):  # not a time in this unit
                    yield from _readings(datetime.datetime.fromtimestamp(value / units, datetime.UTC), now)
        case str():
            for timestamp, number in _FIND_TIMES(value):
                with contextlib.suppress(ValueError):  # not a valid date, so not the current one
                    kind = datetime.time if timestamp[2:3] == ":" else datetime.datetime
                    parsed = kind.fromisoformat(timestamp) if timestamp else float(number)
                    yield from _readings(parsed, now)
        case datetime.datetime():
            is_aware, fraction = value.utcoffset() is not None, value.microsecond
            resolution_s = 1 if not fraction else 1e-3 if not fraction % 1_000 else 2e-6
            for clock in (now,) if is_aware else (now, now.astimezone()):
                age = (clock if is_aware else clock.replace(tzinfo=None)) - value
                yield _Reading(age.total_seconds(), resolution_s)
        case datetime.time():
            for day in {now.date(), now.astimezone(value.tzinfo).date()}:
                yield from _readings(datetime.datetime.combine(day, value), now)
