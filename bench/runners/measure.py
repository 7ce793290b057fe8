"""Carrying out the rows of ``rows/``: one function a kind of work, one number a figure of the row."""

import contextlib
import os
import tempfile
import threading
import time
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import TypeAlias

import attrs

from pycluster.bench import _loadgen, processes, redis_benchmark
from pycluster.bench.fill import fill
from pycluster.bench.rows.kinds import (
    Acknowledged,
    Advice,
    AnyWork,
    ClosedLoop,
    ClusterStart,
    CollectionMemory,
    ExpiryLag,
    ExpiryStorm,
    Failover,
    FreshWork,
    FullCache,
    FullSync,
    IdleNode,
    LargeValue,
    MemcachedFailover,
    MemcachedHits,
    MemcachedItems,
    MemcachedLoad,
    MemoryChurn,
    MemoryPerKey,
    OpenLoop,
    PlainFailover,
    PlainPort,
    PlainRelay,
    PublishAcross,
    RequestLoad,
    RollingRestart,
    SaveAndLoad,
    SaveUnderWrites,
    ServerStart,
    SlotMove,
    Stall,
    WriteStorm,
)
from pycluster.bench.runners.advice import advice
from pycluster.bench.runners.churn import memory_churn
from pycluster.bench.runners.cluster.failover import failover
from pycluster.bench.runners.cluster.memcached import memcached_failover
from pycluster.bench.runners.cluster.migration import slot_move
from pycluster.bench.runners.cluster.plain_port import plain_failover, plain_port
from pycluster.bench.runners.cluster.publish import publish_across
from pycluster.bench.runners.cluster.relay import plain_relay
from pycluster.bench.runners.cluster.repair import large_value, rolling_restart
from pycluster.bench.runners.durability import (
    AT_ONCE,
    acknowledged,
    follow,
    full_sync,
    save_and_load,
    save_under_writes,
)
from pycluster.bench.runners.eviction import full_cache
from pycluster.bench.runners.expiry import expiry_lag, expiry_storm
from pycluster.bench.runners.idle import cluster_start, idle_node, server_start
from pycluster.bench.runners.memcached import memcached_hits, memcached_items, memcached_load
from pycluster.bench.runners.storm import write_storm
from pycluster.bench.runners.structures import fill_collections, request_load, stall
from pycluster.bench.servers import (
    BenchError,
    Server,
    ServerKind,
    pinned,
    running,
)
from pycluster.bench.tls_port import TlsPort
from pycluster.bench.wire import Connection

Numbers: TypeAlias = dict[str, float]
"""Figure name to value."""

SETTLE_INTERVAL_S = 0.2
SETTLE_CHECKS_MAX = 50
WRITES_DURATION_S = 0.5
"""How long the writer beside a load goes on before it looks whether that is over."""

LOGIN = ("loader", "secret")
"""User and password of clients that are not the default user."""


@attrs.frozen(kw_only=True)
class Cores:
    """Which core the servers get and which the load; None: not pinned."""

    server: int | None
    load: int | None


def measure(
    work: AnyWork, kinds: tuple[ServerKind, ...], *, rounds: int, quick: bool, cores: Cores
) -> list[list[Numbers]]:
    """Carry out a row ``rounds`` times for each server, by turns (A B A B ...); one list of rounds a server.

    Raises:
        BenchError: A server or a tool failed, or the load met errors.
    """
    if isinstance(work, ClosedLoop | OpenLoop | RequestLoad):
        with contextlib.ExitStack() as stack:
            servers = [start(stack, work, kind, cores) for kind in kinds]
            return measure_running(work, servers, rounds=rounds, quick=quick, cores=cores)
    results: list[list[Numbers]] = [[] for _ in kinds]
    for _ in range(rounds):
        for result, kind in zip(results, kinds, strict=True):
            result.append(_measure_fresh(work, kind, quick=quick, cores=cores))
    return results


def measure_running(
    work: ClosedLoop | OpenLoop | RequestLoad,
    servers: Sequence[Server],
    *,
    rounds: int,
    quick: bool,
    cores: Cores,
) -> list[list[Numbers]]:
    """The same with servers that :func:`start` has started for this row, or for one that wants the same."""
    results: list[list[Numbers]] = [[] for _ in servers]
    with pinned(cores.load):
        for server in servers:
            _fill_for(work, server)
            _load(work, server, quick=True)  # warms caches, tables and connections; not counted
        for _ in range(rounds):
            for result, server in zip(results, servers, strict=True):
                result.append(_load(work, server, quick=quick))
    return results


def start(
    stack: contextlib.ExitStack, work: ClosedLoop | OpenLoop | RequestLoad, kind: ServerKind, cores: Cores
) -> Server:
    """Start a server as the row wants it, with its replicas: they run beside the load."""
    if not isinstance(work, ClosedLoop):
        return stack.enter_context(running(kind, core=cores.server))
    tls, options = None, (*AT_ONCE, *work.options)
    if work.tls:
        directory = stack.enter_context(tempfile.TemporaryDirectory(prefix="pycluster-bench-"))
        tls = TlsPort.make(Path(directory))
        options += tls.server_options
    server = stack.enter_context(running(kind, core=cores.server, options=options))
    for _ in range(work.replicas):
        follow(stack.enter_context(running(kind, core=cores.load)).port, server.port)
    return attrs.evolve(server, tls=tls)


def _measure_fresh(
    work: FreshWork,
    kind: ServerKind,
    *,
    quick: bool,
    cores: Cores,
) -> Numbers:
    match work:
        case MemoryPerKey():
            return _memory_per_key(work, kind, quick=quick, cores=cores)
        case MemoryChurn():
            with pinned(cores.load):
                return memory_churn(
                    work, kind, quick=quick, core=cores.server, settled_rss_bytes=_settled_rss_bytes
                )
        case CollectionMemory():
            return _collection_memory(work, kind, quick=quick, cores=cores)
        case Stall():
            with running(kind, core=cores.server) as server, pinned(cores.load):
                return stall(work, server, quick=quick)
        case ExpiryLag():
            with running(kind, core=cores.server) as server, pinned(cores.load):
                return expiry_lag(work, server, quick=quick)
        case ExpiryStorm():
            with running(kind, core=cores.server) as server, pinned(cores.load):
                return expiry_storm(work, server, quick=quick)
        case ClusterStart():
            return cluster_start(work, quick=quick)
        case ServerStart():
            return server_start(work, kind, quick=quick, core=cores.server)
        case IdleNode():
            return idle_node(work, kind, quick=quick, core=cores.server)
        case SaveAndLoad():
            with pinned(cores.load):
                return save_and_load(work, kind, quick=quick, core=cores.server)
        case SaveUnderWrites():
            with pinned(cores.load):
                return save_under_writes(work, kind, quick=quick, core=cores.server)
        case FullSync():
            return full_sync(work, kind, quick=quick, core=cores.server, replica_core=cores.load)
        case Acknowledged():
            return acknowledged(work, kind, quick=quick, core=cores.server, load_core=cores.load)
        case Failover():
            return failover(work, kind, quick=quick)
        case SlotMove():
            return slot_move(work, kind, quick=quick)
        case FullCache():
            with pinned(cores.load):
                return full_cache(work, kind, quick=quick, core=cores.server)
        case Advice():
            with pinned(cores.load):
                return advice(work, kind, quick=quick, core=cores.server)
        case WriteStorm():
            with pinned(cores.load):
                return write_storm(work, kind, quick=quick, core=cores.server)
        case LargeValue():
            return large_value(work, kind, quick=quick)
        case RollingRestart():
            return rolling_restart(work, quick=quick)
        case PlainPort():
            with pinned(cores.load):
                return plain_port(work, kind, quick=quick, core=cores.server)
        case MemcachedLoad():
            with pinned(cores.load):
                return memcached_load(work, kind, quick=quick, core=cores.server)
        case MemcachedItems():
            with pinned(cores.load):
                return memcached_items(work, kind, quick=quick, core=cores.server)
        case MemcachedHits():
            with pinned(cores.load):
                return memcached_hits(work, kind, quick=quick, core=cores.server)
        case MemcachedFailover():
            return memcached_failover(work, kind, quick=quick)
        case PlainRelay():
            return plain_relay(work, kind, quick=quick)
        case PlainFailover():
            return plain_failover(work, kind, quick=quick)
        case PublishAcross():
            return publish_across(work, kind, quick=quick, core=cores.server, load_core=cores.load)


def _fill_for(work: ClosedLoop | OpenLoop | RequestLoad, server: Server) -> None:
    """Give reads something to find, and the clients a user to be."""
    if isinstance(work, ClosedLoop) and work.rules:
        with contextlib.closing(Connection(server.port)) as connection:
            connection.run([("ACL", "SETUSER", LOGIN[0], "reset", "on", f">{LOGIN[1]}", *work.rules)])
    match work:
        case RequestLoad() | ClosedLoop(fill=False):
            return
        case ClosedLoop(key_range=None):
            redis_benchmark.run(
                server.port,
                command=("-t", "set"),
                requests=1,
                clients=1,
                pipeline=1,
                value_size=work.value_size,
                key_range=None,
            )
        case ClosedLoop(key_range=int(keys)):
            # Keys of 16 bytes are those of redis-benchmark -r.
            fill(server.port, keys=keys, key_size=16, value_size=work.value_size)
        case OpenLoop():
            fill(server.port, keys=work.keys, key_size=work.key_size, value_size=work.value_size)


def _load(work: ClosedLoop | OpenLoop | RequestLoad, server: Server, *, quick: bool) -> Numbers:
    """One round against a running server, with the CPU it took there."""
    if isinstance(work, RequestLoad):
        return request_load(work, server, quick=quick)
    before_ns = processes.cpu_ns(server.pid)
    match work:
        case ClosedLoop():
            ops = work.requests_quick if quick else work.requests
            with _written_to(work, server):
                closed = redis_benchmark.run(
                    server.port if server.tls is None else server.tls.port,
                    options=() if server.tls is None else server.tls.client_options,
                    command=work.command,
                    requests=ops,
                    clients=work.clients,
                    pipeline=work.pipeline,
                    value_size=work.value_size,
                    key_range=work.key_range,
                    login=LOGIN if work.rules else None,
                )
            numbers = {"throughput": closed.throughput_per_s, "p50": closed.p50_us, "p99": closed.p99_us}
        case OpenLoop():
            report = _loadgen.run(
                "127.0.0.1",
                server.port,
                rate=work.rate,
                connections=work.connections,
                keys=work.keys,
                duration_s=work.duration_quick_s if quick else work.duration_s,
                key_size=work.key_size,
                value_size=work.value_size,
                reads=work.reads,
                writes=work.writes,
                spin=True,
                cluster=False,
            )
            if report["errors"] or report["saturated"]:
                raise BenchError(
                    f"{server.kind.name} did not keep up at {work.rate:,.0f}/s:"
                    f" {report['ops_shed']} operations shed, errors {report['errors']}"
                )
            ops = report["ops_done"]
            latency = report["latency"]
            numbers = {
                "p50": latency["p50_us"],
                "p99": latency["p99_us"],
                "p99.9": latency["p999_us"],
                "p99.99": latency["p9999_us"],
                "rate reached": report["rate_per_s"],
                "generator late p99": report["lateness"]["p99_us"],
            }
    numbers["cpu per op"] = (processes.cpu_ns(server.pid) - before_ns) / ops / 1000
    return numbers


@contextlib.contextmanager
def _written_to(work: ClosedLoop, server: Server) -> Iterator[None]:
    """Write to some of the keys at the rate that the row wants, if any."""
    keys = work.key_range
    if not work.writes_per_s or keys is None:
        yield
        return
    done = threading.Event()

    def write() -> None:
        while not done.is_set():
            _loadgen.run(
                "127.0.0.1",
                server.port,
                rate=work.writes_per_s,
                connections=1,
                keys=keys,
                duration_s=WRITES_DURATION_S,
                key_size=16,
                value_size=work.value_size,
                reads=0,
                writes=1,
            )

    writer = threading.Thread(target=write)
    writer.start()
    try:
        yield
    finally:
        done.set()
        writer.join()


def _memory_per_key(work: MemoryPerKey, kind: ServerKind, *, quick: bool, cores: Cores) -> Numbers:
    keys = work.keys_quick if quick else work.keys
    with running(kind, core=cores.server) as server, pinned(cores.load):
        before_bytes = _settled_rss_bytes(server.pid)
        fill(
            server.port, keys=keys, key_size=work.key_size, value_size=work.value_size, expire_s=work.expire_s
        )
        grown_bytes = _settled_rss_bytes(server.pid) - before_bytes
    return {"overhead per key": grown_bytes / keys - work.key_size - work.value_size}


def _collection_memory(work: CollectionMemory, kind: ServerKind, *, quick: bool, cores: Cores) -> Numbers:
    with running(kind, core=cores.server) as server, pinned(cores.load):
        before_bytes = _settled_rss_bytes(server.pid)
        count, payload_bytes = fill_collections(work, server, quick=quick)
        grown_bytes = _settled_rss_bytes(server.pid) - before_bytes
    return {"overhead": (grown_bytes - payload_bytes) / count}


def _settled_rss_bytes(pid: int) -> int:
    """Resident bytes once they no longer change: tables may still be growing or buffers be given back."""
    last_bytes = -1
    for _ in range(SETTLE_CHECKS_MAX):
        rss_bytes = processes.memory_use(pid).rss_bytes
        if rss_bytes == last_bytes:
            break
        last_bytes = rss_bytes
        time.sleep(SETTLE_INTERVAL_S)
    return last_bytes


def choose_cores(server: int | None, load: int | None) -> Cores:
    """The cores asked for, by default the first two that this process may use; unpinned if there is but one.

    Raises:
        BenchError: A core is not available to this process.
    """
    available = sorted(os.sched_getaffinity(0))
    for core in (server, load):
        if core is not None and core not in available:
            raise BenchError(f"core {core} is not available; there are {available}")
    if len(available) < 2:
        return Cores(server=server, load=load)
    return Cores(
        server=available[0] if server is None else server,
        load=available[1] if load is None else load,
    )
