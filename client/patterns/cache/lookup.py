"""Reads cached values: whether one can be used, and what to do if the cluster does not answer."""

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
"""Nearly all early refreshes happen within this many times the duration of a load."""


@attrs.define(eq=False)
class Wanted:
    """What a caller asks for.

    Attributes:
        key: The value's key.
        tags: Tags that must not have been invalidated.
        policy: How the value is kept.
        shaping: Finds out the type that it is made of, if the serializer does not know it; called only if
            that matters.
    """

    key: str
    tags: Tags
    policy: Policy
    shaping: Callable[[], Shape | None] = unshaped


@attrs.define(eq=False)
class Seen:
    """What was stored under a key: a usable value, a load lock, something to be replaced, or nothing.

    Attributes:
        raw: The bytes.
        entry: The value.
        load_lock: The lock of a caller who is loading it.
        is_granted: This very read has stored that lock, which has to be withdrawn from the grants.
    """

    raw: bytes | None = None
    entry: Entry | None = None
    load_lock: LoadLock | None = None
    is_granted: bool = False


@attrs.define(eq=False)
class Result:
    """A value, or the loader's error that says that there is none."""

    value: Any = None
    error: Exception | None = None

    def get(self) -> Any:
        """Return the value, or raise the error."""
        if self.error is not None:
            raise self.error
        return self.value


class Lookup:
    """The steps that read a cache.

    Args:
        values: How values are stored.
        breaker: Knows whether it is worth asking the cluster.
        now_ms: Returns the time since 1970.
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
        """How a near cache decodes the value from those of its key and its tags."""

        def decode(values: Sequence[Any]) -> tuple[Callable[[], Any], int] | None:
            raw, *versions = (None if value is None else encode(value) for value in values)
            found = None if raw is None else open_envelope(raw)
            if not isinstance(found, Entry) or found.flags & (ERROR | IN_PARTS):
                return None
            if found.tags != wanted.tags.listed(versions):
                return None
            # Shortly before its end, the value is read from the server again, so that a caller refreshes it
            # early.
            early_ms = round(EARLY_COSTS * wanted.policy.early * found.cost_us / 1_000)
            good_ms = found.fresh_until_ms - self._now_ms() - max(wanted.policy.ahead_ms, early_ms)
            return (functools.partial(self._value, found, wanted), good_ms) if good_ms > 0 else None

        return decode

    def _seen(self, wanted: Wanted, locking: bool = False) -> Steps[Seen | None]:
        """What is stored under the key; None if the cluster does not answer. With ``locking``, a server that
        can stores a load lock where there is nothing."""
        if self._breaker.is_open and not (yield from self.is_there(wanted.key)):
            return None
        try:
            return (yield from self._look(wanted, locking and self.grants.are_given))
        except ClusterError as exc:
            self.survive(exc, wanted.key)
            return None

    def is_there(self, key: str) -> Steps[bool]:
        """Whether it is worth asking the cluster for a key."""
        return not self._breaker.is_open or (yield from is_there(self._breaker, key))

    def _look(self, wanted: Wanted, locking: bool) -> Steps[Seen | None]:
        """What is stored under the key; None if nothing of ours may be."""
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
            self.grants.are_given = False  # only now: an error that GET gets too is not about the command
            return seen
        if lock is not None:
            if type(raw) is int or raw == lock:  # the latter if the command was repeated for a lost reply
                return Seen(lock, load_lock=LoadLock.of(lock), is_granted=True)
            self.grants.withdraw(lock)
        return (yield from self._meaning(wanted, raw, valid))

    def look_many(self, wanted: Sequence[Wanted]) -> Steps[list[Seen | None]]:
        """Read many keys with the same tags at once, as :meth:`_look` does."""
        tags = wanted[0].tags.reading()
        replies = yield AskAll([*tags, *(read("GET", one.key) for one in wanted)], any_order=True)
        valid = wanted[0].tags.listed(replies[: len(tags)])
        seen: list[Seen | None] = []
        for one, raw in zip(wanted, replies[len(tags) :], strict=True):
            if isinstance(raw, WrongTypeError):  # somebody's list or hash, which stays
                self.survive(raw, one.key)
                seen.append(None)
                continue
            if isinstance(raw, Exception):
                raise raw
            seen.append((yield from self._meaning(one, raw, valid)))
        return seen

    def _meaning(self, wanted: Wanted, raw: bytes | None, valid: bytes | None) -> Steps[Seen | None]:
        """Interpret the bytes ``raw`` under the key; see :meth:`_look`."""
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
                log.warning("%s is not cached while a lock has its name", wanted.key)
                return None
            if not raw.startswith(OWNER.encode()):
                log.warning("%s is loaded again: %s", wanted.key, exc)
        return Seen(raw)

    def result(self, entry: Entry, wanted: Wanted) -> Result | None:
        """The caller's result for a stored value; None if it cannot be read."""
        try:
            value = self._value(entry, wanted)
            if not entry.flags & ERROR:
                return Result(value)
            if value == LEFT_OUT:
                return None
            return Result(error=remembered(value, wanted.policy.absent_errors))
        except UnreadableValueError as exc:
            log.warning("%s is loaded again: %s", wanted.key, exc)
            return None

    def is_left_out(self, entry: Entry) -> bool:
        """Whether the entry says that a loader of many values has left this one out."""
        try:
            return bool(entry.flags & ERROR) and self.values.decoded(entry) == LEFT_OUT
        except UnreadableValueError:
            return False

    def _value(self, entry: Entry, wanted: Wanted) -> Any:
        value = self.values.decoded(entry)
        shape = wanted.shaping() if entry.flags & SHAPED else None
        return value if shape is None else shape.built(value)

    def survive(self, error: ClusterError, key: str) -> None:
        """Go on without the cluster; raises errors of the call itself or of its rights."""
        if isinstance(error, (UsageError, AuthenticationError, NoPermissionError, PatternError)):
            raise error
        if is_outage(error):
            met(self._breaker, key, error)
        else:
            log.warning("%s: the cache does not help: %s", key, error)
