"""Remembers the keys that may be locks, so that an outage makes no ``delete`` release another caller's lock.

Programs use ``add`` and ``delete`` as a lock. A key counts as one from this process's ``add`` until that
call's TTL ends, or until the process deletes the key, or reads or writes a value other than its own token.
"""

import math
from collections.abc import Iterable
from contextlib import suppress
from typing import Any, Final

import attrs

from pycluster.client.patterns.django.plain_values import Encoded, PlainValues
from pycluster.client.patterns.steps.deletion_queue import Delete
from pycluster.client.patterns.steps.dropped import record_dropped
from pycluster.client.patterns.steps.steps import Send, Steps, read_request
from pycluster.runtime import clock

KEYS_MAX: Final = 10_000
"""Above this number of keys, the oldest tenth is forgotten."""
CALLS_PER_KEY_MAX: Final = 256
TOKEN_BYTES_MAX: Final = 256
"""A longer value does not identify the holder of a lock."""
DROP_CAUSE: Final = "it follows an `add`, and may release another caller's lock"
_ROUNDING_MS: Final = 2

type Name = tuple[str, str]
"""The name of a client configuration, and a full key."""


@attrs.frozen
class Add:
    """An ``add`` that returned True.

    Attributes:
        is_stored: False if its error was suppressed, so that its caller never held the lock.
        ttl_ms: The TTL of the call.
        until_ms: The earliest time at which its value expires.
        token: The stored bytes, if they can identify the holder.
    """

    is_stored: bool
    ttl_ms: int | None
    until_ms: float
    token: bytes | None = None

    def release(self, delete: Delete, sent_ms: int | None, keys: list[str]) -> Steps[None]:
        """Run the queued deletion of one key, unless the lock may have a new holder.

        ``sent_ms`` is the start of the failed deletion, if the server may have executed it.
        """
        is_reacquired = sent_ms is not None and (yield from self._is_acquired_since(keys[0], sent_ms))
        if is_reacquired or clock.monotonic_ms() >= self.until_ms:
            record_dropped(len(keys), DROP_CAUSE)
        else:
            yield from delete(keys)

    def _is_acquired_since(self, key: str, since_ms: int) -> Steps[bool]:
        """Return whether a key's TTL is that of a later ``add`` like this one. Its token may equal ours."""
        if self.ttl_ms is None:
            return False
        elapsed_ms = clock.monotonic_ms() - since_ms
        remaining_ms: int = yield Send(read_request("PTTL", key))
        return remaining_ms >= 0 and 0 <= self.ttl_ms - remaining_ms < elapsed_ms - _ROUNDING_MS


type Locks = dict[Name, list[Add]]

ADDS: Final[Locks] = {}
"""The calls that no ``delete`` has matched yet, oldest first. Its operations are atomic, and need no lock.

A new call replaces its key's list, so a read or write can detect an ``add`` that overlaps it.
"""


def record_suppressed_add(name: Name, ttl_ms: int | None) -> None:
    """Remember an ``add`` that returned True without storing its value."""
    _store(name, [*ADDS.get(name, ()), Add(False, ttl_ms, _expiry_ms(ttl_ms))])


def add_and_record(values: PlainValues, name: Name, value: Any, ttl_ms: int | None) -> Steps[bool]:
    """Run an ``add``, and remember it if it succeeds."""
    raw, until_ms = values.encode(value), _expiry_ms(ttl_ms)
    if is_stored := (yield from values.add(name[1], Encoded(raw), ttl_ms)):
        _store(name, [Add(True, ttl_ms, until_ms, raw if len(raw) <= TOKEN_BYTES_MAX else None)])
    return is_stored


def renew_or_overwrite(
    values: PlainValues, name: Name, value: Any, ttl_ms: int | None, xx: bool
) -> Steps[bool]:
    """Run a ``set``. It renews a lock if it writes that lock's token, and otherwise makes the key a value."""
    raw, add = values.encode(value), stored_add(name)
    steps = values.set({name[1]: Encoded(raw)}, ttl_ms, xx=xx)
    if add is not None and add.token == raw:
        return (yield from renew(steps, name, add, ttl_ms))
    return (yield from forget_after(steps, find_locks([name])))


def renew(steps: Steps[bool], name: Name, add: Add, ttl_ms: int | None) -> Steps[bool]:
    """Run a call that changes the TTL of a lock, and remember the new expiry if it succeeds."""
    renewed = attrs.evolve(add, until_ms=_expiry_ms(ttl_ms))
    if is_renewed := (yield from steps):
        _store(name, [renewed, *(one for one in ADDS.get(name, ()) if not one.is_stored)])
    return is_renewed


def latest_add(name: Name, at_ms: int) -> Add | None:
    """Return the call that a ``delete`` at this time matches, or None if the key does not count as a lock."""
    return next((add for add in reversed(ADDS.get(name, ())) if add.until_ms > at_ms), None)


def stored_add(name: Name) -> Add | None:
    """Return the call by which this process holds a lock, or None."""
    now_ms = clock.monotonic_ms()
    return next((add for add in ADDS.get(name, ()) if add.is_stored and add.until_ms > now_ms), None)


def forget_add(name: Name, add: Add) -> None:
    """Forget a call that a ``delete`` has matched."""
    with suppress(KeyError, ValueError):  # another thread has forgotten it
        ADDS[name].remove(add)


def find_locks(names: Iterable[Name]) -> Locks:
    """Return the entries of these keys. Call it before a read or write starts."""
    return {name: adds for name in names if (adds := ADDS.get(name)) is not None}


def record_reads(locks: Locks, replies: dict[str, Any]) -> None:
    """Forget the locks for which GET has returned a value other than this process's token."""
    for name, adds in locks.items():
        raw = replies[name[1]]
        if type(raw) is bytes and not any(add.token == raw for add in adds):
            _forget(name, adds)


def forget_after[R](steps: Steps[R], locks: Locks) -> Steps[R]:
    """Run a write or deletion. If it succeeds, its keys no longer count as locks."""
    result = yield from steps
    for name, adds in locks.items():
        _forget(name, adds)
    return result


def _forget(name: Name, adds: list[Add]) -> None:
    if ADDS.get(name) is adds:  # otherwise another thread has acquired the lock in the meantime
        ADDS.pop(name, None)


def _expiry_ms(ttl_ms: int | None) -> float:
    return math.inf if ttl_ms is None else clock.monotonic_ms() + ttl_ms


def _store(name: Name, adds: list[Add]) -> None:
    ADDS.pop(name, None)  # makes it the newest key
    ADDS[name] = adds[-CALLS_PER_KEY_MAX:]
    if len(ADDS) > KEYS_MAX:
        for oldest in list(ADDS)[: KEYS_MAX // 10]:
            ADDS.pop(oldest, None)
