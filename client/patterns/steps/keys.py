"""Helpers for the names and contents of auxiliary keys."""

import re
from typing import Final

from pycluster.client.protocol.resp import Argument, encode
from pycluster.client.slots import hash_tag_for_slot, key_slot

LOCK_OWNER_PREFIX: Final = "lock:"
"""Prefix of the owner token that a lock stores under its name. A cached value may overwrite such a token."""
_MATCH_REDIS_PY_LOCK_TOKEN: Final = re.compile(rb"[0-9a-f]{16}|[0-9a-f]{32}").fullmatch


def is_redis_py_lock_token(raw: bytes) -> bool:
    """Return whether ``raw`` is the token of a redis-py-style lock, which must not be overwritten."""
    return _MATCH_REDIS_PY_LOCK_TOKEN(raw) is not None


def key_text(name: bytes | str) -> str:
    """Decode a key from a reply. Encoding the result restores any invalid UTF-8."""
    return name.decode("utf-8", "surrogateescape") if isinstance(name, bytes) else str(name)


def bytes_as_text(key: str | bytes) -> str:
    """Prepare a caller's key for an f-string, which would otherwise tell ``b"k"`` from ``"k"``."""
    return key_text(key) if isinstance(key, bytes) else key


def canonical_key(key: Argument) -> str:
    """Return a caller's key as :func:`key_text` decodes it from a reply."""
    return key if type(key) is str and key.isascii() else key_text(encode(key))


def same_slot_key(key: str, suffix: str) -> str:
    """Derive a key in the same hash slot as ``key``, so that commands stay ordered and a script can use
    both.
    """
    if "{" not in key and "}" not in key and key:
        return f"{{{key}}}{suffix}"
    start = key.find("{")
    end = key.find("}", start + 1)
    if start >= 0 and end > start + 1:
        return key + suffix  # the key's own hash tag still determines the slot
    return f"{{{hash_tag_for_slot(key_slot(key.encode('utf-8', 'surrogateescape')))}}}{key}{suffix}"
