"""Remembers the keys that may be locks, so that an outage makes no ``delete`` release another caller's lock.

Programs use ``add`` and ``delete`` as a lock. A key counts as one from this process's ``add`` until that
call's TTL ends, or until the process deletes the key, reads its value or changes it.
"""

import math
from collections.abc import Iterable
from contextlib import suppress
from typing import Final

import attrs

from pycluster.client.patterns.steps.deletion_queue import Delete
from pycluster.client.patterns.steps.dropped import record_dropped
from pycluster.client.patterns.steps.steps import Steps
from pycluster.runtime import clock

KEYS_MAX: Final = 10_000
"""Above this number of keys, the oldest tenth is forgotten."""
CALLS_PER_KEY_MAX: Final = 256
DROP_CAUSE: Final = "it follows an `add`, and may release another caller's lock"

type Name = tuple[str, str]
"""The name of a client configuration, and a full key."""


@attrs.frozen
class Add:
    """An ``add`` that returned True.

    Attributes:
        is_stored: False if its error was suppressed, so that its caller never held the lock.
        until_ms: The earliest time at which its value expires.
    """

    is_stored: bool
    until_ms: float

    def delete_until_expiry(self, delete: Delete, keys: list[str]) -> Steps[None]:
        """Run a queued deletion, unless the value has expired and the lock may have a new holder."""
        if clock.monotonic_ms() < self.until_ms:
            yield from delete(keys)
        else:
            record_dropped(len(keys), DROP_CAUSE)


ADDS: Final[dict[Name, list[Add]]] = {}
"""The calls that no ``delete`` has matched yet, oldest first. Its operations are atomic, and need no lock."""


def record_suppressed_add(name: Name, ttl_ms: int | None) -> None:
    """Remember an ``add`` that returned True without storing its value."""
    _store(name, [*ADDS.get(name, ()), Add(False, _expiry_ms(ttl_ms))])


def record_if_stored(steps: Steps[bool], name: Name, ttl_ms: int | None) -> Steps[bool]:
    """Run the acquisition or renewal of a lock, and remember it if it succeeds."""
    add = Add(True, _expiry_ms(ttl_ms))
    if is_stored := (yield from steps):
        _store(name, [add])
    return is_stored


def latest_add(name: Name) -> Add | None:
    """Return the call that the next ``delete`` matches, or None if the key does not count as a lock."""
    now_ms = clock.monotonic_ms()
    return next((add for add in reversed(ADDS.get(name, ())) if add.until_ms > now_ms), None)


def forget_add(name: Name, add: Add) -> None:
    """Forget a call that a ``delete`` has matched."""
    with suppress(KeyError, ValueError):  # another thread has forgotten it
        ADDS[name].remove(add)


def forget_keys_after[R](steps: Steps[R], names: Iterable[Name]) -> Steps[R]:
    """Run a write or deletion. If it succeeds, its keys no longer count as locks."""
    result = yield from steps
    for name in names:
        ADDS.pop(name, None)
    return result


def _expiry_ms(ttl_ms: int | None) -> float:
    return math.inf if ttl_ms is None else clock.monotonic_ms() + ttl_ms


def _store(name: Name, adds: list[Add]) -> None:
    ADDS.pop(name, None)  # makes it the newest key
    ADDS[name] = adds[-CALLS_PER_KEY_MAX:]
    if len(ADDS) > KEYS_MAX:
        for oldest in list(ADDS)[: KEYS_MAX // 10]:
            ADDS.pop(oldest, None)
