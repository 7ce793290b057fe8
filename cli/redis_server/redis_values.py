"""Maps Redis 8-only values of supported settings to their closest supported equivalents."""

_VALUE_REPLACEMENTS = {
    ("repl-diskless-load", "flushdb"): "flush-before-load",
}
"""Replacement values by (setting, value)."""

_SLOT_STATS = frozenset({"cpu", "net", "mem"})
"""The individual statistics that Redis 8 accepts in ``cluster-slot-stats-enabled``."""

_STRIP_UNSUPPORTED_EVENTS = str.maketrans("", "", "acoISTV")
"""Strips unsupported ``notify-keyspace-events`` flags, such as those for array and overwrite events."""


def nearest_supported_value(name: str, value: str) -> str:
    """Return the closest supported value, which is `value` itself unless it is specific to Redis 8.

    Args:
        name: The canonical setting name.
        value: The value from the configuration file. An invalid value stays invalid.
    """
    match name:
        case "cluster-slot-stats-enabled" if value and _SLOT_STATS.issuperset(value.lower().split()):
            return "yes"
        case "notify-keyspace-events":
            return value.translate(_STRIP_UNSUPPORTED_EVENTS)
        case _:
            return _VALUE_REPLACEMENTS.get((name, value.lower()), value)
