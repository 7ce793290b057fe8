"""Benchmarks of the memcached protocol, with memcached itself as the peer."""

from typing import Literal

from pycluster.bench.rows.kinds import (
    AnyWork,
    Figure,
    MemcachedFailover,
    MemcachedHits,
    MemcachedItems,
    MemcachedLoad,
)


def _load(
    command: Literal["get", "set", "mg", "ms"], pipeline: int, *, floor: float, target: float
) -> MemcachedLoad:
    requests = 2_000_000 if pipeline > 1 else 250_000
    return MemcachedLoad(
        name=f"memcached-{command}-p{pipeline}",
        title=f"memcached {command}, 100 B, pipeline {pipeline}, 50 clients, random keys",
        figures=(
            Figure(name="cpu per op", unit="us", floor=floor, target=target),
            Figure(name="throughput", unit="op/s", better="higher"),
            Figure(name="p50", unit="us"),
            Figure(name="p99", unit="us"),
        ),
        extra=True,
        command=command,
        pipeline=pipeline,
        requests=requests,
        requests_quick=requests // 20,
    )


MEMCACHED_WORKS: tuple[AnyWork, ...] = (
    *(_load(command, 1, floor=1.0, target=0.7) for command in ("get", "set")),
    *(_load(command, 16, floor=1.0, target=0.7) for command in ("get", "set")),
    *(_load(command, 16, floor=0.8, target=0.5) for command in ("mg", "ms")),
    MemcachedItems(
        name="memcached-items",
        title="items that fit into the same memory, memcached protocol: key 30 B, values 50 B to 4 KiB",
        figures=(
            Figure(name="items", unit="items", better="higher", floor=1.1, target=1.3),
            Figure(name="resident", unit="MB"),
        ),
        extra=True,
    ),
    MemcachedHits(
        name="memcached-hits",
        title="hit rate with the same memory, memcached protocol: Zipf 1.0 with scans",
        figures=(
            Figure(name="hit rate", unit="%", better="higher", floor=1.0, target=1.05),
            Figure(name="resident", unit="MB"),
        ),
        extra=True,
    ),
    MemcachedFailover(
        name="memcached-kill",
        title="pymemcache clients on a cluster's memcached port, primary killed",
        figures=(
            Figure(name="longest wait", unit="ms", limits="value", floor=500, target=60),
            Figure(name="median wait", unit="ms"),
        ),
        extra=True,
    ),
)
