"""The longest pause while a node trains dictionaries, and compresses or decompresses all its values."""

import time
from collections.abc import Sequence

from pycluster.bench.compression.sides import Side, count_keys, fill, wait_for_compression
from pycluster.bench.probe import PROBE_RUN_S, longest_wait_ms
from pycluster.bench.runners.setup import Cores, Measurements
from pycluster.bench.wire import execute, info_number

DATA_BYTES = 50e6
SLICE, BUSY, IDLE = "longest slice", "longest GET", "longest GET without background work"
_COMMANDS = (
    ("DEBUG", "COMPRESSION-ROTATE"),
    ("CONFIG", "SET", "value-compression", "no"),
    ("CONFIG", "SET", "value-compression", "yes"),
)


def measure_pauses(side: Side, values: Sequence[bytes], cores: Cores, scale: float) -> Measurements:
    """Rotate the dictionary and switch compression off and on, while a client reads. Times are in ms.

    The client then reads from the idle node for the same time, which shows the machine's own pauses.
    """
    with side.running(cores) as server:

        def reencode_all() -> None:
            for command in _COMMANDS:
                execute(server.port, command)
                wait_for_compression(server.port)

        fill(server.port, values, count_keys(values, DATA_BYTES * scale))
        start_s = time.monotonic()
        busy_ms = longest_wait_ms(server.port, reencode_all, after_s=PROBE_RUN_S)
        idle_ms = longest_wait_ms(server.port, lambda: None, after_s=time.monotonic() - start_s)
        slice_us = info_number(server.port, "value_compression_slice_max_us")
    return {SLICE: slice_us / 1_000, BUSY: busy_ms, IDLE: idle_ms}
