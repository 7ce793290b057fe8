"""Restores keys: splits RDB files into keys and sends each to the current owner of its slot."""

import threading
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import FIRST_EXCEPTION, ThreadPoolExecutor, wait
from contextlib import ExitStack
from typing import Literal

import attrs

from pycluster.client import Cluster, ResponseError
from pycluster.client.errors import NoAckError, OutOfMemoryError
from pycluster.client.protocol.command_table import Access
from pycluster.client.protocol.request import Request
from pycluster.client.slots import key_slot
from pycluster.cluster.slots import SLOT_COUNT
from pycluster.runtime import clock
from pycluster.transfer.backup.dump_file import Record
from pycluster.transfer.backup.manifest import DataSet, Part
from pycluster.transfer.backup.origins import ALL_SLOTS
from pycluster.transfer.backup.reading import Backup
from pycluster.transfer.copying import FULL
from pycluster.transfer.ends import End, connected
from pycluster.transfer.errors import TargetError, TargetFullError
from pycluster.transfer.older_forms import OlderForms
from pycluster.transfer.payloads import for_old_servers

BATCH_KEYS_MAX = 1_000
BATCH_BYTES_MAX = 4 * 1024 * 1024
AT_ONCE_MAX = 4
TIMEOUT_S = 60.0
SHOW_INTERVAL_S = 0.25
REFUSALS_MAX = 10
"""The maximum number of rejected keys to record per RDB file."""
_UNKNOWN_VALUE = ("ERR DUMP payload version or checksum are wrong", "ERR Bad data format")
"""RESTORE's errors for a value type that the server is too old to know. They only affect that key."""

Existing = Literal["kept", "replaced"]
"""How to treat keys that already exist in the target."""


@attrs.define
class Counts:
    """Key counts by outcome. In a dry run, by expected outcome.

    Attributes:
        restored: written to the target.
        replaced: restored keys that overwrote an existing key. Only counted in a dry run.
        kept: already existed and were left unchanged.
        expired: skipped because they had expired.
        others: skipped because they match no pattern.
        refused: rejected because the target does not support their value.
        unconfirmed: sent, but neither acknowledged nor rejected.
    """

    restored: int = 0
    replaced: int = 0
    kept: int = 0
    expired: int = 0
    others: int = 0
    refused: int = 0
    unconfirmed: int = 0

    def __add__(self, other: "Counts") -> "Counts":
        return Counts(*(a + b for a, b in zip(attrs.astuple(self), attrs.astuple(other), strict=True)))

    @property
    def done(self) -> int:
        """The total number of keys processed."""
        return self.restored + self.kept + self.expired + self.others + self.refused


@attrs.frozen(kw_only=True)
class Wish:
    """Which keys to restore, and how.

    Attributes:
        matches: a predicate that selects keys, or None for all keys.
        existing: how to treat keys that already exist.
        is_dry: count without changing anything.
    """

    matches: Callable[[bytes], object] | None = None
    existing: Existing = "kept"
    is_dry: bool = False


class Restoring:
    """Restores the keys of a backup. Blocking.

    Args:
        backup: a verified backup.
        wish: which keys to restore, and how.
        show: called with the number of keys processed.
    """

    def __init__(self, backup: Backup, wish: Wish, show: Callable[[int], None]) -> None:
        self._backup = backup
        self._wish = wish
        self._show = show
        self._workers: list[_PartWorker] = []
        self._repeating: list[_PartWorker] = []
        self._is_over = threading.Event()

    @property
    def counts(self) -> Counts:
        """The key counts so far. Also valid after an error."""
        return sum((worker.counts for worker in self._workers), Counts())

    @property
    def refusals(self) -> list[str]:
        """The first keys whose values the target rejected, each with the error."""
        return [refusal for worker in self._workers for refusal in worker.refusals]

    @property
    def repeated(self) -> int:
        """The number of keys that were restored again after the target lost them."""
        return sum(worker.counts.restored for worker in self._repeating)

    def restore(self, data: DataSet, end: End, *, lost_slots: int = 0) -> None:
        """Restore a data set's keys into `end`. If the bitmap `lost_slots` is set, restore only those slots
        again.

        Raises:
            TargetError: the target rejected a key. Earlier keys remain restored.
            BackupError: an RDB file cannot be read.
            ClusterError: the target is not responding.
        """
        # Use a new event: a failure of an earlier data set may have set the old one.
        self._is_over = threading.Event()
        at_owners: set[bytes] = set()
        for are_supplements in (False, True):
            workers = [
                _PartWorker(self._backup, part, lost_slots, at_owners, end, self._wish, self._is_over)
                for part in data.parts
                if part.is_supplement == are_supplements
            ]
            (self._repeating if lost_slots else self._workers).extend(workers)
            self._run(workers)

    def _run(self, workers: Sequence["_PartWorker"]) -> None:
        with ThreadPoolExecutor(AT_ONCE_MAX) as pool:
            futures = [pool.submit(worker.run) for worker in workers]
            try:
                running = set(futures)
                while running:
                    done, running = wait(running, SHOW_INTERVAL_S, FIRST_EXCEPTION)
                    self._show(self.counts.done)
                    for future in done:
                        future.result()
            except BaseException:
                self._is_over.set()
                pool.shutdown(cancel_futures=True)
                raise


@attrs.define
class _PartWorker:
    """Restores one RDB file in a worker thread."""

    _backup: Backup
    _part: Part
    _lost_slots: int
    _at_owners: set[bytes]
    """The keys of migrating slots that were found in the owners' snapshots. Shared by all workers."""
    _end: End
    _wish: Wish
    _is_over: threading.Event
    counts: Counts = attrs.field(factory=Counts)
    refusals: list[str] = attrs.field(factory=list)
    """The first rejected keys, each with the error."""
    _clients: ExitStack = attrs.field(factory=ExitStack, init=False)
    _older_forms: OlderForms | None = attrs.field(default=None, init=False)

    def run(self) -> None:
        with ExitStack() as clients:
            self._clients = clients
            database, client = -1, None
            for batch in self._batches():
                if self._is_over.is_set():
                    return
                if client is None or batch[0][0] != database:
                    database = batch[0][0]
                    client = clients.enter_context(
                        connected("target", self._end, database=database, timeout_s=TIMEOUT_S)
                    )
                self._send(client, batch)

    def _batches(self) -> Iterator[list[Record]]:
        """Yield the selected keys in batches. Each batch belongs to a single database."""
        batch: list[Record] = []
        size_bytes = 0
        for record in self._records():
            is_full = len(batch) >= BATCH_KEYS_MAX or size_bytes >= BATCH_BYTES_MAX
            if batch and (is_full or record[0] != batch[0][0]):
                yield batch
                batch, size_bytes = [], 0
            batch.append(record)
            size_bytes += len(record[3])
        if batch:
            yield batch

    def _records(self) -> Iterator[Record]:
        matches, now_ms = self._wish.matches, clock.unix_ms()
        slots = _slots_of(self._part, self._lost_slots)
        open_slots = self._part.slots_open
        for record in self._backup.records(self._part):
            _database, key, expiry_ms, _value = record
            if matches is not None and not matches(key):
                self.counts.others += 1
                continue
            if slots is not None:
                if (slot := key_slot(key)) not in slots:
                    # The key was migrating to or from another shard. Another RDB file covers its slot.
                    continue
                if slot in open_slots:
                    self._at_owners.add(key)
                elif self._part.is_supplement and key in self._at_owners:
                    continue
            if expiry_ms is not None and expiry_ms <= now_ms:
                self.counts.expired += 1
                continue
            yield record

    def _send(self, client: Cluster[bytes], batch: Sequence[Record]) -> None:
        replies = self._ask(client, batch)
        if refused := [at for at, reply in enumerate(replies) if _is_unknown_value(reply)]:
            # An older server may accept the same value in an older encoding.
            if self._older_forms is None:
                self._older_forms = self._clients.enter_context(OlderForms())
            values = self._older_forms.rewritten([batch[at][3] for at in refused])
            again = [(*batch[at][:3], value) for at, value in zip(refused, values, strict=True)]
            for at, reply in zip(refused, self._ask(client, again), strict=True):
                replies[at] = reply
        problems = [
            problem
            for record, reply in zip(batch, replies, strict=True)
            if (problem := self._count(record[1], reply)) is not None
        ]
        if problems:
            raise problems[0]

    def _ask(self, client: Cluster[bytes], batch: Sequence[Record]) -> list[object]:
        """Send a batch and return the target's reply for each key."""
        pipeline = client.pipeline(raise_on_error=False)
        how = (b"ABSTTL", b"REPLACE") if self._wish.existing == "replaced" else (b"ABSTTL",)
        for _database, key, expiry_ms, value in batch:
            if self._wish.is_dry:
                pipeline.run(Request((b"EXISTS", key), key, Access.READ))
            else:
                # Safe to retry: a second RESTORE finds the key written by the first, and keeps or replaces
                # it.
                args = (b"RESTORE", key, b"%d" % (expiry_ms or 0), for_old_servers(value), *how)
                pipeline.run(Request(args, key, Access.IDEMPOTENT))
        # If the entire pipeline fails, its keys remain counted as unconfirmed.
        self.counts.unconfirmed += len(batch)
        replies = list(pipeline.execute())
        self.counts.unconfirmed -= sum(not _is_outcome_unknown(reply) for reply in replies)
        return replies

    def _count(self, key: bytes, reply: object) -> Exception | None:
        """Count the outcome for one key. Return the exception that should abort the restore, if any."""
        if isinstance(reply, ResponseError) and reply.code == "BUSYKEY":
            self.counts.kept += 1
        elif isinstance(reply, OutOfMemoryError):
            return TargetFullError(FULL)
        elif _is_unknown_value(reply):
            self.counts.refused += 1
            if self.counts.refused <= REFUSALS_MAX:
                self.refusals.append(f"{key!r:.100} ({reply})")
        elif isinstance(reply, NoAckError):
            return TargetError(f"the target's replicas are not acknowledging writes ({reply})")
        elif isinstance(reply, ResponseError):
            return TargetError(f"the target rejected key {key!r:.100}: {reply}")
        elif isinstance(reply, Exception):
            return reply
        elif reply == 1 and self._wish.existing == "kept":
            self.counts.kept += 1
        else:
            self.counts.restored += 1
            self.counts.replaced += reply == 1
        return None


def _is_outcome_unknown(reply: object) -> bool:
    if isinstance(reply, NoAckError):
        return reply.maybe_executed
    return isinstance(reply, Exception) and not isinstance(reply, ResponseError)


def _is_unknown_value(reply: object) -> bool:
    return isinstance(reply, ResponseError) and reply.message in _UNKNOWN_VALUE


def _slots_of(part: Part, lost_slots: int) -> frozenset[int] | None:
    """Return the slots to restore from `part`, limited to `lost_slots` if that is set. None means all
    slots.
    """
    counting = part.slots_counting
    if lost_slots in (0, ALL_SLOTS):
        return counting
    return frozenset(
        slot
        for slot in range(SLOT_COUNT)
        if lost_slots >> slot & 1 and (counting is None or slot in counting)
    )
