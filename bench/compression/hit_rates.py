"""Hit rates with equal memory, on the traces of ``scripts/bench hitrate`` with real values."""

import contextlib
import time
from collections.abc import Sequence

from pycluster.bench.compression.sides import KEY_FORMAT, Side, encode_sets, fill
from pycluster.bench.hitrate.replay import connect, set_memory_limit
from pycluster.bench.hitrate.traces import Trace
from pycluster.bench.runners.setup import Cores
from pycluster.bench.wire import Connection, info_number

DURATION_S = 45.0
"""Valkey's LRU clock has a resolution of one second, so the replay must not be faster."""
POLICIES = {"pycluster": "allkeys-s3fifo", "valkey": "allkeys-lru"}
_UNPINNED = Cores(server=None, load=None)
# Small, because Valkey's client buffers count against `maxmemory`.
_BATCH_REQUESTS = 200
# STRLEN counts as an access, like GET, but does not return the value.
_STRLEN_FORMAT = b"*2\r\n$6\r\nSTRLEN\r\n$16\r\n" + KEY_FORMAT + b"\r\n"


def measure_capacity(side: Side, values: Sequence[bytes], entries: int) -> int:
    """Return the memory in bytes that ``side`` needs for ``entries`` values."""
    with side.running(_UNPINNED) as server, connect(server.port):
        before_bytes = info_number(server.port, "used_memory")
        fill(server.port, values, entries)
        return info_number(server.port, "used_memory") - before_bytes


def measure_hit_rates(
    sides: Sequence[Side],
    traces: Sequence[Trace],
    values: Sequence[bytes],
    *,
    capacity_bytes: int,
    duration_s: float,
) -> list[list[float]]:
    """Return the hit rates in percent, by trace and then by side.

    All replays advance together over at least ``duration_s``, each on its own server. The traces must have
    the same length.
    """
    with contextlib.ExitStack() as stack:

        def start(side: Side, trace: Trace) -> _Replay:
            port = stack.enter_context(side.running(_UNPINNED)).port
            connection = stack.enter_context(connect(port))
            set_memory_limit(connection, port, capacity_bytes, POLICIES[side.kind.name])
            return _Replay(connection, trace, values)

        by_trace = [[start(side, trace) for side in sides] for trace in traces]
        replays = [replay for row in by_trace for replay in row]
        requests, start_s = len(traces[0].keys), time.monotonic()
        for position in range(0, requests, _BATCH_REQUESTS):
            for replay in replays:
                replay.send_reads(position)
            for replay in replays:
                replay.store_misses()
            time.sleep(max(0.0, start_s + duration_s * position / requests - time.monotonic()))
        return [[100 * (1 - replay.misses / requests) for replay in row] for row in by_trace]


class _Replay:
    """Reads a trace's keys in batches, and stores the values of the keys that missed."""

    def __init__(self, connection: Connection, trace: Trace, values: Sequence[bytes]) -> None:
        self._connection, self._trace, self._values = connection, trace, values
        self._batch: Sequence[int] = ()
        self._pending_writes = 0
        self.misses = 0

    def send_reads(self, position: int) -> None:
        self._connection.receive(self._pending_writes)
        self._batch = self._trace.keys[position : position + _BATCH_REQUESTS]
        self._connection.send(_STRLEN_FORMAT * len(self._batch) % tuple(self._batch))

    def store_misses(self) -> None:
        lengths: list[object] = []
        while len(lengths) < len(self._batch):
            lengths += self._connection.receive_available()
        # A key that misses twice in a batch counts once: without batching, its second read would be a hit.
        missed = list({key: None for key, length in zip(self._batch, lengths, strict=True) if length == 0})
        self._connection.send(b"".join(encode_sets(self._values, missed)))
        self._pending_writes = len(missed)
        self.misses += len(missed)
