"""Converts sizes and durations in setting values to the syntax of CONFIG SET."""

import re

from pycluster.node._engine import read_setting
from pycluster.node.setting_facts import facts_by_name
from pycluster.runtime.parsing.units import MICROSECONDS_PER_UNIT, format_size, parse_duration_us, parse_size

_REDIS_SIZE_PATTERN = re.compile(r"[0-9]+[kmg]?b?", re.IGNORECASE)
_BUFFER_LIMIT_SETTING = "client-output-buffer-limit"


def to_engine_units(name: str, value: str) -> str:
    """Return `value` in a form that the engine parses: `2gb` for `2GiB`, `300` for `5m` in seconds.

    A value that the engine accepts already, or that has no known unit, is returned unchanged.

    Raises:
        ValueError: a duration is ambiguous, or is not a whole number of the setting's unit.
    """
    unit = facts_by_name()[name]["unit"] if name in facts_by_name() else ""
    if name == _BUFFER_LIMIT_SETTING:
        # Groups of CLASS HARD-LIMIT SOFT-LIMIT SECONDS.
        fields = enumerate(value.split(" "))
        return " ".join(
            _convert_duration(field, "s") if index % 4 == 3 else _convert_size(field)
            for index, field in fields
        )
    if name == "save":
        # Pairs of SECONDS CHANGES.
        fields = enumerate(value.split(" "))
        return " ".join(field if index % 2 else _convert_duration(field, "s") for index, field in fields)
    if unit in MICROSECONDS_PER_UNIT:
        return _convert_duration(value, unit)
    if unit == "bytes" and (size_bytes := parse_size(value)) is not None:
        return _convert_size(value) if _accepts_size_units(name) else str(size_bytes)
    return value


def _convert_size(text: str) -> str:
    size_bytes = parse_size(text)
    return text if size_bytes is None or _REDIS_SIZE_PATTERN.fullmatch(text) else format_size(size_bytes)


def _convert_duration(text: str, unit: str) -> str:
    duration_us = parse_duration_us(text)
    if duration_us is None:
        return text
    count, remainder = divmod(duration_us, MICROSECONDS_PER_UNIT[unit])
    if remainder:
        raise ValueError(f"the duration must be a multiple of 1{unit}")
    return str(count)


def _accepts_size_units(name: str) -> bool:
    """Whether the engine parses `1mb` for this setting; as in Redis, some sizes are plain integers."""
    try:
        read_setting(name, "1mb")
    except ValueError:
        return False
    return True
