"""Selects the keys that ``clear`` and ``delete_pattern`` delete."""

import re
from collections.abc import Callable, Sequence
from typing import Any, Final

from pycluster.client.errors import NoPermissionError, TryAgainError, UsageError
from pycluster.client.key_names import describe_key
from pycluster.client.locks.plain_locking import MARKER_PREFIX, marker_key
from pycluster.client.patterns.django.add_markers import is_marker_key
from pycluster.client.patterns.django.key_pattern import KeyPattern
from pycluster.client.patterns.django.plain_values import (
    PlainValues,
    is_encoded_value,
    is_integer,
    is_lock_token,
)
from pycluster.client.patterns.steps.scan_deletion import ScanDeletion
from pycluster.client.patterns.steps.steps import SendAll, Sleep, Steps, read_request
from pycluster.client.patterns.values.parts import is_part_key
from pycluster.client.protocol.resp import encode
from pycluster.runtime import clock

MIGRATION_WAIT_MS: Final = 30_000
"""How long a batch waits for a key-by-key migration that separates a key from its lock marker."""
_MIGRATION_POLL_MS: Final = 100
_MATCH_FENCE_KEY: Final = re.compile(rb".*\{.+\}.*:fence", re.DOTALL).fullmatch
_MATCH_LOCK_SUFFIX: Final = re.compile(r".*\{.+\}.*:(?:held|fence|free|turn)", re.DOTALL).fullmatch
_FENCING_TOKEN_DIGITS: Final = 16
_MARKER_PREFIX: Final = MARKER_PREFIX.encode()


class KeyDeletion(ScanDeletion):
    """Deletes the keys that match a pattern. The keys of locks are never deleted.

    If the pattern is incomplete, the remaining keys are recognised by their values. An integer has no header,
    so it counts as the cache's only if the key function maps its key to itself.

    Args:
        pattern: The keys to delete: a glob pattern, or all keys of a cache for ``clear``.
        values: Reads the values.
        make_key: Returns the full key for a key.
        other_caches: The keys of other caches, which are not recognised by their values.
        type: The only data type to delete, if any.
    """

    def __init__(
        self,
        pattern: str | KeyPattern,
        values: PlainValues,
        make_key: Callable[[str], str],
        other_caches: Sequence[KeyPattern],
        type: str | None = None,
    ) -> None:
        self._pattern = KeyPattern(pattern) if isinstance(pattern, str) else pattern
        super().__init__(self._pattern.glob, type)
        self.is_clear: Final = not isinstance(pattern, str)
        self._values, self._make_key, self._other_caches = values, make_key, other_caches
        self._ambiguous: str | None = None

    def _is_candidate(self, key: str) -> bool:
        if is_marker_key(key):
            return False
        if self._pattern.matches(key):
            return True
        return self._pattern.is_incomplete and not any(other.matches(key) for other in self._other_caches)

    def _delete(self, keys: list[str]) -> Steps[int]:
        selected = yield from self._select(keys)
        replies = yield from self._values.delete(selected)
        # The parts of large values do not count.
        return sum(count for key, count in zip(selected, replies, strict=True) if not is_part_key(key))

    def _select(self, keys: list[str]) -> Steps[list[str]]:
        """Return the keys to delete."""
        starts = yield from self._values.read_starts(keys)
        selected = {
            key: start
            for key, start in zip(keys, starts, strict=True)
            if not _may_be_lock(key, start) and (self._pattern.matches(key) or self._is_own_value(key, start))
        }
        locks = yield from _find_custom_locks(
            [key for key, start in selected.items() if start and not is_encoded_value(start)]
        )
        return [key for key in selected if key not in locks]

    def _is_own_value(self, key: str, start: bytes | None) -> bool:
        if start is None:
            return False
        if is_part_key(key) or is_encoded_value(start):
            return True
        if is_integer(start):
            if self._make_key(key) == key:
                return True
            self._ambiguous = key
        return False

    def finish(self) -> int:
        """Return the number of deleted values. Raises ``UsageError`` if a value may have been skipped."""
        if self._ambiguous is not None:
            raise UsageError(
                f"clear() has kept integers such as {describe_key(self._ambiguous)}, which another program "
                "may own; make KEY_FUNCTION start every key with a fixed prefix"
            )
        return super().finish()


def may_be_lock_state(key: str) -> bool:
    """Return whether a key is named like an auxiliary key of a lock whose name has a hash tag."""
    return "}" in key and _MATCH_LOCK_SUFFIX(key) is not None


def is_lock_state(values: PlainValues, key: str) -> Steps[bool]:
    """Return whether a key that :func:`may_be_lock_state` accepts holds no cached value."""
    (start,) = yield from values.read_starts([key])
    return _may_be_lock(key, start)


def _may_be_lock(key: str, start: bytes | None) -> bool:
    """Return whether a key holds a lock's token, or is missing: a released lock may be acquired again."""
    if start is None:
        return may_be_lock_state(key)
    if is_integer(start):
        return len(start) == _FENCING_TOKEN_DIGITS and _MATCH_FENCE_KEY(encode(key)) is not None
    return not start or start.startswith(_MARKER_PREFIX) or is_lock_token(start)


def _find_custom_locks(keys: Sequence[Any]) -> Steps[set[Any]]:
    """Return the keys that hold the custom token of a ``cluster.lock()``, or that are missing by now.

    Each command reads a key and its marker atomically, because a lock may be released and acquired again.
    EXISTS comes first, so that other strings are not transferred.
    """
    pairs = [(key, marker) for key in keys if (marker := marker_key(encode(key))) is not None]
    counts = yield from _read_pairs("EXISTS", pairs)
    marked = [pair for pair, count in counts.items() if count == len(pair)]
    return {key for (key, _), count in counts.items() if not count} | {
        key
        for (key, _), (token, marker) in (yield from _read_pairs("MGET", marked)).items()
        if token is None or marker == _MARKER_PREFIX + token
    }


def _read_pairs(command: str, pairs: Sequence[tuple[Any, bytes]]) -> Steps[dict[tuple[Any, bytes], Any]]:
    """Run ``command`` for each key and its marker. Omit the markers that an ACL denies."""
    results: dict[tuple[Any, bytes], Any] = {}
    deadline_ms = clock.monotonic_ms() + MIGRATION_WAIT_MS
    while pairs:
        replies = yield SendAll([read_request(command, *pair) for pair in pairs])
        migrating = []
        for pair, reply in zip(pairs, replies, strict=True):
            if not isinstance(reply, Exception):
                results[pair] = reply
            elif isinstance(reply, TryAgainError) and clock.monotonic_ms() < deadline_ms:
                migrating.append(pair)
            elif not isinstance(reply, NoPermissionError):
                raise reply
        if pairs := migrating:
            yield Sleep(_MIGRATION_POLL_MS)
    return results
