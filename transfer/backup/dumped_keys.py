"""Recognizes the client's tags and locks in a backup of any release. No I/O.

Invalidating a tag or releasing a lock deletes its key and leaves no tombstone, so restoring the key could
undo that. A key is recognized by its content, because applications may use similar names.
"""

import re
from typing import Final

from pycluster.client.locks.plain_locking import TOKEN_PREFIX
from pycluster.client.patterns.steps.keys import LOCK_OWNER_PREFIX
from pycluster.client.patterns.values.envelope import HEADER_BYTES, PROTECTED_PREFIX, LoadLock
from pycluster.runtime.parsing.dump_payloads import TYPE_STRING, string_start

_LOAD_LOCK_PREFIX: Final = LoadLock(b"").raw
_MATCH_TAG_VERSION: Final = re.compile(rb"[0-9a-f]{16}").fullmatch
_SEARCH_TAG_NAME: Final = re.compile(rb"tag:.").search
"""A cache's prefix needs no separator. Even ``etag:x`` is a tag if the prefix is ``e``."""
_SEARCH_TAG_WORD: Final = re.compile(rb"(?<![A-Za-z])tag:.").search
_MATCH_FOLLOWER_NAME: Final = re.compile(rb"cdc:\{\d+\}:[^:]+:").match
_MATCH_LOCK_TOKEN: Final = re.compile(
    rf"{LOCK_OWNER_PREFIX}[0-9a-f]{{16}}\*?|{TOKEN_PREFIX}[0-9a-f]{{16}}".encode()
).fullmatch
_STREAM_TYPES: Final = (15, 19, 21)
"""The RDB types of a stream without extensions."""
_LOCK_START_BYTES: Final = 33
"""Longer than a lock's token."""


def is_follower_key(key: bytes, payload: bytes) -> bool:
    """Return whether a key with this DUMP payload is a tag, lease or cursor of ``pycluster follow``."""
    if payload[0] != TYPE_STRING or not _MATCH_FOLLOWER_NAME(key):
        return False
    start = string_start(payload, HEADER_BYTES)
    return start.startswith(PROTECTED_PREFIX) or bool(_MATCH_TAG_VERSION(start))


def is_tag_key(key: bytes, payload: bytes, *, has_expiry: bool) -> bool:
    """Return whether a key with this DUMP payload is a tag of a cache."""
    if payload[0] != TYPE_STRING or not has_expiry or not _SEARCH_TAG_NAME(key):
        return False
    return bool(_MATCH_TAG_VERSION(string_start(payload, HEADER_BYTES)))


def is_lock_key(payload: bytes) -> bool:
    """Return whether a DUMP payload is a load lock, or a token of ``Lock`` or ``cluster.lock()``."""
    if payload[0] != TYPE_STRING:
        return False
    start = string_start(payload, _LOCK_START_BYTES)
    return start.startswith(_LOAD_LOCK_PREFIX) or bool(_MATCH_LOCK_TOKEN(start))


def may_be_journal(key: bytes, payload: bytes) -> bool:
    """Return whether a key with this DUMP payload is a stream that is named like a write-behind journal."""
    return payload[0] in _STREAM_TYPES and b"journal:" in key


def is_ambiguous_tag(key: bytes) -> bool:
    """Return whether a key that ``is_tag_key`` accepts could be an application's key, such as an ETag.

    The backup cannot decide this, because a value that was cached later may hold the tag's version.
    """
    return not _SEARCH_TAG_WORD(key)
