"""Runners for the proxy's CPU time, latency, memory and capacity."""

import contextlib
import itertools
import resource
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from typing import Any

import attrs

from pycluster.bench import processes
from pycluster.bench.definitions.kinds.loads import KEY_RANGE
from pycluster.bench.definitions.kinds.proxy import (
    ProxyCapacity,
    ProxyCpu,
    ProxyIdleConnections,
    ProxyLatency,
    ProxyNodeCpu,
    ProxyPortKind,
)
from pycluster.bench.errors import BenchError
from pycluster.bench.fill import fill
from pycluster.bench.runners.cluster.lifecycle import PRIMARIES, InstalledCluster
from pycluster.bench.runners.laps import Lap, alternate, connect_load
from pycluster.bench.runners.memcached import MEMORY_MB, running_memcached
from pycluster.bench.runners.setup import Measurements, Setup
from pycluster.bench.servers import Server, info, server_kind
from pycluster.bench.twemproxy import running_twemproxy
from pycluster.bench.wire import Connection, encode
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.directory.records import lock_holder

LAP_S = 0.2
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


@contextlib.contextmanager
def proxy_cpu_laps(benchmark: ProxyCpu, setup: Setup) -> Iterator[Lap]:
    """Alternate the same load between the two proxies. Their servers share the load generator's core."""
    protocol = "memcached" if benchmark.port == "memcached_proxy" else "redis"
    with _pycluster(setup, benchmark.port) as subject, _twemproxy(setup, benchmark.port) as peer:
        sides = []
        for each in (subject, peer):
            each.pin(proxy=setup.cores.server, backends=setup.cores.load)
            port = each.proxy.port
            connect_load(
                port, [], protocol=protocol, ops=KEY_RANGE, reads=0, distribution="sequential", pipeline=16
            )()
            sides.append(_connect_cpu([each.proxy], port, protocol=protocol, pipeline=benchmark.pipeline))
        yield partial(_compare, ("relative to twemproxy", "proxy", "twemproxy"), sides)


@contextlib.contextmanager
def node_cpu_laps(benchmark: ProxyNodeCpu, setup: Setup) -> Iterator[Lap]:
    """Alternate the same load between the proxy, on the load generator's core, and direct connections."""
    with _pycluster(setup) as subject:
        subject.pin(proxy=setup.cores.load, backends=setup.cores.server)
        fill(subject.proxy.port, keys=KEY_RANGE, value_size=VALUE_BYTES)
        sides = [
            _connect_cpu(subject.backends, subject.proxy.port),
            _connect_cpu(subject.backends, subject.backends[0].port, cluster=True),
        ]
        yield partial(_compare, ("relative to direct", "through the proxy", "direct"), sides)


@contextlib.contextmanager
def proxy_latency_laps(benchmark: ProxyLatency, setup: Setup) -> Iterator[Lap]:
    """Alternate between the two proxies, each on the same core as its servers. The client reads one key."""
    with _pycluster(setup) as subject, _twemproxy(setup) as peer:
        sides = []
        for each in (subject, peer):
            each.pin(proxy=setup.cores.server, backends=setup.cores.server)
            fill(each.proxy.port, keys=1, value_size=VALUE_BYTES)
            [owner] = (server for server in each.backends if "db0" in info(server.port, "keyspace"))
            sides.append(_connect_added_latency(each.proxy.port, owner.port))
        yield partial(_compare, ("relative to twemproxy", "proxy", "twemproxy"), sides)


def measure_idle_connections(benchmark: ProxyIdleConnections, setup: Setup) -> Measurements:
    """Measure each proxy's RSS growth per connection that has run one GET and stays open."""
    count = benchmark.connections_quick if setup.quick else benchmark.connections
    # The proxy reserves a link for each client, and a margin.
    files = count * 7 // 3 + SPARE_FILES
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    if hard < files:
        raise BenchError(f"this row needs {files} open files, but the hard limit is {hard} (ulimit -Hn)")
    # The proxies inherit the limit.
    resource.setrlimit(resource.RLIMIT_NOFILE, (max(soft, files), hard))
    with _pycluster(setup, maxclients=str(count + SPARE_FILES)) as subject, _twemproxy(setup) as peer:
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


def _compare(names: tuple[str, str, str], sides: Sequence[Callable[[], float]], turn: int) -> Measurements:
    """Run one lap of two sides. ``names`` label their ratio and each side."""
    subject, baseline = alternate(turn, *sides)
    return dict(zip(names, (subject / baseline, subject, baseline), strict=True))


def _connect_cpu(measured: Sequence[Server], port: int, **settings: Any) -> Callable[[], float]:
    """Return a lap that reports the CPU time of the ``measured`` processes per read, in microseconds."""
    run = connect_load(port, measured, duration_s=LAP_S, writes=0, **settings)
    return lambda: run()["cpu per op"]


def _connect_added_latency(proxy_port: int, server_port: int) -> Callable[[], float]:
    """Return a lap that reports the p50 latency through the proxy minus the direct one, in microseconds."""
    proxied, direct = (
        connect_load(port, [], writes=0, connections=1, keys=1, spin=True)
        for port in (proxy_port, server_port)
    )
    return lambda: proxied()["p50"] - direct()["p50"]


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
def _pycluster(setup: Setup, kind: ProxyPortKind = "proxy", /, **settings: str) -> Iterator[_Deployment]:
    """Run a cluster without replicas, with a proxy that serves one port."""
    with InstalledCluster(
        setup.kind,
        nodes=PRIMARIES,
        replicas=0,
        settings=settings,
        **{f"{kind}_port": 0},
    ) as cluster:
        nodes = [
            Server(kind=setup.kind, port=each.port, pid=each.pid)
            for each in cluster.status().nodes
            if each.pid
        ]
        _host, port = getattr(cluster, f"{kind}_address")
        if (process := lock_holder(ClusterDirectory(cluster.directory).proxy_pid_file)) is None:
            raise BenchError("the proxy is not running")
        yield _Deployment(Server(kind=setup.kind, port=port, pid=process.pid), nodes)


@contextlib.contextmanager
def _twemproxy(setup: Setup, kind: ProxyPortKind = "proxy") -> Iterator[_Deployment]:
    """Run twemproxy in front of as many Valkey or memcached servers as that kind of port has shards."""
    is_redis = kind != "memcached_proxy"
    peer = attrs.evolve(setup, kind=server_kind("valkey" if is_redis else "memcached"))
    start = peer.server if is_redis else partial(running_memcached, peer, MEMORY_MB)
    with contextlib.ExitStack() as stack:
        backends = [stack.enter_context(start()) for _ in range(1 if kind == "redis" else PRIMARIES)]
        yield _Deployment(stack.enter_context(running_twemproxy(backends, is_redis=is_redis)), backends)
