"""Runner for many clients writing large values to a full cache."""

from concurrent.futures import ThreadPoolExecutor

import hiredis

from pycluster.bench.definitions.kinds.memory import WriteStorm
from pycluster.bench.fill import fill
from pycluster.bench.runners.setup import Measurements, Setup
from pycluster.bench.servers import info
from pycluster.bench.wire import Connection, encode

SMALL_VALUE_BYTES = 200


def measure_write_storm(benchmark: WriteStorm, setup: Setup) -> Measurements:
    """Fill the cache with small values, write large ones, and report the peak memory usage."""
    options = ("--maxmemory", str(benchmark.maxmemory_bytes), "--maxmemory-policy", "allkeys-lru")
    count = benchmark.values_quick if setup.quick else benchmark.values
    with setup.server(*options) as server:
        fill(server.port, keys=benchmark.maxmemory_bytes // SMALL_VALUE_BYTES, value_size=SMALL_VALUE_BYTES)

        def write(client: int) -> int:
            """Write values sequentially and return the number of rejected writes."""
            with Connection(server.port) as connection:
                value = "x" * benchmark.size_bytes
                keys = (f"large:{client}:{number}" for number in range(count))
                replies = [connection.call(encode(("SET", key, value))) for key in keys]
            return sum(isinstance(reply, hiredis.ReplyError) for reply in replies)

        with ThreadPoolExecutor(benchmark.clients) as pool:
            refused = sum(pool.map(write, range(benchmark.clients)))
        peak_bytes = int(info(server.port, "memory")["used_memory_peak"])
    return {
        "above maxmemory": 100 * max(peak_bytes / benchmark.maxmemory_bytes - 1, 0.0),
        "refused": float(refused),
    }
