"""`history.pending`: failover records that are not yet in `history.jsonl`.

A record enters the history up to a second after the commit, because it includes the time of the first write.
Until then it is kept in this file, so that it survives a crash of the bus.
"""

import logging

import attrs

from pycluster.shared_state.history import (
    HISTORY_BYTES_MAX,
    PENDING_FILE_NAME,
    FailoverRecord,
    HistoryFile,
    parse_failover_records,
    read_history,
    read_last_lines,
)

log = logging.getLogger(__name__)


class PendingHistory:
    """The pending records of one history file. Only the bus writes them."""

    def __init__(self, history: HistoryFile) -> None:
        self._history = history
        self._file = HistoryFile(history.path.with_name(PENDING_FILE_NAME))
        self._pending_count = 0

    def begin(self, record: FailoverRecord) -> None:
        """Store a record that lacks `first_write_ms`. Call `finish` for it later."""
        self._pending_count += 1
        self._file.append(record)

    def finish(self, record: FailoverRecord) -> None:
        """Append the complete record to the history."""
        self._history.append(record)
        self._pending_count -= 1
        if not self._pending_count:
            self._remove_file()

    def unfinished(self) -> list[FailoverRecord]:
        """Return the records that were begun but are not in the history. Raises `OSError`."""
        pending = parse_failover_records(read_last_lines(self._file.path, HISTORY_BYTES_MAX))
        if not pending:
            return []
        finished = [
            attrs.evolve(each, first_write_ms=None)
            for each in read_history(self._history.path)
            if each.unix_ms >= pending[0].unix_ms
        ]
        return [each for each in pending if each not in finished]

    def recover(self) -> None:
        """Append the previous bus's unfinished records to the history. A failure is logged."""
        try:
            records = self.unfinished()
        except OSError as exc:
            log.error("cannot recover the records in %s: %s", self._file.path, exc)
            return
        for record in records:
            self._history.append(record)
        self._remove_file()

    def _remove_file(self) -> None:
        try:
            self._file.path.unlink(missing_ok=True)
        except OSError as exc:
            log.error("cannot remove %s: %s", self._file.path, exc)
