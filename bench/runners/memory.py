"""Runners for the memory overhead per key or collection member."""

import time

from pycluster.bench import processes
from pycluster.bench.definitions.kinds.memory import CollectionMemory, MemoryPerKey
from pycluster.bench.fill import fill
from pycluster.bench.runners.setup import Measurements, Setup
from pycluster.bench.runners.structures import fill_collections

SETTLE_INTERVAL_S = 0.2
SETTLE_CHECKS_MAX = 50


def measure_memory_per_key(benchmark: MemoryPerKey, setup: Setup) -> Measurements:
    keys = benchmark.keys_quick if setup.quick else benchmark.keys
    with setup.server() as server:
        before_bytes = settled_rss_bytes(server.pid)
        fill(
            server.port,
            keys=keys,
            key_size=benchmark.key_size,
            value_size=benchmark.value_size,
            expire_s=benchmark.expire_s,
        )
        grown_bytes = settled_rss_bytes(server.pid) - before_bytes
    return {"overhead per key": grown_bytes / keys - benchmark.key_size - benchmark.value_size}


def measure_collection_memory(benchmark: CollectionMemory, setup: Setup) -> Measurements:
    with setup.server() as server:
        before_bytes = settled_rss_bytes(server.pid)
        count, payload_bytes = fill_collections(benchmark, server, quick=setup.quick)
        grown_bytes = settled_rss_bytes(server.pid) - before_bytes
    return {"overhead": (grown_bytes - payload_bytes) / count}


def settled_rss_bytes(pid: int) -> int:
    """Return the RSS once it is stable, since tables may still be resizing and buffers being freed."""
    last_bytes = -1
    for _ in range(SETTLE_CHECKS_MAX):
        rss_bytes = processes.memory_use(pid).rss_bytes
        if rss_bytes == last_bytes:
            break
        last_bytes = rss_bytes
        time.sleep(SETTLE_INTERVAL_S)
    return last_bytes
