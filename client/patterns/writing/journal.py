"""The write-behind journal: a stream that holds changes until they are written. Only one process at a time
writes them.
"""

import enum
import logging
from collections.abc import Sequence
from typing import Any, Final

import attrs

from pycluster.client.commands.scripts import AWAIT_REPLICA_LUA
from pycluster.client.errors import ClusterError, LockUnavailableError, PatternError, UsageError
from pycluster.client.forks import fork_generation
from pycluster.client.patterns.cache.unwritten import EntryId, format_entry_id, settle, withdraw
from pycluster.client.patterns.errors import JournalFullError, LockTimeoutError, WriteBehindError
from pycluster.client.patterns.locks.locking import Held, LockSteps
from pycluster.client.patterns.steps.durations import Duration, to_milliseconds
from pycluster.client.patterns.steps.keys import key_text, same_slot_key
from pycluster.client.patterns.steps.scripts import Script
from pycluster.client.patterns.steps.steps import (
    CallLoader,
    Renewal,
    Send,
    Sleep,
    Steps,
    blocking_request,
    read_request,
)
from pycluster.client.patterns.steps.waiters import Waiters
from pycluster.client.patterns.values.serializers import Codec
from pycluster.client.patterns.writing.recovery import APPEND_LUA, FIND_MARK_LUA, RecoveredEntries
from pycluster.client.protocol.request import Request
from pycluster.runtime import clock
from pycluster.runtime.backoff import ExponentialBackoff

log = logging.getLogger(__name__)

LOCK_TTL_S: Final = 10.0
"""TTL of the writer lock, which is how long changes wait after the writing process dies."""
LOCK_RENEW_INTERVAL_MS: Final = 2_000
POLL_INTERVAL_MS: Final = 100
XREAD_BLOCK_MS: Final = 500
RETRY_DELAY_MS_MAX: Final = 30_000
RECEIPTS_TTL_MS: Final = 60_000
CHECKPOINT_TIMEOUT_MS: Final = 30_000

# Without a token, a repeated entry is better than a lost one.
_APPEND_SCRIPT: Final = Script(
    f"""{APPEND_LUA}
if redis.is_default_cache and redis.is_default_cache() then return {{}} end
local id = append({{'k', ARGV[1], 'v', ARGV[2]}})
{AWAIT_REPLICA_LUA}
return {{id, redis.call('XLEN', KEYS[1])}}
""",
    repeatable=True,
)
# ARGV[1] is the ID of a batch's last entry, and ARGV[2] is the checkpoint of the previous reply.
_CHECKPOINT_SCRIPT: Final = Script(
    f"""
if #redis.call('XRANGE', KEYS[1], ARGV[1], ARGV[1]) == 0 then return {{'gone'}} end
{FIND_MARK_LUA}
if mark then return {{'marked', mark}} end
local checkpoint = redis.checkpoint and redis.checkpoint(ARGV[2])
return checkpoint and {{'pending', checkpoint}} or {{'durable'}}
""",
    read_only=True,
)

# KEYS[2] is a hash of *receipts*: the ID of a key's latest written change, if its value was not cached yet. A
# caller that the writer has overtaken needs a receipt, because a later change may have been written too.
_STATE_SCRIPT: Final = Script(
    """
if #redis.call('XRANGE', KEYS[1], ARGV[1], ARGV[1]) == 1 then return 0 end
return redis.call('HGET', KEYS[2], ARGV[2]) == ARGV[1] and 1 or 2
""",
    read_only=True,
)
# ARGV[1] is the number of entry IDs that follow. After them come pairs of a key and its receipt, or ''.
_RETIRE_SCRIPT: Final = Script(
    f"""
local removed = 0
for at = 2, ARGV[1] + 1 do removed = removed + redis.call('XDEL', KEYS[1], ARGV[at]) end
for at = ARGV[1] + 2, #ARGV, 2 do
    redis.call('HDEL', KEYS[2], ARGV[at])
    if ARGV[at + 1] ~= '' and removed > 0 then redis.call('HSET', KEYS[2], ARGV[at], ARGV[at + 1]) end
end
redis.call('PEXPIRE', KEYS[2], {RECEIPTS_TTL_MS}, 'NX')
""",
    repeatable=True,
)


class ChangeState(enum.Enum):
    """The progress of a change."""

    PENDING = 0
    LATEST_WRITTEN = 1
    """The change is written, and no later change of its key is."""
    RETIRED = 2
    """The change has left the journal, and a later change of its key may be written."""


@attrs.frozen
class Change:
    """A change to be written to the database.

    Attributes:
        id: The journal entry ID. IDs increase in the order of the changes and can serve as fencing tokens:
            the database can store the ID with each row and reject lower IDs. It is then safe from a stalled
            writer that resumes.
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
        prefix: The prefix of the cache keys.
    """

    def __init__(
        self,
        key: str,
        codec: Codec,
        waiters: Waiters,
        batch: int,
        interval: Duration,
        pending_max: int,
        prefix: str = "",
    ) -> None:
        if batch < 1 or pending_max < 1:
            raise UsageError("batch and pending_max must be at least 1")
        self.batch: Sequence[Change] = ()
        self.closing = False
        self.failure: Exception | None = None
        self.key, self._codec, self._prefix = key, codec, prefix
        self._receipts_key = same_slot_key(key, ":receipts")
        self.recovered = RecoveredEntries(key)
        self._batch_size, self._pending_max = batch, pending_max
        self._interval_ms = to_milliseconds(interval, "interval", allow_zero=True)
        # Only the writer can shrink a journal that has filled the memory.
        self._writer_lock = LockSteps(
            key + ":writer", LOCK_TTL_S, 1.0, 0.5, waiters, ignores_memory_limits=True
        )
        self._pending = 0
        self._exit_at_ms: int | None = None
        self._has_exited = False

    def add(self, key: str, value: Any) -> Steps[EntryId]:
        """Append a change and return its ID. Raises JournalFullError, SerializationError or UsageError."""
        code, payload = self._codec.dumps(value)
        if self._pending >= self._pending_max:
            self._pending = yield Send(read_request("XLEN", self.key))
            if self._pending >= self._pending_max:
                raise JournalFullError(self._pending, self.failure)
        if not (reply := (yield from _APPEND_SCRIPT.call([self.key], key, bytes((code,)) + payload))):
            raise UsageError(
                f"{self.key}: the change was rejected, because the journal is in a cache that loses writes "
                "in a crash; connect WriteBehind to a Redis port, or start the cluster with --appendonly yes"
            )
        added, self._pending = reply
        if self._has_exited:
            self._has_exited = False  # warn only once per block
            log.warning(
                "%s: set() was called after the with block exited; the change is not written until a "
                "process is inside such a block",
                self.key,
            )
        return _parse_entry_id(added)

    def state_request(self, key: str, entry_id: EntryId) -> Request[Any]:
        """Return the request whose reply is the value of a change's `ChangeState`."""
        return _STATE_SCRIPT.request([self.key, self._receipts_key], format_entry_id(entry_id), key)

    def recovered_changes(self) -> Steps[Sequence[Change]]:
        """Return the latest recovered change of each key."""
        return self._latest_change_per_key((yield from self.recovered.read()))

    def run_flush_loop(self) -> Steps[None]:
        """Flush changes whenever this process holds the writer lock, until :attr:`closing` is set."""
        self._exit_at_ms, self._has_exited = None, False
        while True:
            try:
                generation = fork_generation()  # a greenlet survives a fork, and then needs its own lock
                held = yield from self._writer_lock.acquire()
                try:
                    yield from self._flush(held, generation)
                finally:
                    if generation == fork_generation():
                        yield from self._writer_lock.release(held)
                if self.closing:
                    return
            except LockTimeoutError, LockUnavailableError:
                if self.closing and (yield from self._can_exit()):
                    return
            except ClusterError as exc:
                if self.closing:
                    self.failure = self.failure or exc
                    return
                log.warning("%s: cannot flush the journal, will retry: %s", self.key, exc)
                yield Sleep(POLL_INTERVAL_MS)

    def _can_exit(self) -> Steps[bool]:
        """Return whether the journal is empty or a live process is flushing it.

        The lock's holder is alive if the lock outlasts its TTL, because a dead process cannot renew it.
        """
        if not (yield Send(read_request("XLEN", self.key))):
            return True
        now_ms = clock.monotonic_ms()
        if self._exit_at_ms is None:
            self._exit_at_ms = now_ms + (yield from self._writer_lock.remaining_ms()) + POLL_INTERVAL_MS
        return now_ms >= self._exit_at_ms

    def _flush(self, held: Held, generation: int) -> Steps[None]:
        backoff = ExponentialBackoff(POLL_INTERVAL_MS, RETRY_DELAY_MS_MAX)
        yield from self.recovered.report()
        while generation == fork_generation():
            yield from self._writer_lock.renew(held)
            entries = yield from self._next_entries()
            if entries and not (yield from self._await_checkpoint(held, entries)):
                continue
            if entries and generation == fork_generation():
                self.batch = self._latest_change_per_key(entries)
                try:
                    yield CallLoader(
                        self.key,
                        None,
                        Renewal(lambda: self._writer_lock.renew(held), LOCK_RENEW_INTERVAL_MS),
                    )
                except Exception as exc:
                    log.warning(
                        "%s: failed to write %d changes; they remain in the journal: %r",
                        self.key,
                        len(self.batch),
                        exc,
                    )
                    self.failure = exc
                    if self.closing:
                        return
                    yield from self._back_off(held, backoff.next_delay())
                    continue
                yield from self._retire(entries)
                self.failure = None
                backoff.reset()
            elif self.closing:
                return

    def _await_checkpoint(self, held: Held, entries: Sequence[Any]) -> Steps[bool]:
        """Wait until no crash or failover can remove ``entries``, or bring back the entries before them.

        An older change could otherwise be written again after these. Returns False if the entries must not be
        written, because they have left the journal or because some are recovered.
        """
        started_ms = renewed_ms = clock.monotonic_ms()
        checkpoint = b""
        while True:
            match (yield from _CHECKPOINT_SCRIPT.call([self.key], entries[-1][0], checkpoint)):
                case [b"marked", mark]:
                    yield from self._set_aside(entries, _parse_entry_id(mark))
                    return False
                case [b"pending", checkpoint]:
                    now_ms = clock.monotonic_ms()
                case reply:
                    return bool(reply == [b"durable"])
            if now_ms - started_ms >= CHECKPOINT_TIMEOUT_MS:
                raise PatternError(
                    f"the journal {self.key} is not fsynced and replicated after "
                    f"{CHECKPOINT_TIMEOUT_MS // 1_000} s; check the disks and the replicas of its shard"
                )
            if now_ms - renewed_ms >= LOCK_RENEW_INTERVAL_MS:
                renewed_ms = now_ms
                yield from self._writer_lock.renew(held)
            yield Sleep(min(1 + (now_ms - started_ms) // 4, POLL_INTERVAL_MS))

    def _set_aside(self, entries: Sequence[Any], mark: EntryId) -> Steps[None]:
        """Remove the ``entries`` up to ``mark`` from the journal, and their values from the cache."""
        marked = [entry for entry in entries if _parse_entry_id(entry[0]) <= mark]
        for stream_id, (_, key, _, _) in marked:
            yield from withdraw(self._prefix + key_text(key), _parse_entry_id(stream_id))
        yield from self.recovered.set_aside([entry[0] for entry in marked])
        if marked:
            yield from self.recovered.report()

    def _retire(self, entries: Sequence[Any]) -> Steps[None]:
        """Settle the cached values of the written batch, and remove its ``entries`` from the journal."""
        written = {self._prefix + change.key: change.id for change in self.batch}
        uncached = yield from settle(written, is_retired=False)
        args = [len(entries), *(entry[0] for entry in entries)]
        for change in self.batch:
            args += [change.key, format_entry_id(change.id) if self._prefix + change.key in uncached else ""]
        yield from _RETIRE_SCRIPT.call([self.key, self._receipts_key], *args)
        # Meanwhile, a caller of `set` may have cached its value and found its change still in the journal.
        yield from settle(written, is_retired=True)

    def _next_entries(self) -> Steps[Sequence[Any]]:
        """Return the oldest journal entries. Waits briefly for the first entry, then for the batch to
        fill.
        """
        if not self.closing:
            args = ("XREAD", "COUNT", self._batch_size, "BLOCK", XREAD_BLOCK_MS, "STREAMS", self.key, "0")
            found = yield Send(blocking_request(*args, key=self.key, block_ms=XREAD_BLOCK_MS))
            if not found:
                return ()
            entries: Sequence[Any] = next(iter(found.values())) if isinstance(found, dict) else found[0][1]
            if len(entries) >= self._batch_size:
                return entries
            for _ in range(0, self._interval_ms, POLL_INTERVAL_MS):
                if self.closing:
                    break
                yield Sleep(min(POLL_INTERVAL_MS, self._interval_ms))
        oldest: Sequence[Any] = yield Send(
            read_request("XRANGE", self.key, "-", "+", "COUNT", self._batch_size)
        )
        return oldest

    def _latest_change_per_key(self, entries: Sequence[Any]) -> tuple[Change, ...]:
        """Return the latest change of each key, in journal order."""
        latest: dict[str, Change] = {}
        for stream_id, (_, key, _, stored) in entries:
            name = key_text(key)
            latest.pop(name, None)
            latest[name] = Change(_parse_entry_id(stream_id), name, self._codec.loads(stored[0], stored[1:]))
        return tuple(latest.values())

    def _back_off(self, held: Held, duration_ms: int) -> Steps[None]:
        for waited_ms in range(0, duration_ms, POLL_INTERVAL_MS):
            if self.closing:
                return
            if waited_ms % 5_000 == 0:
                yield from self._writer_lock.renew(held)
            yield Sleep(POLL_INTERVAL_MS)

    def finish(self) -> Steps[None]:
        """Mark the block as exited. Raises WriteBehindError if a failure left changes unwritten."""
        self._has_exited = True
        if self.failure is None:
            return
        pending: Any = "some"
        try:
            pending = yield Send(read_request("XLEN", self.key))
        except ClusterError as exc:
            log.warning("%s: failed to count the unwritten changes: %s", self.key, exc)
        if pending:
            raise WriteBehindError(pending, self.failure) from self.failure


def _parse_entry_id(stream_id: bytes) -> EntryId:
    time_ms, _, number = stream_id.partition(b"-")
    return int(time_ms), int(number)
