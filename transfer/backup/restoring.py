"""Restoring keys: dump files are cut into keys, which go to whoever has their slots now."""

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
"""So many keys of a dump file that are refused are remembered."""
_UNKNOWN_VALUE = ("ERR DUMP payload version or checksum are wrong", "ERR Bad data format")
"""What RESTORE says of a value of a type that the server is too old for; other keys may go in."""

Existing = Literal["kept", "replaced"]
"""What happens to keys that the target has already."""


@attrs.define
class Counts:
    """Keys by what became of them; of a dry run, by what would.

    Attributes:
        restored: are there now.
        replaced: of these, were there before; only a dry run knows.
        kept: were there, and stay as they are.
        expired: their time is over.
        others: are not wanted.
        refused: have a value that the target does not know.
        unconfirmed: were sent, but the target has not confirmed or refused them.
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
        """All of them."""
        return self.restored + self.kept + self.expired + self.others + self.refused


@attrs.frozen(kw_only=True)
class Wish:
    """What is to be restored, and how.

    Attributes:
        matches: true for keys that are wanted; None: all are.
        existing: what happens to those that are there.
        is_dry: nothing is changed.
    """

    matches: Callable[[bytes], object] | None = None
    existing: Existing = "kept"
    is_dry: bool = False


class Restoring:
    """Restores the keys of a backup; blocks.

    Args:
        backup: which has been checked.
        wish: what is wanted.
        show: told how many keys are done.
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
        """How far it is, also after an error."""
        return sum((worker.counts for worker in self._workers), Counts())

    @property
    def refusals(self) -> list[str]:
        """The first keys whose values the target does not know, with what it says."""
        return [refusal for worker in self._workers for refusal in worker.refusals]

    @property
    def repeated(self) -> int:
        """How many keys were restored once more."""
        return sum(worker.counts.restored for worker in self._repeating)

    def restore(self, data: DataSet, end: End, *, lost_slots: int = 0) -> None:
        """Restore the keys of one data set there; or once more, those of slots that have lost some, as bits.

        Raises:
            TargetError: a server does not take a key; those before it are there.
            BackupError: a dump file cannot be read.
            ClusterError: the servers do not answer.
        """
        # An earlier data set may have failed.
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
    """Restores one dump file, in a thread of its own."""

    _backup: Backup
    _part: Part
    _lost_slots: int
    _at_owners: set[bytes]
    """Keys of open slots that the dumps of their owners have; shared by all workers."""
    _end: End
    _wish: Wish
    _is_over: threading.Event
    counts: Counts = attrs.field(factory=Counts)
    refusals: list[str] = attrs.field(factory=list)
    """The first ones, with their reasons."""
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
        """The keys that are wanted, in portions of one database."""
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
                    # It was on its way to or from another shard, and counts in another dump.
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
            # An old server may know the same value in an older form.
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
        """What the target says to each key."""
        pipeline = client.pipeline(raise_on_error=False)
        how = (b"ABSTTL", b"REPLACE") if self._wish.existing == "replaced" else (b"ABSTTL",)
        for _database, key, expiry_ms, value in batch:
            if self._wish.is_dry:
                pipeline.run(Request((b"EXISTS", key), key, Access.READ))
            else:
                # A repeat finds what the first one has restored, and leaves or replaces it.
                words = (b"RESTORE", key, b"%d" % (expiry_ms or 0), for_old_servers(value), *how)
                pipeline.run(Request(words, key, Access.IDEMPOTENT))
        # If the pipeline fails as a whole, its keys stay counted.
        self.counts.unconfirmed += len(batch)
        replies = list(pipeline.execute())
        self.counts.unconfirmed -= sum(not _is_outcome_unknown(reply) for reply in replies)
        return replies

    def _count(self, key: bytes, reply: object) -> Exception | None:
        """Note what became of a key; returns why it ends the restoration, if it does."""
        if isinstance(reply, ResponseError) and reply.code == "BUSYKEY":
            self.counts.kept += 1
        elif isinstance(reply, OutOfMemoryError):
            return TargetFullError(FULL)
        elif _is_unknown_value(reply):
            self.counts.refused += 1
            if self.counts.refused <= REFUSALS_MAX:
                self.refusals.append(f"{key!r:.100} ({reply})")
        elif isinstance(reply, NoAckError):
            return TargetError(f"the target's replicas do not confirm writes ({reply})")
        elif isinstance(reply, ResponseError):
            return TargetError(f"key {key!r:.100} is refused: {reply}")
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
    """The slots that count in a dump file, and of them only those that were lost, if any were; None: all."""
    counting = part.slots_counting
    if lost_slots in (0, ALL_SLOTS):
        return counting
    return frozenset(
        slot
        for slot in range(SLOT_COUNT)
        if lost_slots >> slot & 1 and (counting is None or slot in counting)
    )
