"""The number of values that fit into a gigabyte of RSS."""

from collections.abc import Sequence

from pycluster.bench.compression.sides import Side, count_keys, fill
from pycluster.bench.runners.memory import settled_rss_bytes
from pycluster.bench.runners.setup import Cores, Measurements

DATA_BYTES = 200e6
_GIGABYTE = 1e9


def measure_memory(side: Side, values: Sequence[bytes], cores: Cores, scale: float) -> Measurements:
    """Fill a fresh server, and extrapolate the growth of its RSS to a process of one gigabyte."""
    keys = count_keys(values, DATA_BYTES * scale)
    with side.running(cores) as server:
        idle_bytes = settled_rss_bytes(server.pid)
        fill(server.port, values, keys)
        full_bytes = settled_rss_bytes(server.pid)
    return {
        "values per GB": keys * (_GIGABYTE - idle_bytes) / (full_bytes - idle_bytes),
        "RSS": full_bytes / 1e6,
    }
