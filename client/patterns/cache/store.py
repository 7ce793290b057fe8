"""Direct get, set and delete operations that do not use a loader."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Any

import attrs

from pycluster.client.patterns.cache.single_flight import Flights
from pycluster.client.patterns.cache.tags import Tags, tags_of
from pycluster.client.patterns.steps.durations import Duration, milliseconds
from pycluster.client.patterns.steps.steps import Ask, AskAll, Steps, read, write
from pycluster.client.patterns.values.envelope import ERROR, Entry, open_envelope
from pycluster.client.patterns.values.values import Values
from pycluster.runtime import clock


@attrs.frozen(eq=False)
class Store:
    """The steps of ``get``, ``set``, ``delete`` and ``invalidate``.

    Attributes:
        prefix: Prepended to every key.
        values: Encodes and decodes stored values.
        flights: This process's in-progress loads, which must not serve values deleted here.
    """

    prefix: str
    values: Values
    flights: Flights

    def get(self, key: str, default: Any) -> Steps[Any]:
        """Return the cached value or ``default``. Raises UnreadableValueError."""
        raw = yield Ask(read("GET", self.prefix + key))
        if raw is None:
            return default
        found = open_envelope(raw)
        if not isinstance(found, Entry) or found.flags & ERROR:
            return default
        if found.tags:
            tags = tags_of(self.prefix, found)
            if tags.listed((yield AskAll(tags.reading()))) != found.tags:
                return default
        whole = yield from self.values.gathered(self.prefix + key, found)
        return default if whole is None else self.values.decoded(whole)

    def set(self, key: str, value: Any, ttl: Duration, tags: Iterable[str]) -> Steps[None]:
        """Store a value. Raises SerializationError."""
        ttl_ms = milliseconds(ttl, "ttl")
        listed = yield from Tags.of(self.prefix, tags).ensured(ttl_ms)
        full_key = self.prefix + key
        sealed = self.values.sealed(full_key, value, fresh_until_ms=clock.unix_ms() + ttl_ms, tags=listed)
        yield from self.values.store_parts(sealed, ttl_ms)
        self.flights.forget(full_key)
        yield Ask(write("SET", full_key, sealed.head, "PX", ttl_ms, repeatable=True))
        self.flights.forget(full_key)

    def delete(self, keys: Sequence[str]) -> Steps[int]:
        """Delete keys and return how many existed."""
        return (yield from self.unlink([self.prefix + key for key in keys]))

    def unlink(self, full_keys: Sequence[str]) -> Steps[int]:
        """Delete keys that already include the prefix."""
        deleted = 0
        # A retry after a lost reply may undercount, but leaving a key undeleted would be worse.
        for reply in (yield AskAll([write("UNLINK", key, repeatable=True) for key in full_keys])):
            if isinstance(reply, Exception):
                raise reply
            deleted += reply
        for key in full_keys:
            self.flights.forget(key)
        return deleted

    def invalidate(self, names: Sequence[str]) -> Steps[None]:
        """Invalidate all values that have any of these tags."""
        yield from Tags.of(self.prefix, names).invalidated()
        self.flights.forget()
