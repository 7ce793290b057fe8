"""The write path of write-behind: appends a change to the journal, then updates the cache.

Several callers may set the same key concurrently. The journal order decides which change is the latest and
ends up in the database. Each cached value therefore carries its journal entry ID, and never replaces a value
with a higher ID.
"""

from __future__ import annotations

import logging
from collections.abc import Iterable
from typing import Any, Final

import attrs

from pycluster.client.errors import ConnectionLostError
from pycluster.client.patterns.cache.store import Store
from pycluster.client.patterns.cache.tags import Tags
from pycluster.client.patterns.errors import UnreadableValueError
from pycluster.client.patterns.steps.compare import Comparing
from pycluster.client.patterns.steps.steps import Ask, Steps, read, write
from pycluster.client.patterns.values.envelope import Entry, open_envelope
from pycluster.client.patterns.writing.journal import EntryId, Journal
from pycluster.runtime import clock

log = logging.getLogger(__name__)

ATTEMPTS_MAX: Final = 32
"""Maximum number of compare-and-set attempts before the value is overwritten unconditionally.

Only writers that bypass the journal can exhaust the attempts.
"""


@attrs.frozen(eq=False)
class Accepting:
    """Accepts write-behind changes.

    Attributes:
        journal: Holds the changes until they are written to the database.
        store: The cache that readers use.
        ttl_ms: The TTL of the cached values.
    """

    journal: Journal
    store: Store
    ttl_ms: int
    _comparing: Comparing = attrs.field(factory=Comparing, init=False)

    def accept(self, key: str, value: Any, names: Iterable[str]) -> Steps[None]:
        """Accept one change. Raises JournalFullError or SerializationError."""
        store, full_key = self.store, self.store.prefix + key
        tags = Tags.of(store.prefix, names)
        entry_id = yield from self.journal.add(key, value)
        listed = yield from tags.ensured(self.ttl_ms)
        until_ms = clock.unix_ms() + self.ttl_ms
        sealed = store.values.sealed(full_key, value, fresh_until_ms=until_ms, tags=listed, entry_id=entry_id)
        yield from store.values.store_parts(sealed, self.ttl_ms)
        store.flights.forget(full_key)
        yield from self._put(full_key, sealed.head, entry_id)
        store.flights.forget(full_key)

    def _put(self, full_key: str, head: bytes, entry_id: EntryId) -> Steps[None]:
        for _ in range(ATTEMPTS_MAX):
            there = yield Ask(read("GET", full_key))
            if there is None:
                adding = write("SET", full_key, head, "NX", "PX", self.ttl_ms, repeatable=True)
                if (yield Ask(adding)):
                    return
            elif (_entry_id_of(there) or (0, 0)) >= entry_id:
                return
            else:
                try:
                    if (yield from self._comparing.replace(full_key, there, head, self.ttl_ms)):
                        return
                except ConnectionLostError as exc:
                    log.info("re-reading %s after a lost connection: %s", full_key, exc)
        yield Ask(write("SET", full_key, head, "PX", self.ttl_ms, repeatable=True))


def _entry_id_of(raw: bytes) -> EntryId | None:
    """Return the journal entry ID of a stored value, or None if it has none."""
    try:
        found = open_envelope(raw)
    except UnreadableValueError:
        return None
    return found.entry_id if isinstance(found, Entry) else None
