"""Detects a query that contains the current time.

A time from after the start of a load cannot be one of its arguments. A truncated time can, so it is accepted.
"""

import contextlib
import datetime
import re
import time
from collections.abc import Iterable, Iterator, Sequence
from typing import Final

from pycluster.client.patterns.freshness.loads import Load

_FIND_TIMES: Final = re.compile(
    r"(\d{4}-\d\d-\d\d[T ]\d\d:\d\d:\d\d(?:\.\d+)?(?:Z|[+-]\d\d(?::?\d\d)?)?)|\b(\d{10,19}(?:\.\d+)?)\b",
    re.ASCII,
).findall
"""Finds the ISO 8601 timestamps and the Unix times in a text."""
_UNITS_PER_SECOND: Final = (1, 10**3, 10**6, 10**9)
_UNIX_TIME_MIN: Final = 10**9
_UNIX_TIME_MAX: Final = 10**19


def reject_current_time(loads: Sequence[Load], sql: object, values: Iterable[object]) -> None:
    """Reject each load that was running at a time that is in the query's text or parameters."""
    now, now_ns = datetime.datetime.now(datetime.UTC), time.monotonic_ns()
    text = sql.decode("latin-1") if isinstance(sql, bytes) else sql
    ages_s = [age_s for value in (text, *values) for age_s in _ages_s(value, now) if age_s >= 0]
    for load in loads:
        if ages_s and min(ages_s) <= (now_ns - load.started_ns) / 1e9:
            load.reject(
                "it passes the current time to a query, so it can change without a commit; pass a rounded "
                "time as an argument, or declare its rows with `db.rows` and use a short TTL"
            )


def _ages_s(value: object, now: datetime.datetime) -> Iterator[float]:
    """Yield the age of each time that a value can stand for. A naive time is in UTC or the local zone."""
    match value:
        case int() | float() if _UNIX_TIME_MIN < value < _UNIX_TIME_MAX:
            yield from (now.timestamp() - value / units for units in _UNITS_PER_SECOND)
        case str():
            for timestamp, number in _FIND_TIMES(value):
                with contextlib.suppress(ValueError):  # not a valid date, so not the current one
                    parsed = datetime.datetime.fromisoformat(timestamp) if timestamp else float(number)
                    yield from _ages_s(parsed, now)
        case datetime.datetime() if value.utcoffset() is not None:
            yield (now - value).total_seconds()
        case datetime.datetime():
            for clock in (now, now.astimezone()):
                yield (clock.replace(tzinfo=None) - value).total_seconds()
        case datetime.time():
            for day in {now.date(), now.astimezone(value.tzinfo).date()}:
                yield from _ages_s(datetime.datetime.combine(day, value), now)
