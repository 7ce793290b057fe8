"""Benchmark types for the proxy."""

from typing import Literal

import attrs

from pycluster.bench.definitions.kinds.base import PyclusterBenchmark

type ProxyPortKind = Literal["proxy", "redis", "cache", "memcached_proxy"]
"""A port that the proxy serves, named as in the arguments of `LocalCluster`."""


@attrs.frozen(kw_only=True)
class ProxyBenchmark(PyclusterBenchmark):
    """A benchmark of the proxy in front of three shards."""

    extra: bool = True
    fresh_rounds_max: int = 1


@attrs.frozen(kw_only=True)
class ProxyCpu(ProxyBenchmark):
    """The proxy's CPU time per read from 50 clients, relative to twemproxy's."""

    port: ProxyPortKind
    pipeline: int


@attrs.frozen(kw_only=True)
class ProxyNodeCpu(ProxyBenchmark):
    """The nodes' CPU time per GET from 50 unpipelined clients: through the proxy, relative to direct."""


@attrs.frozen(kw_only=True)
class ProxyLatency(ProxyBenchmark):
    """The p50 latency that the proxy adds for one client, relative to the latency that twemproxy adds."""


@attrs.frozen(kw_only=True)
class ProxyIdleConnections(ProxyBenchmark):
    """RSS growth of the proxy, and of twemproxy, per idle connection."""

    connections: int = 10_000
    connections_quick: int = 2_000


@attrs.frozen(kw_only=True)
class ProxyCapacity(ProxyBenchmark):
    """Data stored through the proxy until the first OOM error. ``maxmemory_bytes`` limits each primary."""

    maxmemory_bytes: int = 256 << 20
    maxmemory_bytes_quick: int = 32 << 20


@attrs.frozen(kw_only=True)
class ProxyFailover(ProxyBenchmark):
    """Errors, duplicates and waits of clients without retries during ``times`` kills and a resharding."""

    times: int = 100
    times_quick: int = 6
