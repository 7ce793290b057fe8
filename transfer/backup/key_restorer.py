"""Restores keys: splits RDB files into keys and sends each to the current owner of its slot."""

import threading
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import FIRST_EXCEPTION, ThreadPoolExecutor, wait
from contextlib import ExitStack

import attrs

from pycluster.client import Cluster, ResponseError
from pycluster.client.errors import NoAckError, OutOfMemoryError, ReadOnlyError
from pycluster.client.patterns.writing.recovery import RECOVERY_GROUP
from pycluster.client.protocol.command_table import Access
from pycluster.client.protocol.request import Request
from pycluster.client.slots import key_slot
from pycluster.cluster.slots import SLOT_COUNT
from pycluster.runtime import clock
from pycluster.transfer.backup.dumped_keys import (
    is_ambiguous_tag,
    is_follower_key,
    is_lock_key,
    is_tag_key,
    may_be_journal,
)
from pycluster.transfer.backup.manifest import DataSet, Part
from pycluster.transfer.backup.reader import Backup
from pycluster.transfer.backup.sources import ALL_SLOTS
from pycluster.transfer.copying import TARGET_FULL_MESSAGE
from pycluster.transfer.endpoints import Endpoint, connect_endpoint
from pycluster.transfer.errors import TargetError, TargetFilledError
from pycluster.transfer.large_values import (
    ALWAYS_ACCEPTED_BYTES,
    LargeValueWriter,
    ValueTooLargeError,
    is_buffer_key,
    run_requests,
)
from pycluster.transfer.legacy_encodings import LegacyReencoder
from pycluster.transfer.payloads import lower_rdb_version
from pycluster.transfer.snapshot_keys import Record, head_of

BATCH_KEYS_MAX = 1_000
BATCH_BYTES_MAX = 4 * 1024 * 1024
CONCURRENCY_MAX = 4
DATABASE_CLIENTS_MAX = 16
"""Each worker keeps the connections to this many databases open."""
TIMEOUT_S = 60.0
PROGRESS_INTERVAL_S = 0.25
REJECTIONS_MAX = 10
"""The maximum number of rejected keys to record per RDB file."""
_UNKNOWN_TYPE_ERRORS = ("ERR DUMP payload version or checksum are wrong", "ERR Bad data format")
"""RESTORE's errors for a value type that is too new for the server. Such an error affects only one key."""
MEMORY_TOLERANCE = 1.05
"""A restore may exceed `maxmemory` by this factor. A server's overhead varies, so the keys of a full server
would otherwise not fit in a target of the same size.
"""
_RESTORE_AND_MARK = f"""
local reply = redis.pcall(ARGV[1], KEYS[1], unpack(ARGV, 2))
local is_named = not reply.err and KEYS[1]:find('journal:', 1, true)
local first = is_named and redis.call('TYPE', KEYS[1]).ok == 'stream'
    and redis.call('XRANGE', KEYS[1], '-', '+', 'COUNT', 1)[1]
if first and #first[2] == 4 and first[2][1] == 'k' and first[2][3] == 'v' then
    redis.call('XGROUP', 'DESTROY', KEYS[1], '{RECOVERY_GROUP}')
    redis.call('XGROUP', 'CREATE', KEYS[1], '{RECOVERY_GROUP}', '$')
end
return reply"""
"""Runs the command `ARGV[1]`, and marks the entries of a write-behind journal, whose rows may have changed
since the backup. Both steps must be atomic, because a writer may be waiting for the journal.
"""
_RESTORE_WITH_TOLERANCE = f"""#!lua flags=allow-oom
local info = redis.call('INFO', 'memory')
local function field(name) return tonumber(info:match('\\n' .. name .. ':(%d+)')) end
local needed = field('used_memory') - field('mem_not_counted_for_evict') + #ARGV[3]
needed = needed - (tonumber(redis.pcall('MEMORY', 'USAGE', KEYS[1], 'SAMPLES', 0)) or 0)
if needed > field('maxmemory') * {MEMORY_TOLERANCE} then return false end
{_RESTORE_AND_MARK}"""

_SingleRestore = tuple[int, bytes, int | None, bytes]
"""A `Record` that is sent as one RESTORE."""


@attrs.define
class RestoreCounts:
    """Key counts by outcome. In a dry run, by expected outcome.

    Attributes:
        restored: written to the target.
        replaced: restored keys that overwrote an existing key. Only counted in a dry run.
        already_present: already existed and were left unchanged.
        expired: skipped because they had expired.
        tag_keys: skipped because restoring them could undo an invalidation.
        follower_keys: skipped because they are tags or leases of a PostgreSQL follower.
        lock_keys: skipped because their locks may have been released, or may have a new holder.
        unmatched: skipped because they match no pattern.
        rejected: rejected because the target does not support their value.
        unconfirmed: sent, but neither acknowledged nor rejected.
        total_bytes: the size in the backup of all keys that were read.
        selected_bytes: the part of `total_bytes` whose keys are restored or already exist.
        written_bytes: the part of `selected_bytes` whose keys are written.
        persistent_bytes: the part of `written_bytes` whose keys have no expiry.
        large_sizes: the sizes of the existing keys that exceed a batch.
        ambiguous_keys: the first `tag_keys` of each file that could also be an application's keys.
    """

    restored: int = 0
    replaced: int = 0
    already_present: int = 0
    expired: int = 0
    tag_keys: int = 0
    follower_keys: int = 0
    lock_keys: int = 0
    unmatched: int = 0
    rejected: int = 0
    unconfirmed: int = 0
    total_bytes: int = 0
    selected_bytes: int = 0
    written_bytes: int = 0
    persistent_bytes: int = 0
    large_sizes: list[int] = attrs.field(factory=list)
    ambiguous_keys: list[str] = attrs.field(factory=list)

    def __add__(self, other: RestoreCounts) -> RestoreCounts:
        return RestoreCounts(*(a + b for a, b in zip(attrs.astuple(self), attrs.astuple(other), strict=True)))

    @property
    def processed_count(self) -> int:
        """The total number of keys processed."""
        skipped = self.already_present + self.expired + self.tag_keys + self.follower_keys + self.lock_keys
        return self.restored + skipped + self.unmatched + self.rejected


@attrs.frozen(kw_only=True)
class RestoreOptions:
    """Which keys to restore, and how.

    Attributes:
        matches: a predicate that selects keys, or None for all keys.
        replace: overwrite keys that already exist.
        has_data: the data set had keys before the restore, so tags and locks are skipped.
        dry_run: count without changing anything.
    """

    matches: Callable[[bytes], object] | None = None
    replace: bool = False
    has_data: bool = False
    dry_run: bool = False


class KeyRestorer:
    """Restores the keys of a backup. Blocking.

    Args:
        backup: a verified backup.
        options: which keys to restore, and how.
        on_progress: called with the number of keys processed.
    """

    def __init__(self, backup: Backup, options: RestoreOptions, on_progress: Callable[[int], None]) -> None:
        self._backup = backup
        self._options = options
        self.new_databases: dict[int, range] = {}
        """The databases that `--settings` will add, by plain port. A dry run treats them as empty."""
        self._on_progress = on_progress
        self._workers: list[_PartWorker] = []
        self._retry_workers: list[_PartWorker] = []

    @property
    def counts(self) -> RestoreCounts:
        """The key counts so far. Also valid after an error."""
        return sum((worker.counts for worker in self._workers), RestoreCounts())

    @property
    def rejections(self) -> list[str]:
        """The first keys whose values the target rejected, each with the error."""
        return [rejection for worker in self._workers for rejection in worker.rejections]

    @property
    def retried_key_count(self) -> int:
        """The number of keys that were restored again after the target lost them."""
        return sum(worker.counts.restored for worker in self._retry_workers)

    def restore(
        self,
        data: DataSet,
        endpoint: Endpoint,
        *,
        slots: int = ALL_SLOTS,
        has_data: bool = False,
        is_retry: bool = False,
    ) -> None:
        """Restore a data set's keys in the bitmap `slots` into `endpoint`. A retry is counted separately.

        Raises:
            TargetError: the target rejected a key. Earlier keys remain restored.
            BackupError: an RDB file cannot be read.
            ClusterError: the target is not responding.
        """
        cancelled, options = threading.Event(), attrs.evolve(self._options, has_data=has_data)
        owner_keys: set[tuple[int, bytes]] = set()
        for are_supplements in (False, True):
            workers = [
                _PartWorker(self._backup, part, slots, owner_keys, endpoint, options, cancelled)
                for part in data.parts
                if part.is_supplement == are_supplements
            ]
            (self._retry_workers if is_retry else self._workers).extend(workers)
            self._run(workers, self.new_databases.get(data.plain_port, range(0)), cancelled)

    def count(self, data: DataSet, endpoint: Endpoint, slots: int, *, has_data: bool) -> RestoreCounts:
        """Return the counts of a dry run that keeps existing keys. Raises the errors of `restore`."""
        options = attrs.evolve(self._options, replace=False, dry_run=True)
        counter = KeyRestorer(self._backup, options, lambda _done: None)
        counter.new_databases = self.new_databases
        counter.restore(data, endpoint, slots=slots, has_data=has_data)
        return counter.counts

    def _run(self, workers: Sequence[_PartWorker], new_databases: range, cancelled: threading.Event) -> None:
        with ThreadPoolExecutor(CONCURRENCY_MAX) as pool:
            futures = [pool.submit(worker.run, new_databases) for worker in workers]
            try:
                running = set(futures)
                while running:
                    done, running = wait(running, PROGRESS_INTERVAL_S, FIRST_EXCEPTION)
                    self._on_progress(self.counts.processed_count)
                    for future in done:
                        future.result()
            except BaseException:
                cancelled.set()
                pool.shutdown(cancel_futures=True)
                raise


@attrs.define
class _PartWorker:
    """Restores one RDB file in a worker thread."""

    _backup: Backup
    _part: Part
    _slots: int
    _owner_keys: set[tuple[int, bytes]]
    """The databases and keys of migrating slots in the owners' snapshots. Shared by all workers."""
    _endpoint: Endpoint
    _options: RestoreOptions
    _cancelled: threading.Event
    counts: RestoreCounts = attrs.field(factory=RestoreCounts)
    rejections: list[str] = attrs.field(factory=list)
    """The first rejected keys, each with the error."""
    _clients: ExitStack = attrs.field(factory=ExitStack, init=False)
    _reencoder: LegacyReencoder | None = attrs.field(default=None, init=False)
    _by_database: dict[int, Cluster[bytes]] = attrs.field(factory=dict, init=False)
    """A snapshot taken under writes may switch between its databases many times."""
    _database_clients: ExitStack = attrs.field(factory=ExitStack, init=False)

    def run(self, new_databases: range) -> None:
        large_values = LargeValueWriter(self._cancelled.is_set)
        with self._clients, self._database_clients:
            for batch in self._batches():
                if self._cancelled.is_set():
                    return
                if self._options.dry_run and batch[0][0] in new_databases:
                    self.counts.restored += len([*self._select(None, batch)])
                    continue
                client = self._client(batch[0][0])
                selected = list(self._select(client, batch))
                if self._options.dry_run:
                    self.counts.restored += len(selected)
                elif remaining := list(self._send_large_values(client, large_values, selected)):
                    self._send(client, remaining)

    def _client(self, database: int) -> Cluster[bytes]:
        if database not in self._by_database:
            if len(self._by_database) >= DATABASE_CLIENTS_MAX:
                self._database_clients.close()
                self._by_database.clear()
            self._by_database[database] = self._database_clients.enter_context(
                connect_endpoint("target", self._endpoint, database=database, timeout_s=TIMEOUT_S)
            )
        return self._by_database[database]

    def _batches(self) -> Iterator[list[Record]]:
        """Yield the selected keys in batches. Each batch belongs to a single database."""
        batch: list[Record] = []
        size_bytes = 0
        for record in self._records():
            if batch and record[0] != batch[0][0]:
                yield batch
                batch, size_bytes = [], 0
            batch.append(record)
            size_bytes += len(record[1]) + len(record[3])
            if len(batch) >= BATCH_KEYS_MAX or size_bytes >= BATCH_BYTES_MAX:
                yield batch
                batch, size_bytes = [], 0
        if batch:
            yield batch

    def _records(self) -> Iterator[Record]:
        matches, now_ms = self._options.matches, clock.unix_ms()
        slots = _slots_to_restore(self._part, self._slots)
        if slots is not None and not slots and not self._options.dry_run:
            return
        open_slots = self._part.migrating_slots

        def needs_value(key: bytes) -> object:
            is_in_slots = slots is None or key_slot(key) in slots
            return not self._options.dry_run and is_in_slots and (matches is None or matches(key))

        for record in self._backup.records(self._part, needs_value):
            database, key, expiry_ms, value = record
            self.counts.total_bytes += len(key) + len(value)
            if slots is not None:
                if (slot := key_slot(key)) not in slots:
                    # The slot is not selected, or the key was migrating and another RDB file covers it.
                    continue
                if slot in open_slots:
                    self._owner_keys.add((database, key))
                elif self._part.is_supplement and (database, key) in self._owner_keys:
                    continue
            if matches is not None and not matches(key):
                self.counts.unmatched += 1
            elif expiry_ms is not None and (expiry_ms <= now_ms or is_buffer_key(key)):
                self.counts.expired += 1
            else:
                yield record

    def _select(self, client: Cluster[bytes] | None, batch: Sequence[Record]) -> Iterator[Record]:
        """Yield the keys to write. A full server rejects a RESTORE, or evicts, even if its key exists."""
        options, counts = self._options, self.counts
        replies: Sequence[object] = [0] * len(batch)
        if client is not None and (options.dry_run or (options.has_data and not options.replace)):
            pipeline = client.pipeline(raise_on_error=False)
            for _database, key, _expiry_ms, _value in batch:
                pipeline.run(Request((b"EXISTS", key), key, Access.READ))
            replies = pipeline.execute()
        for record, reply in zip(batch, replies, strict=True):
            _database, key, expiry_ms, payload = record
            size_bytes, value = len(key) + len(payload), head_of(payload)
            # A user who may only write can still restore.
            is_failure = isinstance(reply, Exception) and (options.dry_run or _is_outcome_unknown(reply))
            if is_failure and (error := self._record_outcome(key, reply)):
                raise error
            if reply == 1 and not options.replace:
                counts.already_present += 1
                counts.large_sizes += [size_bytes] if size_bytes > BATCH_BYTES_MAX else []
                counts.selected_bytes += size_bytes
            elif is_follower_key(key, value):
                counts.follower_keys += 1
            elif options.has_data and is_tag_key(key, value, has_expiry=expiry_ms is not None):
                counts.tag_keys += 1
                if len(counts.ambiguous_keys) < REJECTIONS_MAX and is_ambiguous_tag(key):
                    counts.ambiguous_keys.append(f"{key!r:.100}".removeprefix("b"))
            elif options.has_data and is_lock_key(value):
                counts.lock_keys += 1
            else:
                counts.replaced += reply == 1
                counts.selected_bytes += size_bytes
                counts.written_bytes += size_bytes
                counts.persistent_bytes += size_bytes if expiry_ms is None else 0
                yield record

    @property
    def _flags(self) -> tuple[bytes, ...]:
        return (b"ABSTTL", b"REPLACE") if self._options.replace else (b"ABSTTL",)

    def _send_large_values(
        self, client: Cluster[bytes], writer: LargeValueWriter, batch: Sequence[Record]
    ) -> Iterator[_SingleRestore]:
        """Restore the values that need chunks, and yield the other keys."""
        for database, key, expiry_ms, payload in batch:
            reply = None
            if len(key) + len(payload) > ALWAYS_ACCEPTED_BYTES:
                self.counts.unconfirmed += 1
                script = _RESTORE_AND_MARK if may_be_journal(key, head_of(payload)) else None
                reply = run_requests(
                    client, writer.restore(key, expiry_ms or 0, payload, self._flags, script)
                )
                self.counts.unconfirmed -= not _is_outcome_unknown(reply)
            if reply is None:
                yield database, key, expiry_ms, payload[:]
            elif error := self._record_outcome(key, reply):
                raise error

    def _send(self, client: Cluster[bytes], batch: Sequence[_SingleRestore]) -> None:
        replies = self._execute_batch(client, batch)
        if rejected := [index for index, reply in enumerate(replies) if _is_unknown_type_error(reply)]:
            # An older server may accept the same value in an older encoding.
            if self._reencoder is None:
                self._reencoder = self._clients.enter_context(LegacyReencoder())
            values = self._reencoder.reencode([batch[index][3] for index in rejected])
            retry_batch = [(*batch[index][:3], value) for index, value in zip(rejected, values, strict=True)]
            for index, reply in zip(rejected, self._execute_batch(client, retry_batch), strict=True):
                replies[index] = reply
        errors = [
            error
            for record, reply in zip(batch, replies, strict=True)
            if (error := self._record_outcome(record[1], reply)) is not None
        ]
        if errors:
            raise errors[0]

    def _execute_batch(self, client: Cluster[bytes], batch: Sequence[_SingleRestore]) -> list[object]:
        """Send a batch and return the target's reply for each key."""
        pipeline = client.pipeline(raise_on_error=False)
        flags = self._flags
        calls: list[tuple[bytes, ...]] = [
            (key, b"%d" % (at_ms or 0), lower_rdb_version(value), *flags) for _, key, at_ms, value in batch
        ]
        for args in calls:
            # Safe to retry: a second RESTORE keeps or replaces the key that the first RESTORE wrote.
            key = args[0]
            is_marked = may_be_journal(key, args[2])
            marking = (b"EVAL", _RESTORE_AND_MARK.encode(), b"1", key, b"RESTORE", *args[1:])
            pipeline.run(Request(marking if is_marked else (b"RESTORE", *args), key, Access.IDEMPOTENT))
        # If the entire pipeline fails, its keys remain counted as unconfirmed.
        self.counts.unconfirmed += len(batch)
        replies = list(pipeline.execute())
        if full := [index for index, reply in enumerate(replies) if isinstance(reply, OutOfMemoryError)]:
            for index in full:
                key, *rest = calls[index]
                script_call = (b"EVAL", _RESTORE_WITH_TOLERANCE.encode(), b"1", key, b"RESTORE", *rest)
                pipeline.run(Request(script_call, key, Access.IDEMPOTENT))
            for index, reply in zip(full, pipeline.execute(), strict=True):
                # If the target denies scripts, the memory error remains the cause to report.
                if reply and (not isinstance(reply, ResponseError) or reply.code in ("BUSYKEY", "NOACK")):
                    replies[index] = reply
        self.counts.unconfirmed -= sum(not _is_outcome_unknown(reply) for reply in replies)
        return replies

    def _record_outcome(self, key: bytes, reply: object) -> Exception | None:
        """Count the outcome for one key. Return the exception that should abort the restore, if any."""
        if isinstance(reply, ResponseError) and reply.code == "BUSYKEY":
            self.counts.already_present += 1
        elif isinstance(reply, OutOfMemoryError):
            return TargetFilledError(TARGET_FULL_MESSAGE)
        elif _is_unknown_type_error(reply) or isinstance(reply, ValueTooLargeError):
            self.counts.rejected += 1
            if self.counts.rejected <= REJECTIONS_MAX:
                self.rejections.append(f"{key!r:.100} ({reply})")
        elif isinstance(reply, NoAckError):
            return TargetError(f"the target's replicas are not acknowledging writes ({reply})")
        elif isinstance(reply, ReadOnlyError):
            return TargetError("the target's primary has become a replica, as in a switchover or a restart")
        elif isinstance(reply, ResponseError):
            return TargetError(f"the target rejected key {key!r:.100}: {reply}")
        elif isinstance(reply, Exception):
            return reply
        else:
            self.counts.restored += 1
        return None


def _is_outcome_unknown(reply: object) -> bool:
    if isinstance(reply, NoAckError):
        return reply.maybe_executed
    return isinstance(reply, Exception) and not isinstance(reply, ResponseError | TargetError)


def _is_unknown_type_error(reply: object) -> bool:
    return isinstance(reply, ResponseError) and reply.message in _UNKNOWN_TYPE_ERRORS


def _slots_to_restore(part: Part, selected: int) -> frozenset[int] | None:
    """Return the slots of `part` that are in the bitmap `selected`. None means all slots."""
    covered = part.covered_slots
    if selected == ALL_SLOTS:
        return covered
    return frozenset(
        slot for slot in range(SLOT_COUNT) if selected >> slot & 1 and (covered is None or slot in covered)
    )
