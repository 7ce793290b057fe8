"""Recognizes the keys of the caching patterns and of locks in a backup of any release. No I/O.

Every invalidation deletes a tag or a value and leaves no tombstone, so restoring such a key could undo an
invalidation. A key is recognized by its content, because applications may use similar names. The parts of a
large value need no recognition: they are unreachable without the value's own key.
"""

from __future__ import annotations

import hashlib
import re
from typing import Final

from pycluster.client.locks.plain_locking import TOKEN_PREFIX
from pycluster.client.patterns.steps.keys import LOCK_OWNER_PREFIX
from pycluster.client.patterns.values.envelope import HEADER_BYTES, MAGIC, PROTECTED_PREFIX, VERSION
from pycluster.runtime.parsing.dump_payloads import TYPE_HASH, TYPE_HASH_LISTPACK, TYPE_STRING, string_start

_ENVELOPE_PREFIX: Final = bytes((MAGIC, VERSION))
_MATCH_ENVELOPE_FIELDS: Final = re.compile(rb"(?s)\0l[0-9a-f]{14}|[\0-\x7f][^\0][\0\x40\x80]\0.{12}").match
"""Matches a load lock, or a value's flags, serializer and freshness, which is a real time or "forever"."""
_MATCH_TAG_VERSION: Final = re.compile(rb"[0-9a-f]{16}").fullmatch
_SEARCH_TAG_NAME: Final = re.compile(rb"tag:.").search
"""A cache's prefix needs no separator. Even ``etag:x`` is a tag if the prefix is ``e``."""
_SEARCH_TAG_WORD: Final = re.compile(rb"(?<![A-Za-z])tag:.").search
_MATCH_FOLLOWER_NAME: Final = re.compile(rb"cdc:\{\d+\}:[^:]+:").match
_MATCH_SEMANTIC_NAME: Final = re.compile(rb"(?s)semantic:.*:[0-9a-f]{32}").fullmatch
_MATCH_SPREAD_NAME: Final = re.compile(rb"(?s)\{([0-9a-f]{12})\}:(.*)").fullmatch
_MATCH_LOCK_TOKEN: Final = re.compile(
    rf"{LOCK_OWNER_PREFIX}[0-9a-f]{{16}}\*?|{TOKEN_PREFIX}[0-9a-f]{{16}}".encode()
).fullmatch
_LOCK_START_BYTES: Final = 33
"""Longer than a lock's token."""
_SPREAD_COPIES_MAX: Final = 256
_LISTPACK_BYTES_MAX: Final = 1024 * 1024


def is_follower_key(key: bytes, payload: bytes) -> bool:
    """Return whether a key with this DUMP payload is a tag, lease or cursor of ``pycluster follow``."""
    if payload[0] != TYPE_STRING or not _MATCH_FOLLOWER_NAME(key):
        return False
    start = string_start(payload, HEADER_BYTES)
    return start.startswith(PROTECTED_PREFIX) or bool(_MATCH_TAG_VERSION(start))


def is_cache_key(key: bytes, payload: bytes, *, has_expiry: bool) -> bool:
    """Return whether a key with this DUMP payload is a cached value, a load lock or a tag."""
    if payload[0] != TYPE_STRING:
        return has_expiry and _is_semantic_entry(key, payload)
    start = string_start(payload, HEADER_BYTES)
    if start.startswith(_ENVELOPE_PREFIX) and _MATCH_ENVELOPE_FIELDS(start, len(_ENVELOPE_PREFIX)):
        return True
    is_tag = bool(_MATCH_TAG_VERSION(start) and _SEARCH_TAG_NAME(key))
    return has_expiry and (is_tag or _is_spread_copy(key))


def is_lock_key(payload: bytes) -> bool:
    """Return whether a DUMP payload is a token that ``Lock`` or ``cluster.lock()`` has generated."""
    return payload[0] == TYPE_STRING and bool(_MATCH_LOCK_TOKEN(string_start(payload, _LOCK_START_BYTES)))


def is_ambiguous_tag(key: bytes, payload: bytes) -> bool:
    """Return whether a key that ``is_cache_key`` accepts could be an application's key, such as an ETag.

    The backup cannot decide this, because a value that was cached later may hold the tag's version.
    """
    if payload[0] != TYPE_STRING or not _SEARCH_TAG_NAME(key) or _SEARCH_TAG_WORD(key):
        return False
    return bool(_MATCH_TAG_VERSION(string_start(payload, HEADER_BYTES)))


def _is_semantic_entry(key: bytes, payload: bytes) -> bool:
    if payload[0] not in (TYPE_HASH, TYPE_HASH_LISTPACK) or not _MATCH_SEMANTIC_NAME(key):
        return False
    # Field names are too short to be compressed individually.
    fields = payload if payload[0] == TYPE_HASH else string_start(payload, _LISTPACK_BYTES_MAX)
    return b"labels" in fields and (b"embedding" in fields or b"claim" in fields)


def _is_spread_copy(key: bytes) -> bool:
    """Return whether a key's hash tag is the digest that ``SpreadKeys`` derives from the rest of the key."""
    match = _MATCH_SPREAD_NAME(key)
    return match is not None and any(
        hashlib.blake2b(b"%d:%b" % (copy, match[2]), digest_size=6).hexdigest() == match[1].decode()
        for copy in range(_SPREAD_COPIES_MAX)
    )
