"""The cache's read path: decides whether a stored value is usable, and handles cluster outages."""

from __future__ import annotations

import functools
import logging
from collections.abc import Callable, Sequence
from typing import Any, Final

import attrs

from pycluster.client.errors import (
    AuthenticationError,
    ClusterError,
    NoPermissionError,
    UsageError,
    WrongTypeError,
)
from pycluster.client.patterns.cache.failures import LEFT_OUT, remembered
from pycluster.client.patterns.cache.grants import GRANT_MS, Grants, is_refusal
from pycluster.client.patterns.cache.policy import Policy
from pycluster.client.patterns.cache.tags import Tags
from pycluster.client.patterns.errors import PatternError, UnreadableValueError
from pycluster.client.patterns.near.state import Decode
from pycluster.client.patterns.steps.keys import OWNER, is_others_lock
from pycluster.client.patterns.steps.outages import is_there, met
from pycluster.client.patterns.steps.steps import Ask, AskAll, Steps, read
from pycluster.client.patterns.values.envelope import ERROR, IN_PARTS, SHAPED, Entry, LoadLock, open_envelope
from pycluster.client.patterns.values.shapes import Shape, unshaped
from pycluster.client.patterns.values.values import Values
from pycluster.client.protocol.resp import encode
from pycluster.client.routing.circuit_breaker import CircuitBreaker, is_outage

log = logging.getLogger(__name__)

EARLY_COSTS: Final = 5
"""Nearly all early refreshes happen within this multiple of the load duration before expiry."""


@attrs.define(eq=False)
class Wanted:
    """A request for one cached value.

    Attributes:
        key: The value's full key.
        tags: Tags that must not have been invalidated.
        policy: The expiry and refresh policy.
        shaping: Returns the value's shape if the serializer does not support its type natively. Called only
            when needed.
    """

    key: str
    tags: Tags
    policy: Policy
    shaping: Callable[[], Shape | None] = unshaped


@attrs.define(eq=False)
class Seen:
    """The result of reading a key: a usable value, a load lock, unusable data to be replaced, or nothing.

    Attributes:
        raw: The stored bytes.
        entry: The usable value, if any.
        load_lock: The lock of the caller that is loading the value, if any.
        is_granted: Whether this read stored the lock, which must then be withdrawn from the grants.
    """

    raw: bytes | None = None
    entry: Entry | None = None
    load_lock: LoadLock | None = None
    is_granted: bool = False


@attrs.define(eq=False)
class Result:
    """A value, or the loader's exception that signals a nonexistent value."""

    value: Any = None
    error: Exception | None = None

    def get(self) -> Any:
        """Return the value, or raise the error."""
        if self.error is not None:
            raise self.error
        return self.value


class Lookup:
    """The steps for reading from a cache.

    Args:
        values: Encodes and decodes stored values.
        breaker: The circuit breaker that tracks cluster outages.
        now_ms: Returns the Unix time.
        monotonic_ms: The monotonic clock.
    """

    def __init__(
        self,
        values: Values,
        breaker: CircuitBreaker,
        now_ms: Callable[[], int],
        monotonic_ms: Callable[[], int],
    ) -> None:
        self.values, self._breaker = values, breaker
        self._now_ms, self.monotonic_ms = now_ms, monotonic_ms
        self.grants = Grants(monotonic_ms)

    def copying(self, wanted: Wanted) -> Decode:
        """Return the function with which a near cache decodes the value from its key and its tag keys."""

        def decode(values: Sequence[Any]) -> tuple[Callable[[], Any], int] | None:
            raw, *versions = (None if value is None else encode(value) for value in values)
            found = None if raw is None else open_envelope(raw)
            if not isinstance(found, Entry) or found.flags & (ERROR | IN_PARTS):
                return None
            if found.tags != wanted.tags.listed(versions):
                return None
            # Expire the local copy early, so that reads reach the server in time to trigger an early refresh.
            early_ms = round(EARLY_COSTS * wanted.policy.early * found.cost_us / 1_000)
            good_ms = found.fresh_until_ms - self._now_ms() - max(wanted.policy.ahead_ms, early_ms)
            return (functools.partial(self._value, found, wanted), good_ms) if good_ms > 0 else None

        return decode

    def _seen(self, wanted: Wanted, locking: bool = False) -> Steps[Seen | None]:
        """Read the key. Return None if the cluster is unavailable.

        With ``locking``, a server that supports GETORLOCK stores a load lock if the key is missing.
        """
        if self._breaker.is_open and not (yield from self.is_there(wanted.key)):
            return None
        try:
            return (yield from self._look(wanted, locking and self.grants.are_given))
        except ClusterError as exc:
            self.survive(exc, wanted.key)
            return None

    def is_there(self, key: str) -> Steps[bool]:
        """Return whether the circuit breaker allows a request for ``key``."""
        return not self._breaker.is_open or (yield from is_there(self._breaker, key))

    def _look(self, wanted: Wanted, locking: bool) -> Steps[Seen | None]:
        """Read the key. Return None if the cache must not write to it."""
        valid: bytes | None = b""
        lock = self.grants.offer() if locking else None
        reading = read("GET", wanted.key) if lock is None else read("GETORLOCK", wanted.key, lock, GRANT_MS)
        try:
            if wanted.tags.names:
                raw, *versions = yield AskAll([reading, *wanted.tags.reading()], any_order=True)
                if isinstance(raw, Exception):
                    raise raw
                valid = wanted.tags.listed(versions)
            else:
                raw = yield Ask(reading)
        except BaseException as exc:
            if lock is None:
                raise
            self.grants.withdraw(lock)
            if not is_refusal(exc):
                raise
            seen = yield from self._look(wanted, locking=False)
            # set only now: if GET had failed too, the error was not specific to GETORLOCK
            self.grants.are_given = False
            return seen
        if lock is not None:
            if type(raw) is int or raw == lock:  # `raw == lock` if the command was retried after a lost reply
                return Seen(lock, load_lock=LoadLock.of(lock), is_granted=True)
            self.grants.withdraw(lock)
        return (yield from self._meaning(wanted, raw, valid))

    def look_many(self, wanted: Sequence[Wanted]) -> Steps[list[Seen | None]]:
        """Read several keys that share the same tags in one round trip, like :meth:`_look`."""
        tags = wanted[0].tags.reading()
        replies = yield AskAll([*tags, *(read("GET", one.key) for one in wanted)], any_order=True)
        valid = wanted[0].tags.listed(replies[: len(tags)])
        seen: list[Seen | None] = []
        for one, raw in zip(wanted, replies[len(tags) :], strict=True):
            if isinstance(raw, WrongTypeError):  # the key holds another data type; leave it untouched
                self.survive(raw, one.key)
                seen.append(None)
                continue
            if isinstance(raw, Exception):
                raise raw
            seen.append((yield from self._meaning(one, raw, valid)))
        return seen

    def _meaning(self, wanted: Wanted, raw: bytes | None, valid: bytes | None) -> Steps[Seen | None]:
        """Interpret the bytes ``raw`` stored under the key. See :meth:`_look`."""
        if raw is None:
            return Seen()
        try:
            found = open_envelope(raw)
            if isinstance(found, LoadLock):
                return Seen(raw, load_lock=found)
            if found.tags == valid:
                return Seen(raw, (yield from self.values.gathered(wanted.key, found)))
        except UnreadableValueError as exc:
            if is_others_lock(raw):
                log.warning("not caching %s: a lock with the same name exists", wanted.key)
                return None
            if not raw.startswith(OWNER.encode()):
                log.warning("reloading %s: %s", wanted.key, exc)
        return Seen(raw)

    def result(self, entry: Entry, wanted: Wanted) -> Result | None:
        """Decode a stored entry into the caller's result. Return None if it is unreadable."""
        try:
            value = self._value(entry, wanted)
            if not entry.flags & ERROR:
                return Result(value)
            if value == LEFT_OUT:
                return None
            return Result(error=remembered(value, wanted.policy.absent_errors))
        except UnreadableValueError as exc:
            log.warning("reloading %s: %s", wanted.key, exc)
            return None

    def is_left_out(self, entry: Entry) -> bool:
        """Return whether the entry records that a batch loader omitted this key."""
        try:
            return bool(entry.flags & ERROR) and self.values.decoded(entry) == LEFT_OUT
        except UnreadableValueError:
            return False

    def _value(self, entry: Entry, wanted: Wanted) -> Any:
        value = self.values.decoded(entry)
        shape = wanted.shaping() if entry.flags & SHAPED else None
        return value if shape is None else shape.built(value)

    def survive(self, error: ClusterError, key: str) -> None:
        """Handle a cluster error so that the caller can bypass the cache.

        Usage, authentication, permission and pattern errors are re-raised.
        """
        if isinstance(error, (UsageError, AuthenticationError, NoPermissionError, PatternError)):
            raise error
        if is_outage(error):
            met(self._breaker, key, error)
        else:
            log.warning("bypassing the cache for %s: %s", key, error)
