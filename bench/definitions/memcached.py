"""Benchmarks of the memcached protocol, with memcached itself as the peer."""

from typing import Literal

from pycluster.bench.definitions.kinds.base import Benchmark
from pycluster.bench.definitions.kinds.loads import MemcachedLoad
from pycluster.bench.definitions.kinds.metrics import LATENCIES, cpu_per_op, throughput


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
)
