"""Formats times as strings that preserve the time zone.

For example: ``2026-05-04T03:02:01+02:00[Europe/Berlin]`` (RFC 9557).
"""

from datetime import datetime, time, timezone
from zoneinfo import ZoneInfo


def format_datetime(moment: datetime) -> str:
    """Format a datetime. Raises ValueError if its time zone would be lost."""
    text, zone = moment.isoformat(), moment.tzinfo
    if zone is None or type(zone) is timezone:
        return text
    if type(zone) is ZoneInfo and zone.key is not None:
        text = f"{text}[{zone.key}]"
        if parse_datetime(text).isoformat() == moment.isoformat():  # false for a time in a DST gap
            return text
    raise ValueError(f"the time zone of {moment!r} would be lost: use zoneinfo or datetime.timezone")


def parse_datetime(text: str) -> datetime:
    """Parse a string produced by :func:`format_datetime`."""
    text, _, zone = text.partition("[")
    moment = datetime.fromisoformat(text)
    return moment.astimezone(ZoneInfo(zone.removesuffix("]"))) if zone else moment


def format_time(of_day: time) -> str:
    """Format a time of day. Raises ValueError if its time zone would be lost."""
    if of_day.tzinfo is None or type(of_day.tzinfo) is timezone:
        return of_day.isoformat()
    raise ValueError(f"the time zone of {of_day!r} would be lost: use datetime.timezone")
