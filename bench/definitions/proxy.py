"""Benchmarks of the proxy. Those that compare it with twemproxy start twemproxy themselves."""

from pycluster.bench.definitions.kinds.base import Benchmark
from pycluster.bench.definitions.kinds.metrics import Metric, absolute
from pycluster.bench.definitions.kinds.proxy import (
    ProxyCapacity,
    ProxyCpu,
    ProxyFailover,
    ProxyIdleConnections,
    ProxyLatency,
    ProxyNodeCpu,
    ProxyPortKind,
)


def _documented(unit: str, *names: str) -> tuple[Metric, ...]:
    return tuple(Metric(name=name, unit=unit, is_documented=True) for name in names)


def _cpu_benchmark(name: str, port: ProxyPortKind, pipeline: int, floor: float = 0.8) -> ProxyCpu:
    command = {
        "proxy": "GET",
        "redis": "GET at a Redis port",
        "cache": "GET at a cache port",
        "memcached_proxy": "memcached get",
    }[port]
    shards = "one shard" if port == "redis" else "three shards"
    return ProxyCpu(
        name=name,
        title=f"proxy's CPU per {command}, 100 B, pipeline {pipeline}, 50 clients, {shards}",
        figures=(
            absolute("relative to twemproxy", "x", floor, 0.5),
            *_documented("us", "proxy", "twemproxy"),
        ),
        port=port,
        pipeline=pipeline,
    )


PROXY_BENCHMARKS: tuple[Benchmark, ...] = (
    _cpu_benchmark("proxy-get-p1", "proxy", 1),
    _cpu_benchmark("proxy-get-p16", "proxy", 16),
    _cpu_benchmark("proxy-redis-port-get-p1", "redis", 1, floor=0.9),
    _cpu_benchmark("proxy-redis-port-get-p16", "redis", 16, floor=0.5),
    _cpu_benchmark("proxy-cache-port-get-p1", "cache", 1, floor=0.9),
    _cpu_benchmark("proxy-cache-port-get-p16", "cache", 16, floor=0.5),
    _cpu_benchmark("proxy-memcached-get-p1", "memcached_proxy", 1),
    ProxyNodeCpu(
        name="proxy-node-cpu",
        title="nodes' CPU per GET, 100 B, pipeline 1, 50 clients, three shards",
        figures=(
            absolute("relative to direct", "x", 0.5, 0.25),
            *_documented("us", "through the proxy", "direct"),
        ),
    ),
    ProxyLatency(
        name="proxy-latency",
        title="p50 latency that the proxy adds to a GET, one client",
        figures=(absolute("relative to twemproxy", "x", 1.0, 0.7), *_documented("us", "proxy", "twemproxy")),
    ),
    ProxyIdleConnections(
        name="proxy-idle",
        title="proxy's RSS per idle connection, 10,000 connections",
        figures=(absolute("proxy", "KiB", 8, 2), *_documented("KiB", "twemproxy")),
    ),
    ProxyCapacity(
        name="proxy-capacity",
        title="data that one proxy port accepts, relative to the sum of three primaries' limits",
        figures=(
            Metric(name="used memory", unit="x", better="higher", limits="value", floor=0.9, target=0.97),
            Metric(name="keys and values", unit="x", better="higher", is_documented=True),
        ),
    ),
    ProxyFailover(
        name="proxy-kill",
        title="100 primary kills, then 3 to 5 to 3 shards, acknowledged mode, clients without retries",
        figures=(
            absolute("errors", "requests", 0, 0),
            absolute("duplicated", "writes", 0, 0),
            absolute("lost", "writes", 0, 0),
            absolute("longest wait", "ms", 200, 60),
            *_documented("ms", "median wait after a kill", "longest wait while resharding"),
            Metric(name="acknowledged", unit="writes", better="higher"),
        ),
    ),
)
