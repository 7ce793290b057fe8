"""The write-behind journal: a stream that holds changes until one process at a time writes them."""

from __future__ import annotations

import logging
from collections.abc import Sequence
from typing import Any, Final, TypeAlias

import attrs

from pycluster.client.errors import ClusterError, UsageError
from pycluster.client.patterns.errors import JournalFullError, LockTimeoutError, WriteBehindError
from pycluster.client.patterns.locks.locking import Held, Locking
from pycluster.client.patterns.steps.durations import Duration, milliseconds
from pycluster.client.patterns.steps.steps import Ask, AskAll, Load, Pause, Renewal, Steps, block, read, write
from pycluster.client.patterns.values.serializers import Codec
from pycluster.runtime import clock

log = logging.getLogger(__name__)

LOCK_TTL_S: Final = 10.0
"""TTL of the writer lock, which is how long changes wait after the writing process dies."""
RENEW_MS: Final = 2_000
PAUSE_MS: Final = 100
WAIT_MS: Final = 500
RETRY_MS_MAX: Final = 30_000


EntryId: TypeAlias = tuple[int, int]
"""A change's ID in the journal, which is its stream entry ID. IDs increase over time."""


@attrs.frozen
class Change:
    """A change to be written to the database.

    Attributes:
        id: The journal entry ID. IDs increase in the order of the changes and can serve as fencing tokens: a
            database that stores the ID with each row and rejects lower IDs is safe from a stalled writer that
            resumes.
        key: The key.
        value: The new value.
    """

    id: EntryId
    key: str
    value: Any


class Journal:
    """The steps of write-behind: appending changes to the journal and flushing them.

    Args:
        key: The stream's key.
        codec: Serializes the values.
        batch: The maximum number of changes per write.
        interval: How long to wait for a batch to fill.
        pending_max: The maximum number of unwritten changes.
    """

    def __init__(self, key: str, codec: Codec, batch: int, interval: Duration, pending_max: int) -> None:
        if batch < 1 or pending_max < 1:
            raise UsageError("batch and pending_max must be at least 1")
        self.batch: Sequence[Change] = ()
        self.closing = False
        self.failure: Exception | None = None
        self._key, self._codec = key, codec
        self._size, self._pending_max = batch, pending_max
        self._interval_ms = milliseconds(interval, "interval", zero=True)
        self._locking = Locking(key + ":writer", LOCK_TTL_S, 1.0, 0.5)
        self._pending = 0
        self._leave_at_ms: int | None = None
        self._is_over = False

    def add(self, key: str, value: Any) -> Steps[EntryId]:
        """Append a change and return its ID. Raises JournalFullError or SerializationError."""
        code, payload = self._codec.dumps(value)
        if self._pending >= self._pending_max:
            self._pending = yield Ask(read("XLEN", self._key))
            if self._pending >= self._pending_max:
                raise JournalFullError(self._pending, self.failure)
        adding = write("XADD", self._key, "*", "k", key, "v", bytes((code,)) + payload, repeatable=True)
        added, pending = yield AskAll([adding, read("XLEN", self._key)])
        if isinstance(added, Exception):
            raise added
        if not isinstance(pending, Exception):
            self._pending = pending
        if self._is_over:
            self._is_over = False  # warn only once per block
            log.warning(
                "%s: set() was called after the with block exited; the change is not written until a "
                "process is inside such a block",
                self._key,
            )
        return _entry_id(added)

    def serve(self) -> Steps[None]:
        """Flush changes whenever this process holds the writer lock, until :attr:`closing` is set."""
        self._leave_at_ms, self._is_over = None, False
        while True:
            try:
                held = yield from self._locking.acquire()
                try:
                    yield from self._write_all(held)
                finally:
                    yield from self._locking.release(held)
                if self.closing:
                    return
            except LockTimeoutError:
                if self.closing and (yield from self._is_left_to_another()):
                    return
            except ClusterError as exc:
                if self.closing:
                    self.failure = self.failure or exc
                    return
                log.warning("%s: cannot flush the journal, will retry: %s", self._key, exc)
                yield Pause(PAUSE_MS)

    def _is_left_to_another(self) -> Steps[bool]:
        """Return whether the journal is empty or a live process is flushing it.

        The lock's holder is alive if the lock outlasts its TTL, because a dead process cannot renew it.
        """
        if not (yield Ask(read("XLEN", self._key))):
            return True
        now_ms = clock.monotonic_ms()
        if self._leave_at_ms is None:
            self._leave_at_ms = now_ms + (yield from self._locking.left_ms()) + PAUSE_MS
        return now_ms >= self._leave_at_ms

    def _write_all(self, held: Held) -> Steps[None]:
        retry_ms = PAUSE_MS
        while True:
            yield from self._locking.renew(held)
            entries = yield from self._waiting()
            if entries:
                self.batch = self._latest(entries)
                try:
                    yield Load(self._key, None, Renewal(lambda: self._locking.renew(held), RENEW_MS))
                except Exception as exc:
                    log.warning(
                        "%s: failed to write %d changes; they remain in the journal: %r",
                        self._key,
                        len(self.batch),
                        exc,
                    )
                    self.failure = exc
                    if self.closing:
                        return
                    yield from self._rest(held, retry_ms)
                    retry_ms = min(2 * retry_ms, RETRY_MS_MAX)
                    continue
                yield Ask(write("XDEL", self._key, *(entry[0] for entry in entries), repeatable=True))
                self.failure, retry_ms = None, PAUSE_MS
            elif self.closing:
                return

    def _waiting(self) -> Steps[Sequence[Any]]:
        """Return the oldest journal entries. Waits briefly for the first entry, then for the batch to
        fill.
        """
        if not self.closing:
            args = ("XREAD", "COUNT", self._size, "BLOCK", WAIT_MS, "STREAMS", self._key, "0")
            found = yield Ask(block(*args, key=self._key, for_ms=WAIT_MS))
            if not found:
                return ()
            entries: Sequence[Any] = next(iter(found.values())) if isinstance(found, dict) else found[0][1]
            if len(entries) >= self._size:
                return entries
            for _ in range(0, self._interval_ms, PAUSE_MS):
                if self.closing:
                    break
                yield Pause(min(PAUSE_MS, self._interval_ms))
        oldest: Sequence[Any] = yield Ask(read("XRANGE", self._key, "-", "+", "COUNT", self._size))
        return oldest

    def _latest(self, entries: Sequence[Any]) -> tuple[Change, ...]:
        """Return the latest change of each key, in journal order."""
        latest: dict[str, Change] = {}
        for identity, (_, key, _, stored) in entries:
            name = key.decode("utf-8", "surrogateescape")
            latest.pop(name, None)
            latest[name] = Change(_entry_id(identity), name, self._codec.loads(stored[0], stored[1:]))
        return tuple(latest.values())

    def _rest(self, held: Held, duration_ms: int) -> Steps[None]:
        for waited_ms in range(0, duration_ms, PAUSE_MS):
            if self.closing:
                return
            if waited_ms % 5_000 == 0:
                yield from self._locking.renew(held)
            yield Pause(PAUSE_MS)

    def ended(self) -> Steps[None]:
        """Mark the block as exited. Raises WriteBehindError if a failure left changes unwritten."""
        self._is_over = True
        if self.failure is None:
            return
        pending: Any = "some"
        try:
            pending = yield Ask(read("XLEN", self._key))
        except ClusterError as exc:
            log.warning("%s: failed to count the unwritten changes: %s", self._key, exc)
        if pending:
            raise WriteBehindError(pending, self.failure) from self.failure


def _entry_id(identity: bytes) -> EntryId:
    time_ms, _, number = identity.partition(b"-")
    return int(time_ms), int(number)
