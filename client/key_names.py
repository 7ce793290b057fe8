"""Names keys in log records and exceptions. A key can be a secret, as a session's key is."""

import re
from binascii import crc32
from collections.abc import Sequence
from typing import Final

KEYS_LISTED_MAX: Final = 10

# A Django session key has no separator before its secret, so a prefix ends at a separator after a short word.
_MATCH_PREFIX: Final = re.compile(
    r"\{?(?:[\w-]{0,20}:\d{1,2}:)?(?:[A-Za-z_]{1,24}\.){0,4}(?:[A-Za-z_]{1,24}[:/-])?(?=.)",
    re.ASCII | re.DOTALL,
).match
_ECHOED_KEY: Final = re.compile(
    r"(?<=with args beginning with: ).+"
    r"|(?<=No such key ').*(?=' or consumer group)"
    r"|(?<=for key name ').*(?=')"
    r"|(?<=to access the ').*(?=' key)",
    re.DOTALL,
)


def describe_key(key: object) -> str:
    """Return a key's first word and a hash of the whole key, such as ``user:...#c667b7``.

    The hash is the low 24 bits of the key's CRC-32, so it is equal in all processes.
    """
    raw = key if isinstance(key, bytes) else str(key).encode("utf-8", "backslashreplace")
    prefix = _MATCH_PREFIX(raw.decode("latin-1"))
    return f"{prefix[0] if prefix else ''}...#{crc32(raw) & 0xFFFFFF:06x}"


def describe_keys(keys: Sequence[object]) -> str:
    """Like :func:`describe_key`, for the first `KEYS_LISTED_MAX` keys."""
    listed = ", ".join(map(describe_key, keys[:KEYS_LISTED_MAX]))
    return listed if len(keys) <= KEYS_LISTED_MAX else f"{listed} and {len(keys) - KEYS_LISTED_MAX} more"


def hide_echoed_keys(reply: str) -> str:
    """Apply :func:`describe_key` to the keys and arguments that a server's error reply repeats."""
    return _ECHOED_KEY.sub(lambda found: describe_key(found[0]), reply)
