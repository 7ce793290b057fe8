"""The write path of write-behind: appends a change to the journal, then updates the cache.

Several callers may set the same key concurrently. The journal order decides which change is the latest and
ends up in the database. Each cached value therefore carries its journal entry ID, and never replaces a value
with a higher ID. That value may be gone by the time a stalled caller continues, so a caller also checks the
state of its change, before and after it updates the cache.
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
from pycluster.client.patterns.locks.shared_names import preserve_lock
from pycluster.client.patterns.steps.compare_and_set import CompareAndSet
from pycluster.client.patterns.steps.steps import Send, SendAll, Steps, read_request, write_request
from pycluster.client.patterns.values.envelope import FLAG_UNWRITTEN, Entry, parse_envelope
from pycluster.client.patterns.writing.journal import ChangeState, Journal
from pycluster.client.patterns.writing.unwritten import LEASE_MS, EntryId, settle, withdraw
from pycluster.runtime import clock

log = logging.getLogger(__name__)

CAS_ATTEMPTS_MAX: Final = 32
"""Maximum number of compare-and-set attempts before the value is overwritten unconditionally.

Only writers that bypass the journal can exhaust the attempts.
"""


@attrs.frozen(eq=False)
class ChangeIntake:
    """Accepts write-behind changes.

    Attributes:
        journal: Holds the changes until they are written to the database.
        store: The cache that readers use.
        ttl_ms: The TTL of the cached values.
    """

    journal: Journal
    store: Store
    ttl_ms: int
    _cas: CompareAndSet = attrs.field(factory=CompareAndSet, init=False)

    def accept(self, key: str, value: Any, names: Iterable[str]) -> Steps[None]:
        """Accept one change. Raises JournalFullError or SerializationError."""
        store, full_key = self.store, self.store.prefix + key
        tags = Tags.of(store.prefix, names)
        entry_id = yield from self.journal.add(key, value)
        tag_versions = yield from tags.ensure_versions(self.ttl_ms)
        until_ms = clock.unix_ms() + self.ttl_ms
        encoded = store.values.encode(
            full_key,
            value,
            fresh_until_ms=until_ms,
            tags=tag_versions,
            flags=FLAG_UNWRITTEN,
            entry_id=entry_id,
            never_split=True,  # parts could be evicted
        )
        store.flights.forget(full_key)
        check = self.journal.state_request(key, entry_id)
        state, current = replies = yield SendAll([check, read_request("GET", full_key)], any_order=True)
        for reply in replies:
            if isinstance(reply, Exception):
                raise reply
        if ChangeState(state) is ChangeState.RETIRED:
            return
        yield from self._put(full_key, current, encoded.head, entry_id)
        store.flights.forget(full_key)
        state = ChangeState((yield Send(check)))
        if state is ChangeState.LATEST_WRITTEN:  # the writer was faster than this caller
            yield from settle({full_key: entry_id})
        elif state is ChangeState.RETIRED:
            yield from withdraw(full_key, entry_id)

    def _put(self, full_key: str, current: bytes | None, head: bytes, entry_id: EntryId) -> Steps[None]:
        ttl_ms = self.ttl_ms + LEASE_MS
        for _ in range(CAS_ATTEMPTS_MAX):
            if current is None:
                request = write_request("SET", full_key, head, "NX", "PX", ttl_ms, repeatable=True)
                if (yield Send(request)):
                    return
            elif (_entry_id_of(current) or (0, 0)) >= entry_id:
                return
            else:
                yield from preserve_lock(full_key, current)
                try:
                    if (yield from self._cas.replace(full_key, current, head, ttl_ms)):
                        return
                except ConnectionLostError as exc:
                    log.info("re-reading %s after a lost connection: %s", full_key, exc)
            current = yield Send(read_request("GET", full_key))
        yield Send(write_request("SET", full_key, head, "PX", ttl_ms, repeatable=True))


def _entry_id_of(raw: bytes) -> EntryId | None:
    """Return the journal entry ID of a stored value, or None if it has none."""
    try:
        found = parse_envelope(raw)
    except UnreadableValueError:
        return None
    return found.entry_id if isinstance(found, Entry) else None
