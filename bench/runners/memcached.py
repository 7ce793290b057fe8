"""Runners for the memcached protocol, on a standalone node and on single-threaded memcached."""

import contextlib
from collections.abc import Iterator
from functools import partial

import attrs

from pycluster.bench import processes
from pycluster.bench.definitions.kinds.loads import KEY_RANGE, MemcachedLoad
from pycluster.bench.definitions.kinds.memory import MemcachedHits, MemcachedItems
from pycluster.bench.hitrate.traces import mixed_bytes, scanned_zipf
from pycluster.bench.memcached_wire import MemcachedConnection
from pycluster.bench.runners.laps import Lap, connect_load
from pycluster.bench.runners.setup import Measurements, Setup
from pycluster.bench.servers import Server, running_process, send_inline
from pycluster.supervisor.changes.checks.ports import find_free_port_range

MEMORY_MB = 1_024
"""Enough to hold all values of a load without eviction."""
OVERFILL_FACTOR = 3
KEYS_PER_BATCH = 50
VALUE = b"v" * 1_000


@contextlib.contextmanager
def memcached_laps(benchmark: MemcachedLoad, setup: Setup) -> Iterator[Lap]:
    """Yield a lap of the load on a fresh, prefilled server."""
    reads = benchmark.command in ("get", "mg")
    is_meta = benchmark.command in ("mg", "ms")
    with running_memcached(setup, MEMORY_MB) as server:
        connect = partial(connect_load, server.port, [server])
        connect(ops=KEY_RANGE, reads=0, distribution="sequential", pipeline=100, protocol="memcached")()
        run = connect(
            pipeline=benchmark.pipeline,
            reads=int(reads),
            writes=int(not reads),
            protocol="memcached-meta" if is_meta else "memcached",
        )
        yield lambda _turn: run()


def measure_retained_items(benchmark: MemcachedItems, setup: Setup) -> Measurements:
    """Store more data than the cache can hold, and count the items that remain."""
    memory_mb = benchmark.memory_mb_quick if setup.quick else benchmark.memory_mb
    with running_memcached(setup, memory_mb) as server, MemcachedConnection(server.port) as connection:
        key, stored_bytes = 0, 0
        while stored_bytes < OVERFILL_FACTOR * memory_mb << 20:
            sizes = {f"{each:030}".encode(): mixed_bytes(each) for each in range(key, key + KEYS_PER_BATCH)}
            connection.store((name, b"v" * size) for name, size in sizes.items())
            key, stored_bytes = key + KEYS_PER_BATCH, stored_bytes + sum(sizes.values())
        items = int(connection.stats()["curr_items"])
        return {"items": items, "resident": processes.memory_use(server.pid).rss_bytes / 1e6}


def measure_memcached_hit_rate(benchmark: MemcachedHits, setup: Setup) -> Measurements:
    """Measure the hit rate of a cache-aside workload: get keys and store the ones that miss."""
    memory_mb = benchmark.memory_mb_quick if setup.quick else benchmark.memory_mb
    # About four times as many keys as the cache can hold.
    keys = scanned_zipf(1.0, keys=memory_mb * 3_500, requests=memory_mb * 35_000)
    hits = 0
    with running_memcached(setup, memory_mb) as server, MemcachedConnection(server.port) as connection:
        for start in range(0, len(keys), KEYS_PER_BATCH):
            requested = [b"key:%026d" % key for key in keys[start : start + KEYS_PER_BATCH]]
            found = connection.fetch(requested)
            hits += sum(name in found for name in requested)
            connection.store((name, VALUE) for name in dict.fromkeys(requested) if name not in found)
        resident = processes.memory_use(server.pid).rss_bytes / 1e6
    return {"hit rate": 100 * hits / len(keys), "resident": resident}


@contextlib.contextmanager
def running_memcached(setup: Setup, memory_mb: int) -> Iterator[Server]:
    """Run a cache with ``memory_mb`` of memory and yield it with its memcached port. Raises `BenchError`."""
    port = find_free_port_range(1)
    if setup.kind.name == "pycluster":
        limits = ("--maxmemory", f"{memory_mb}mb", "--maxmemory-policy", "allkeys-s3fifo")
        with setup.server("--memcached-port", str(port), *limits) as node:
            yield attrs.evolve(node, port=port)
        return
    argv = [*setup.kind.argv, "-l", "127.0.0.1", "-p", str(port), "-U", "0", "-u", "nobody"]
    argv += ["-t", "1", "-m", str(memory_mb), "-c", "1024"]
    with running_process(
        "memcached",
        argv,
        lambda: send_inline(port, b"version").startswith(b"VERSION"),
        core=setup.cores.server,
    ) as pid:
        yield Server(kind=setup.kind, port=port, pid=pid)
