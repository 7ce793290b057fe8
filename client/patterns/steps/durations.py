"""Duration arguments: seconds, as in Redis TTLs, or a timedelta."""

from datetime import timedelta
from typing import Final

from pycluster.client.errors import UsageError

type Duration = float | timedelta
"""Seconds, or a timedelta."""

SECONDS_MAX: Final = 10**11


def to_milliseconds(duration: Duration, name: str, *, allow_zero: bool = False) -> int:
    """Validate a duration and convert it to whole milliseconds.

    Args:
        duration: The caller's argument.
        name: The argument's name, for error messages.
        allow_zero: Whether 0 is allowed.

    Raises:
        UsageError: the duration has the wrong type or is out of range.
    """
    seconds = duration.total_seconds() if isinstance(duration, timedelta) else duration
    if isinstance(seconds, bool) or not isinstance(seconds, (int, float)):
        raise UsageError(f"{name} must be a number of seconds or a timedelta, got {type(duration).__name__}")
    if seconds == 0 and allow_zero:
        return 0
    if seconds >= SECONDS_MAX:
        raise UsageError(f"{name} must be less than {SECONDS_MAX} s, got {seconds} s")
    if not seconds > 0:  # also rejects NaN
        raise UsageError(f"{name} must be {'0 or more' if allow_zero else 'more than 0'}, got {seconds} s")
    return max(1, round(seconds * 1_000))
