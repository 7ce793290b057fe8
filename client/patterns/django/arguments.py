"""Converts the argument types that django-redis and Django's Redis backend accept."""

import datetime
from typing import Any

from pycluster.runtime import clock


def to_seconds(duration: Any, units_per_s: int = 1) -> float:
    """Convert a timedelta, a number or a number's text to seconds. Raises TypeError or ValueError."""
    if isinstance(duration, datetime.timedelta):
        return duration.total_seconds()
    return float(duration) / units_per_s


def seconds_until(when: Any, units_per_s: int = 1) -> float:
    """Return the time until a datetime or a Unix timestamp."""
    at_s = when.timestamp() if isinstance(when, datetime.datetime) else float(when) / units_per_s
    return (int(at_s * 1_000) - clock.unix_ms()) / 1_000
