"""Direct get, set and delete operations that do not use a loader."""

from collections.abc import Iterable, Sequence
from typing import Any

import attrs

from pycluster.client.patterns.cache import unwritten
from pycluster.client.patterns.cache.loading.single_flight import InFlightLoads
from pycluster.client.patterns.cache.tags import Tags, tags_in
from pycluster.client.patterns.steps.durations import Duration, to_milliseconds
from pycluster.client.patterns.steps.steps import Steps
from pycluster.client.patterns.values.envelope import FLAG_ERROR, FLAG_UNWRITTEN, Entry, parse_envelope
from pycluster.client.patterns.values.values import ValueCodec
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
    values: ValueCodec
    flights: InFlightLoads

    def resolve(self, key: str, raw: bytes, default: Any) -> Steps[Any]:
        """Return the value that is stored as ``raw``, or ``default``. Raises UnreadableValueError."""
        found = parse_envelope(raw)
        if not isinstance(found, Entry) or found.flags & FLAG_ERROR:
            return default
        if found.flags & FLAG_UNWRITTEN:
            if not (yield from unwritten.verify(self.prefix + key, found, clock.unix_ms())):
                return default
        elif found.tags and not (yield from tags_in(self.prefix, found.tags).has_versions(found.tags)):
            return default
        complete = yield from self.values.reassemble(self.prefix + key, found)
        return default if complete is None else self.values.decode(complete)

    def set(self, key: str, value: Any, ttl: Duration, tags: Iterable[str]) -> Steps[None]:
        """Store a value. Raises SerializationError."""
        ttl_ms = to_milliseconds(ttl, "ttl")
        tag_versions = yield from Tags.of(self.prefix, tags).ensure_versions(ttl_ms)
        full_key = self.prefix + key
        until_ms = clock.unix_ms() + ttl_ms
        entry = self.values.encode(value, fresh_until_ms=until_ms, tags=tag_versions)
        self.flights.forget(full_key)
        yield from unwritten.replace(full_key, entry.raw, ttl_ms)
        self.flights.forget(full_key)

    def delete(self, keys: Sequence[str]) -> Steps[int]:
        """Delete keys and return how many existed."""
        return (yield from self.unlink([self.prefix + key for key in keys]))

    def unlink(self, full_keys: Sequence[str]) -> Steps[int]:
        """Delete keys that already include the prefix."""
        deleted = yield from unwritten.delete_values(full_keys)
        for key in full_keys:
            self.flights.forget(key)
        return deleted

    def invalidate(self, names: Sequence[str]) -> Steps[None]:
        """Invalidate all values that have any of these tags."""
        yield from Tags.of(self.prefix, names, is_stored=False).invalidate()
        self.flights.forget()
