"""Benchmarks of the README's cluster at each kind of port, compared with a server that has one replica."""

import attrs

from pycluster.bench.definitions.exchanges import EXCHANGE_BENCHMARKS
from pycluster.bench.definitions.kinds.base import Benchmark
from pycluster.bench.definitions.kinds.metrics import Metric, absolute, cpu_per_op, throughput
from pycluster.bench.definitions.kinds.ports import PortsIdle, PortsLoad, PortsMemory, per_port


def _microseconds(name: str) -> Metric:
    return Metric(name=name, unit="us", is_documented=True)


_KEYS = 20_000
_RATE = attrs.evolve(throughput(), is_documented=True)
_FULL_LOAD = PortsLoad(
    name="ports-latency",
    title="open loop 100,000/s, 12 connections, 50 B keys, 1 KiB values, 10 reads per write",
    figures=(
        *per_port(attrs.evolve(_microseconds("p50"), limits="value"), (300, 300)),
        *per_port(_microseconds("p99"), target=1.0),
        *per_port(_RATE),
    ),
    rate=100_000,
    # With 50 connections, each request needs its own system calls, which saturate the load generator.
    connections=12,
    keys=_KEYS,
    key_size=50,
    value_size=1_024,
    reads=10,
    writes=1,
    lap_s=0.5,
)


def _partial_load(rate: int) -> PortsLoad:
    metrics = (_microseconds("p50"), _microseconds("p99"), cpu_per_op(), _RATE)
    return attrs.evolve(
        _FULL_LOAD,
        name=f"ports-open-{rate // 1_000}k",
        title=_FULL_LOAD.title.replace("100,000/s", f"{rate:,}/s"),
        figures=tuple(each for metric in metrics for each in per_port(metric)),
        rate=rate,
    )


PORTS_BENCHMARKS: tuple[Benchmark, ...] = (
    PortsLoad(
        name="ports-redis-py",
        title="GET 100 B with redis-py, one client",
        figures=per_port(_microseconds("time"), (1.2, 1.4), 1.0),
        client="redis-py",
    ),
    PortsLoad(
        name="ports-lpush",
        title="LPUSH 100 B with redis-py, one client",
        figures=per_port(_microseconds("time"), (1.5, None), 1.0),
        client="redis-py",
        reads=0,
        writes=1,
    ),
    PortsLoad(
        name="ports-get-one",
        title="GET 100 B, pipeline 1, one client",
        figures=(*per_port(cpu_per_op(), (1.7, 2.0), 1.5), *per_port(throughput())),
    ),
    PortsLoad(
        name="ports-get-50",
        title="GET 100 B, pipeline 1, 50 clients",
        figures=(*per_port(cpu_per_op(), (1.3, 1.5), 1.0), *per_port(throughput())),
        connections=50,
        keys=_KEYS,
    ),
    PortsLoad(
        name="ports-set-p16",
        title="SET 100 B, pipeline 16, 50 clients",
        figures=(*per_port(_RATE, (1.2, 1.0), 1.5), *per_port(cpu_per_op())),
        connections=50,
        keys=_KEYS,
        pipeline=16,
        reads=0,
        writes=1,
    ),
    PortsLoad(
        name="ports-connect",
        title="connect, GET 100 B and close, one client",
        figures=per_port(cpu_per_op(), (2.5, 2.0), 1.3),
        client="reconnecting",
    ),
    PortsLoad(
        name="ports-set-500k",
        title="SET 500 kB, pipeline 1, one client",
        figures=per_port(_RATE, (0.7, 0.7), 0.9),
        value_size=500_000,
        reads=0,
        writes=1,
    ),
    _FULL_LOAD,
    *map(_partial_load, (10_000, 20_000, 50_000)),
    *EXCHANGE_BENCHMARKS,
    PortsIdle(
        name="ports-idle",
        title="all processes without clients",
        figures=(absolute("CPU", "%", 2.5, 1.5), Metric(name="PSS", unit="MB", is_documented=True)),
    ),
    PortsMemory(
        name="ports-memory",
        title="keys and values per GB of PSS of all processes, 1,000,000 keys of 50 B + 1 KiB, one replica",
        figures=per_port(Metric(name="data per GB", unit="MB", better="higher", is_documented=True)),
    ),
)
