"""Runners for the memcached protocol, on a standalone node and on single-threaded memcached."""

import contextlib
from collections.abc import Iterator
from functools import partial

import attrs

from pycluster.bench.definitions.kinds.loads import KEY_RANGE, MemcachedLoad
from pycluster.bench.runners.laps import Lap, connect_load
from pycluster.bench.runners.setup import Setup
from pycluster.bench.servers import Server, running_process, send_inline
from pycluster.supervisor.changes.checks.ports import find_free_port_range

MEMORY_MB = 1_024
"""Enough to hold all values of a load without eviction."""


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
