"""The write path of write-behind: appends a change to the journal, then updates the cache.

Several callers may set the same key concurrently. The journal order decides which change is the latest and
ends up in the database. Each cached value therefore carries its journal entry ID, and never replaces a value
with a higher ID. That value may be gone by the time a stalled caller continues, so a value is unconfirmed
until the caller has found its change still in the journal.
"""

from collections.abc import Iterable
from typing import Any

import attrs

from pycluster.client.errors import ClusterError, is_outcome_unknown
from pycluster.client.patterns.cache.store import Store
from pycluster.client.patterns.cache.tags import Tags
from pycluster.client.patterns.cache.unwritten import EntryId, confirm, put, settle, withdraw
from pycluster.client.patterns.errors import StaleCacheError
from pycluster.client.patterns.steps.steps import Send, Steps
from pycluster.client.patterns.values.envelope import FLAG_UNCONFIRMED, FLAG_UNWRITTEN
from pycluster.client.patterns.writing.journal import ChangeState, Journal
from pycluster.runtime import clock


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

    def accept(self, key: str, value: Any, names: Iterable[str]) -> Steps[None]:
        """Accept one change. Raises StaleCacheError if the change was accepted but may not be cached."""
        tag_versions = yield from Tags.of(self.store.prefix, names).ensure_versions(self.ttl_ms)
        entry_id = yield from self.journal.add(key, value)
        try:
            yield from self._cache_value(key, value, tag_versions, entry_id)
        except ClusterError as exc:
            if is_outcome_unknown(exc):
                raise
            # The error itself would report that nothing was executed.
            raise StaleCacheError([self.store.prefix + key], exc) from exc

    def _cache_value(self, key: str, value: Any, tag_versions: bytes, entry_id: EntryId) -> Steps[None]:
        store, full_key = self.store, self.store.prefix + key
        until_ms = clock.unix_ms() + self.ttl_ms
        encoded = store.values.encode(
            value,
            fresh_until_ms=until_ms,
            tags=tag_versions,
            flags=FLAG_UNWRITTEN | FLAG_UNCONFIRMED,
            entry_id=entry_id,
        )
        store.flights.forget(full_key)
        yield from put(full_key, encoded.raw, entry_id, self.journal.key)
        store.flights.forget(full_key)
        match ChangeState((yield Send(self.journal.state_request(key, entry_id)))):
            case ChangeState.PENDING:
                yield from confirm(full_key, entry_id)
            case ChangeState.LATEST_WRITTEN:  # the writer was faster than this caller
                yield from settle({full_key: entry_id}, is_retired=True)
            case ChangeState.RETIRED:
                yield from withdraw(full_key, entry_id)
