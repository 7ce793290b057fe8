"""Benchmarks of the memcached protocol, with memcached itself as the peer."""

from typing import Literal

from pycluster.bench.definitions.kinds.base import Benchmark
from pycluster.bench.definitions.kinds.cluster import MemcachedFailover
from pycluster.bench.definitions.kinds.loads import MemcachedLoad
from pycluster.bench.definitions.kinds.memory import MemcachedHits, MemcachedItems
from pycluster.bench.definitions.kinds.metrics import LATENCIES, Metric, absolute, cpu_per_op, throughput


def _load_benchmark(
    command: Literal["get", "set", "mg", "ms"], pipeline: int, *, floor: float, target: float
) -> MemcachedLoad:
    return MemcachedLoad(
        name=f"memcached-{command}-p{pipeline}",
        title=f"memcached {command}, 100 B, pipeline {pipeline}, 50 clients, random keys",
        figures=(cpu_per_op(floor, target), throughput(), *LATENCIES),
        extra=True,
        command=command,
        pipeline=pipeline,
    )


MEMCACHED_BENCHMARKS: tuple[Benchmark, ...] = (
    *(_load_benchmark(command, 1, floor=1.0, target=0.7) for command in ("get", "set")),
    *(_load_benchmark(command, 16, floor=1.0, target=0.7) for command in ("get", "set")),
    *(_load_benchmark(command, 16, floor=0.8, target=0.5) for command in ("mg", "ms")),
    MemcachedItems(
        name="memcached-items",
        title="items that fit into the same memory, memcached protocol: key 30 B, values 50 B to 4 KiB",
        figures=(
            Metric(name="items", unit="items", better="higher", floor=1.1, target=1.3),
            Metric(name="resident", unit="MB"),
        ),
        extra=True,
    ),
    MemcachedHits(
        name="memcached-hits",
        title="hit rate with the same memory, memcached protocol: Zipf 1.0 with scans",
        figures=(
            Metric(name="hit rate", unit="%", better="higher", floor=1.0, target=1.05),
            Metric(name="resident", unit="MB"),
        ),
        extra=True,
    ),
    MemcachedFailover(
        name="memcached-kill",
        title="pymemcache clients on a cluster's memcached port, primary killed",
        figures=(absolute("longest wait", "ms", 500, 60), Metric(name="median wait", unit="ms")),
        extra=True,
    ),
)
