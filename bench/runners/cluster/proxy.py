"""Runners for the proxy's CPU time, latency, memory and capacity."""

import contextlib
import itertools
import resource
import statistics
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from typing import Any, Literal

import attrs

from pycluster.bench import _loadgen, processes
from pycluster.bench.definitions.kinds import (
    KEY_RANGE,
    ProxyCapacity,
    ProxyCpu,
    ProxyIdleConnections,
    ProxyLaps,
    ProxyLatency,
    ProxyNodeCpu,
)
from pycluster.bench.fill import fill
from pycluster.bench.load import LoadReport
from pycluster.bench.runners.cluster.lifecycle import PRIMARIES
from pycluster.bench.runners.memcached import MEMORY_MB, running_memcached
from pycluster.bench.runners.setup import Measurements, Setup
from pycluster.bench.servers import BenchError, Server, info, pinned_to_core, server_kind, server_pid
from pycluster.bench.twemproxy import running_twemproxy
from pycluster.bench.wire import Connection, encode
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.directory.records import lock_holder
from pycluster.supervisor.testing.local_cluster import LocalCluster

Protocol = Literal["redis", "memcached"]

VALUE_BYTES = 100
LARGE_VALUE = "v" * 1_024
WRITES_PER_BATCH = 100
SPARE_FILES = 1_000


@attrs.frozen
class _Deployment:
    """A running proxy and the servers behind it."""

    proxy: Server
    backends: Sequence[Server]

    def pin(self, *, proxy: int | None, backends: int | None) -> None:
        """Pin the proxy and its servers to the given cores."""
        processes.pin(self.proxy.pid, proxy)
        for each in self.backends:
            processes.pin(each.pid, backends)


def measure_proxy_cpu(benchmark: ProxyCpu, setup: Setup) -> Measurements:
    """Alternate the same load between the two proxies. Their servers share the load generator's core."""
    protocol = benchmark.protocol
    with _pycluster(setup, protocol) as subject, _twemproxy(setup, protocol) as peer:
        laps = []
        for each in (subject, peer):
            each.pin(proxy=setup.cores.server, backends=setup.cores.load)
            port = each.proxy.port
            _run_load(port, protocol=protocol, ops=KEY_RANGE, reads=0, distribution="sequential", pipeline=16)
            laps.append(partial(_cpu_lap, [each.proxy], port, protocol=protocol, pipeline=benchmark.pipeline))
        return _alternate(benchmark, setup, ("relative to twemproxy", "proxy", "twemproxy"), *laps)


def measure_node_cpu(benchmark: ProxyNodeCpu, setup: Setup) -> Measurements:
    """Alternate the same load between the proxy, on the load generator's core, and direct connections."""
    with _pycluster(setup) as subject:
        subject.pin(proxy=setup.cores.load, backends=setup.cores.server)
        fill(subject.proxy.port, keys=KEY_RANGE, value_size=VALUE_BYTES)
        return _alternate(
            benchmark,
            setup,
            ("relative to direct", "through the proxy", "direct"),
            partial(_cpu_lap, subject.backends, subject.proxy.port),
            partial(_cpu_lap, subject.backends, subject.backends[0].port, cluster=True),
        )


def measure_proxy_latency(benchmark: ProxyLatency, setup: Setup) -> Measurements:
    """Alternate between the two proxies, each on the same core as its servers. The client reads one key."""
    with _pycluster(setup) as subject, _twemproxy(setup) as peer:
        laps = []
        for each in (subject, peer):
            each.pin(proxy=setup.cores.server, backends=setup.cores.server)
            fill(each.proxy.port, keys=1, value_size=VALUE_BYTES)
            [owner] = (server for server in each.backends if "db0" in info(server.port, "keyspace"))
            laps.append(partial(_added_latency_lap, each.proxy.port, owner.port))
        return _alternate(benchmark, setup, ("relative to twemproxy", "proxy", "twemproxy"), *laps)


def measure_idle_connections(benchmark: ProxyIdleConnections, setup: Setup) -> Measurements:
    """Measure each proxy's RSS growth per connection that has run one GET and stays open."""
    count = benchmark.connections_quick if setup.quick else benchmark.connections
    files = count + SPARE_FILES
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    if hard < files:
        raise BenchError(f"this row needs {files} open files, but the hard limit is {hard} (ulimit -Hn)")
    # The proxies inherit the limit.
    resource.setrlimit(resource.RLIMIT_NOFILE, (max(soft, files), hard))
    with _pycluster(setup, maxclients=str(files)) as subject, _twemproxy(setup) as peer:
        return {
            "proxy": _kib_per_connection(subject.proxy, count),
            "twemproxy": _kib_per_connection(peer.proxy, count),
        }


def measure_proxy_capacity(benchmark: ProxyCapacity, setup: Setup) -> Measurements:
    """Write new keys through the proxy until the first primary is full. No key is evicted."""
    limit = benchmark.maxmemory_bytes_quick if setup.quick else benchmark.maxmemory_bytes
    with _pycluster(setup, **{"maxmemory": str(limit), "maxmemory-policy": "noeviction"}) as subject:
        empty_bytes = _used_memory(subject.backends)
        requests = (encode(("SET", _key(number), LARGE_VALUE)) for number in itertools.count())
        try:
            with Connection(subject.proxy.port) as connection:
                connection.run_batches(requests, WRITES_PER_BATCH)
        except BenchError as exc:
            if "OOM" not in str(exc):
                raise
        with Connection(subject.proxy.port) as connection:
            connection.send(encode(("DBSIZE",)))
            keys = connection.sum_replies(1)
        return {
            "used memory": (_used_memory(subject.backends) - empty_bytes) / (PRIMARIES * limit),
            "keys and values": keys * (len(_key(0)) + len(LARGE_VALUE)) / (PRIMARIES * limit),
        }


def _alternate(
    benchmark: ProxyLaps, setup: Setup, names: tuple[str, str, str], *laps: Callable[[float], float]
) -> Measurements:
    """Run two laps in alternating order. ``names`` label the median ratio and the median of each lap."""
    results: dict[Callable[[float], float], list[float]] = {lap: [] for lap in laps}
    with pinned_to_core(setup.cores.load):
        for lap in laps:
            lap(benchmark.lap_s)  # warms up caches and connections; discarded
        for turn in range(benchmark.laps_quick if setup.quick else benchmark.laps):
            for lap in reversed(laps) if turn % 2 else laps:
                results[lap].append(lap(benchmark.lap_s))
    ratios = [subject / baseline for subject, baseline in zip(*results.values(), strict=True)]
    return dict(zip(names, map(statistics.median, (ratios, *results.values())), strict=True))


def _cpu_lap(measured: Sequence[Server], port: int, duration_s: float, **options: Any) -> float:
    """Return the total CPU time of the ``measured`` processes per read, in microseconds."""
    before_ns = sum(processes.cpu_ns(each.pid) for each in measured)
    report = _run_load(port, duration_s=duration_s, writes=0, **options)
    return (sum(processes.cpu_ns(each.pid) for each in measured) - before_ns) / report["ops_done"] / 1_000


def _added_latency_lap(proxy_port: int, server_port: int, duration_s: float) -> float:
    """Return the p50 latency through the proxy minus that of a direct connection, in microseconds."""
    proxied, direct = (
        _run_load(port, duration_s=duration_s / 2, writes=0, connections=1, keys=1, spin=True)
        for port in (proxy_port, server_port)
    )
    return proxied["latency"]["p50_us"] - direct["latency"]["p50_us"]


def _run_load(port: int, *, cluster: bool = False, **options: Any) -> LoadReport:
    report = _loadgen.run("127.0.0.1", port, value_size=VALUE_BYTES, cluster=cluster, **options)
    if report["errors"] or report["misses"]:
        raise BenchError(f"the load on port {port} got errors {report['errors']}, {report['misses']} misses")
    return report


def _kib_per_connection(proxy: Server, count: int) -> float:
    fill(proxy.port, keys=count, value_size=VALUE_BYTES)
    before = processes.memory_use(proxy.pid).rss_bytes
    with contextlib.ExitStack() as stack:
        for number in range(count):
            stack.enter_context(Connection(proxy.port)).run([("GET", _key(number))])
        return (processes.memory_use(proxy.pid).rss_bytes - before) / count / 1_024


def _key(number: int) -> str:
    """Return the key that the load generator uses for ``number``."""
    return f"key:{number:012}"


def _used_memory(servers: Sequence[Server]) -> int:
    return sum(int(info(each.port, "memory")["used_memory"]) for each in servers)


@contextlib.contextmanager
def _pycluster(setup: Setup, protocol: Protocol = "redis", /, **settings: str) -> Iterator[_Deployment]:
    """Run a cluster without replicas, with a proxy that serves ``protocol``."""
    is_redis = protocol == "redis"
    with LocalCluster(
        nodes=PRIMARIES,
        replicas=0,
        settings=settings,
        proxy_port=0 if is_redis else None,
        memcached_proxy_port=None if is_redis else 0,
    ) as cluster:
        nodes = [Server(kind=setup.kind, port=port, pid=server_pid(port)) for _, port in cluster.addresses]
        _host, port = cluster.proxy_address if is_redis else cluster.memcached_proxy_address
        if (process := lock_holder(ClusterDirectory(cluster.directory).proxy_pid_file)) is None:
            raise BenchError("the proxy is not running")
        yield _Deployment(Server(kind=setup.kind, port=port, pid=process.pid), nodes)


@contextlib.contextmanager
def _twemproxy(setup: Setup, protocol: Protocol = "redis") -> Iterator[_Deployment]:
    """Run twemproxy in front of as many Valkey or memcached servers as the cluster has primaries."""
    is_redis = protocol == "redis"
    peer = attrs.evolve(setup, kind=server_kind("valkey" if is_redis else "memcached"))
    start = peer.server if is_redis else partial(running_memcached, peer, MEMORY_MB)
    with contextlib.ExitStack() as stack:
        backends = [stack.enter_context(start()) for _ in range(PRIMARIES)]
        yield _Deployment(stack.enter_context(running_twemproxy(backends, is_redis=is_redis)), backends)
