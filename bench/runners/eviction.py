"""Runner for writes of new keys to a full cache."""

from statistics import fmean

from pycluster.bench import _loadgen, processes
from pycluster.bench.definitions.kinds import FullCache
from pycluster.bench.runners.setup import Measurements, Setup
from pycluster.bench.servers import BenchError, Server

# Large enough that a random key almost never repeats, so every key is new.
KEY_RANGE = 1_000_000_000
KEY_BYTES = 16
CONNECTIONS = 50
PIPELINE = 16
PASSES_PER_ROUND = 10
"""The two caches alternate this many times, because the machine's speed varies from second to second."""
PEER_POLICY = "allkeys-lru"
"""Peers run this policy, which is the baseline for every measured policy."""


def measure_full_cache(benchmark: FullCache, setup: Setup) -> Measurements:
    """Compare writes of new keys to an empty cache and to a cache that has been filled twice over."""
    policy = benchmark.policy if setup.kind.name == "pycluster" else PEER_POLICY
    limit_bytes = benchmark.maxmemory_bytes_quick if setup.quick else benchmark.maxmemory_bytes
    # Few enough keys to fit without eviction, whatever the server's per-key overhead.
    ops = limit_bytes // (2 * (KEY_BYTES + benchmark.value_size))
    options = ("--maxmemory", str(limit_bytes), "--maxmemory-policy", policy)
    with setup.server(*options) as empty, setup.server(*options) as full:
        _measure_write_cpu_us(full, benchmark, ops=4 * ops, seed=PASSES_PER_ROUND + 1)
        samples = [
            [
                _measure_write_cpu_us(server, benchmark, ops=ops // PASSES_PER_ROUND, seed=turn + 1)
                for server in (empty, full)
            ]
            for turn in range(PASSES_PER_ROUND)
        ]
    empty_us, full_us = map(fmean, zip(*samples, strict=True))
    return {"cpu per op": full_us, "by an empty one": full_us / empty_us}


def _measure_write_cpu_us(server: Server, benchmark: FullCache, *, ops: int, seed: int) -> float:
    """Write ``ops`` keys and return the server's CPU time per write, in microseconds."""
    before_ns = processes.cpu_ns(server.pid)
    report = _loadgen.run(
        "127.0.0.1",
        server.port,
        ops=ops,
        keys=KEY_RANGE,
        key_size=KEY_BYTES,
        value_size=benchmark.value_size,
        reads=0,
        writes=1,
        connections=CONNECTIONS,
        pipeline=PIPELINE,
        cluster=False,
        seed=seed,
    )
    if report["ops_done"] != ops:
        raise BenchError(f"{server.kind.name} stored {report['ops_done']} of {ops} keys: {report['errors']}")
    return (processes.cpu_ns(server.pid) - before_ns) / ops / 1000
