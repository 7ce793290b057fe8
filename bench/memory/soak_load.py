"""The paced writers of the soak test, whose types and sizes keep changing."""

import itertools
import random
import threading
import time
from collections import Counter
from collections.abc import Iterator

import hiredis

from pycluster.bench.memory.contents import CONTENTS, Request, requests
from pycluster.bench.runners.laps import split
from pycluster.bench.wire import Connection, encode

KINDS = (
    *("80kb", "4kb", "hashes", "20kb", "1.5kb", "1mb", "streams", "large-lists", "json", "80kb", "100b"),
    *("large-sorted-sets", "indexed-hashes", "20kb", "sets", "bloom-filters", "large-hashes", "vector-sets"),
)
BATCH_BYTES = 128 << 10
BYTES_PER_COMMAND_MIN = 3_000
"""The minimum size that a command counts for in the pacing, because smaller ones take as much CPU time."""
FILL_SPEEDUP = 4
DELETED_SHARE = 0.05


class Writer:
    """Writes one kind after another to a port. If the port cannot evict, it deletes random keys when full.

    Attributes:
        errors: The error replies. At a port that cannot evict, OOM is not among them.
    """

    def __init__(self, port: int, capacity_bytes: int, turnover_s: float, *, evicts: bool) -> None:
        self.errors: Counter[str] = Counter()
        self.written_bytes = 0
        self.kind = KINDS[0]
        self._port, self._evicts = port, evicts
        self._capacity_bytes, self._turnover_s = capacity_bytes, turnover_s
        self._keys: list[bytes] = []
        self._rng = random.Random(0)

    def run(self, stop: threading.Event) -> None:
        """Write until `stop` is set. Raises `BenchError` or `OSError` if the connection fails."""
        with Connection(self._port) as connection:
            connection.run(command for kind in set(KINDS) for command in CONTENTS[kind].setup)
            for phase, self.kind in enumerate(itertools.cycle(KINDS)):
                source = requests(self.kind, first_number=phase % 1_000 * 10**6)
                # Each phase writes more than the capacity, so that the previous kind disappears.
                remaining = 1.2 * self._capacity_bytes
                bytes_per_s = remaining / self._turnover_s * (1 if phase else FILL_SPEEDUP)
                while remaining > 0:
                    start_s, weight = time.monotonic(), self._write_batch(connection, source)
                    remaining, next_s = remaining - weight, start_s + weight / bytes_per_s
                    if stop.wait(max(next_s - time.monotonic(), 0)):
                        return

    def _write_batch(self, connection: Connection, source: Iterator[Request]) -> int:
        """Write some keys, and return their weight in the pace."""
        batch, weight = [], 0
        while weight < BATCH_BYTES:
            batch.append(request := next(source))
            weight += max(len(request.data), request.reply_count * BYTES_PER_COMMAND_MIN)
        data = b"".join(request.data for request in batch)
        connection.send(data)
        self.written_bytes += len(data)
        replies: list[object] = []
        while len(replies) < sum(request.reply_count for request in batch):
            replies += connection.receive_available()
        errors = [str(reply) for reply in replies if isinstance(reply, hiredis.ReplyError)]
        if not self._evicts:
            self._keys += [request.key for request in batch]
            if any(error.startswith("OOM") for error in errors):
                self._delete_some(connection)
            errors = [error for error in errors if not error.startswith("OOM")]
        self.errors.update(errors)
        return weight

    def _delete_some(self, connection: Connection) -> None:
        """Delete random keys from the older half."""
        older_count = len(self._keys) // 2 + 1
        doomed = set(self._rng.sample(self._keys[:older_count], int(2 * DELETED_SHARE * older_count) + 1))
        for keys in split(list(doomed), 1_000):
            if isinstance(reply := connection.call(encode(("DEL", *keys))), hiredis.ReplyError):
                self.errors[str(reply)] += 1
                return
        self._keys = [key for key in self._keys if key not in doomed]
