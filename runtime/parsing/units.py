"""Parses sizes and durations with units, as users write them in options and configuration files."""

import re

# The digit limits keep the arithmetic cheap for any input.
QUANTITY_PATTERN = re.compile(r"([0-9]{1,20})(?:\.([0-9]{1,20}))?([a-zA-Zµ]+)")
"""A number with an optional fraction, directly followed by a unit."""

# As in redis.conf, `k` is 1000 bytes and `kb` is 1024. `KiB` and Kubernetes's `Ki` are 1024 as well.
_BYTES_PER_UNIT = {"b": 1} | {
    prefix + suffix: (1_024 if suffix else 1_000) ** power
    for power, prefix in enumerate("kmgt", 1)
    for suffix in ("", "b", "i", "ib")
}
SECOND_US = 1_000_000
MICROSECONDS_PER_UNIT = {
    "us": 1,
    "µs": 1,
    "ms": 1_000,
    "s": SECOND_US,
    "m": 60 * SECOND_US,
    "min": 60 * SECOND_US,
    "h": 3_600 * SECOND_US,
    "d": 86_400 * SECOND_US,
    "w": 604_800 * SECOND_US,
}
"""Microseconds per time unit."""


def parse_size(text: str) -> int | None:
    """Parse a size such as `2GiB` or `1.5gb` into bytes. Return None if `text` has no size unit."""
    found = QUANTITY_PATTERN.fullmatch(text)
    if found is None or found[3].lower() not in _BYTES_PER_UNIT:
        return None
    return _scale_quantity(found, _BYTES_PER_UNIT[found[3].lower()])


def format_size(size_bytes: int) -> str:
    """Format a size exactly, in the largest redis.conf unit that divides it."""
    for unit in ("gb", "mb", "kb"):
        if size_bytes and size_bytes % _BYTES_PER_UNIT[unit] == 0:
            return f"{size_bytes // _BYTES_PER_UNIT[unit]}{unit}"
    return str(size_bytes)


def parse_duration_us(text: str) -> int | None:
    """Return the microseconds in a duration such as `6H` or `1.5s`; None if `text` has no time unit.

    Raises:
        ValueError: the unit is a capital `M`, which means months in systemd and other tools.
    """
    found = QUANTITY_PATTERN.fullmatch(text)
    if found is None or found[3].lower() not in MICROSECONDS_PER_UNIT:
        return None
    if found[3] == "M":
        raise ValueError(f"M could mean minutes or months: write {text[:-1]}m for minutes, or use d for days")
    return _scale_quantity(found, MICROSECONDS_PER_UNIT[found[3].lower()])


def _scale_quantity(quantity: re.Match[str], unit: int) -> int:
    """Multiply a number by its unit and round to the nearest integer, without floating-point error."""
    fraction = quantity[2] or ""
    divisor: int = 10 ** len(fraction)
    return (int(quantity[1] + fraction) * unit + divisor // 2) // divisor
