"""Selects the keys that ``clear`` and ``delete_pattern`` delete."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Final

from pycluster.client.errors import UsageError
from pycluster.client.patterns.django.key_pattern import KeyPattern
from pycluster.client.patterns.django.plain_values import PlainValues
from pycluster.client.patterns.steps.steps import Steps
from pycluster.client.patterns.values.parts import is_part_key
from pycluster.client.protocol.resp import encode

DELETE_BATCH_SIZE: Final = 1_000
"""Number of keys deleted per batch."""


class KeyDeletion:
    """Groups the results of one scan into batches to delete.

    If the pattern is incomplete, the remaining keys are recognised by their values. An integer has no header,
    so it counts as the cache's only if the key function maps its key to itself.

    Args:
        pattern: The keys to delete.
        values: Reads the values.
        make_key: Returns the full key for a key.
    """

    def __init__(
        self, pattern: str | KeyPattern, values: PlainValues, make_key: Callable[[str], str]
    ) -> None:
        self._pattern = KeyPattern(pattern) if isinstance(pattern, str) else pattern
        self.glob: Final = self._pattern.glob
        self._values, self._make_key = values, make_key
        self._matched: list[Any] = []
        self._unmatched: list[Any] = []
        self._ambiguous: str | None = None
        self._deleted = 0

    def add(self, key: bytes | str) -> bool:
        """Add a result of the scan, and return whether a batch is full."""
        if self._pattern.matches(key):
            self._matched.append(key)
        elif self._pattern.is_incomplete:
            self._unmatched.append(key)
        return len(self._matched) + len(self._unmatched) >= DELETE_BATCH_SIZE

    def take_batch(self) -> Steps[list[Any]]:
        """Return the keys to delete among those added since the previous batch."""
        keys, unmatched, self._matched, self._unmatched = self._matched, self._unmatched, [], []
        if not unmatched:
            return keys
        own, integers = yield from self._values.classify(unmatched)
        for key in integers:
            name = encode(key).decode("utf-8", "surrogateescape")
            if self._make_key(name) == name:
                own.append(key)
            else:
                self._ambiguous = name
        return keys + own

    def count(self, deleted: int, keys: list[Any]) -> None:
        """Record that ``deleted`` of ``keys`` were deleted. The parts of large values do not count."""
        self._deleted += max(0, deleted - sum(map(is_part_key, keys)))

    def finish(self) -> int:
        """Return the number of deleted values. Raises ``UsageError`` if a value may have been skipped."""
        if self._ambiguous is not None:
            raise UsageError(
                f"clear() has kept integers such as {self._ambiguous!r}, which another program may own; "
                "make KEY_FUNCTION start every key with a fixed prefix"
            )
        return self._deleted
