"""The newest failover records, which the cluster map carries to every host's history file."""

import hashlib
from functools import cached_property

import attrs
import cbor2

from pycluster.cluster.view import is_counter, is_hex_id
from pycluster.cluster.wire import SharedRecord

LOG_BYTES_MAX = 16 * 1024
"""The size of the retained records, about 40. The records of a single version may exceed it."""


@attrs.frozen(kw_only=True)
class LogEntry(SharedRecord):
    """One promotion.

    Attributes:
        version: The map version that committed it.
        coordinator_id: The host that proposed it.
        data: The encoded record. It is opaque here, so that saving a map or computing its digest only copies
            bytes, and a new field of the record does not change the digest between releases.
    """

    version: int = attrs.field(validator=is_counter)
    coordinator_id: str = attrs.field(validator=is_hex_id)
    data: bytes


@attrs.frozen(kw_only=True)
class FailoverLog:
    """A bounded list of consecutively numbered promotions.

    Attributes:
        log_id: Identifies the sequence; empty if there is no log. The numbers restart under a new id after
            `--rebuild-state`, or after a release before 0.6.0 has dropped the log.
        last_seq: The sequence number of the last entry. The first promotion has number 1.
        last_loss_unix_ms: The time of the last promotion that may have lost writes, even if it is no longer
            retained.
    """

    log_id: str = ""
    last_seq: int = attrs.field(default=0, validator=is_counter)
    last_loss_unix_ms: int = 0
    entries: tuple[LogEntry, ...] = ()

    @property
    def first_seq(self) -> int:
        """The sequence number of the oldest retained entry."""
        return self.last_seq - len(self.entries) + 1

    @cached_property
    def digest(self) -> bytes:
        """The log's part of the map's digest. It is empty without a log, as in releases before 0.6.0."""
        if not self.log_id:
            return b""
        entries = [(each.version, each.coordinator_id, each.data) for each in self.entries]
        fields = (self.log_id, self.last_seq, self.last_loss_unix_ms, entries)
        return hashlib.blake2b(cbor2.dumps(fields), digest_size=8).digest()

    def append(self, entry: LogEntry, *, loss_unix_ms: int = 0) -> FailoverLog:
        """Return the log with an entry appended, dropping earlier versions' entries that do not fit."""
        entries, start = (*self.entries, entry), 0
        size = sum(len(each.data) for each in entries)
        while size > LOG_BYTES_MAX and entries[start].version < entry.version:
            size -= len(entries[start].data)
            start += 1
        return FailoverLog(
            log_id=self.log_id or hashlib.blake2b(entry.data, digest_size=4).hexdigest(),
            last_seq=self.last_seq + 1,
            last_loss_unix_ms=max(self.last_loss_unix_ms, loss_unix_ms),
            entries=entries[start:],
        )


NO_FAILOVER_LOG = FailoverLog()


@attrs.frozen(kw_only=True)
class LogDelta:
    """A delta between two logs: keep the last `kept_count` entries, and append the entries of `added`."""

    kept_count: int = attrs.field(validator=is_counter)
    added: FailoverLog

    @classmethod
    def between(cls, older: FailoverLog, newer: FailoverLog) -> LogDelta | None:
        """Return the delta that turns `older` into `newer`, or None if they are equal."""
        if older.digest == newer.digest:
            return None
        kept_count = max(older.last_seq - newer.first_seq + 1, 0) if older.log_id == newer.log_id else 0
        return cls(kept_count=kept_count, added=attrs.evolve(newer, entries=newer.entries[kept_count:]))

    def apply(self, log: FailoverLog) -> FailoverLog:
        """Apply this delta to the older `log`, and return the newer log."""
        kept = log.entries[-self.kept_count :] if self.kept_count else ()
        return attrs.evolve(self.added, entries=(*kept, *self.added.entries))
