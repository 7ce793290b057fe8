"""Run the rounds of a benchmark, dispatching to the runner for its type."""

import contextlib
import os
import tempfile
from collections.abc import Sequence
from pathlib import Path
from typing import TypeAlias

import attrs

from pycluster.bench.rows.kinds import (
    Acknowledged,
    Advice,
    AnyWork,
    Backup,
    ClosedLoop,
    ClusterStart,
    CollectionMemory,
    ConsolePage,
    ExpiryLag,
    ExpiryStorm,
    Failover,
    FreshWork,
    FullCache,
    FullSync,
    IdleNode,
    LargeGet,
    LargeValue,
    MemcachedFailover,
    MemcachedHits,
    MemcachedItems,
    MemcachedLoad,
    MemoryChurn,
    MemoryPerKey,
    MetricsCost,
    OpenLoop,
    PlainFailover,
    PlainPort,
    PlainRelay,
    PublishAcross,
    ReplicaCost,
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
from pycluster.bench.runners.backup import backup
from pycluster.bench.runners.churn import memory_churn
from pycluster.bench.runners.cluster.console import console_page
from pycluster.bench.runners.cluster.failover import failover
from pycluster.bench.runners.cluster.memcached import memcached_failover
from pycluster.bench.runners.cluster.metrics import metrics_cost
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
from pycluster.bench.runners.large_get import large_get
from pycluster.bench.runners.loads import fill_for, load
from pycluster.bench.runners.memcached import memcached_hits, memcached_items, memcached_load
from pycluster.bench.runners.memory import collection_memory, memory_per_key
from pycluster.bench.runners.replica import replica_cost
from pycluster.bench.runners.storm import write_storm
from pycluster.bench.runners.structures import stall
from pycluster.bench.servers import (
    BenchError,
    Server,
    ServerKind,
    pinned,
    running,
)
from pycluster.bench.tls_port import TlsPort

Numbers: TypeAlias = dict[str, float]
"""Maps a metric name to its value."""


@attrs.frozen(kw_only=True)
class Cores:
    """The CPU cores of the servers and of the load generator. None means not pinned."""

    server: int | None
    load: int | None


def measure(
    work: AnyWork, kinds: tuple[ServerKind, ...], *, rounds: int, quick: bool, cores: Cores
) -> list[list[Numbers]]:
    """Run ``rounds`` rounds per server, interleaved (A B A B ...). Return one list of rounds per server.

    Raises:
        BenchError: A server or tool failed, or the load got errors.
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
    """Like :func:`measure`, but on servers that :func:`start` started with this benchmark's configuration."""
    results: list[list[Numbers]] = [[] for _ in servers]
    with pinned(cores.load):
        for server in servers:
            fill_for(work, server)
            load(work, server, quick=True)  # warms up caches, tables and connections; discarded
        for _ in range(rounds):
            for result, server in zip(results, servers, strict=True):
                result.append(load(work, server, quick=quick))
    return results


def start(
    stack: contextlib.ExitStack, work: ClosedLoop | OpenLoop | RequestLoad, kind: ServerKind, cores: Cores
) -> Server:
    """Start a server configured for the benchmark. Its replicas share the load generator's core."""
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
            with pinned(cores.load):
                return memory_per_key(work, kind, quick=quick, core=cores.server)
        case MemoryChurn():
            with pinned(cores.load):
                return memory_churn(work, kind, quick=quick, core=cores.server)
        case CollectionMemory():
            with pinned(cores.load):
                return collection_memory(work, kind, quick=quick, core=cores.server)
        case Stall():
            options = ("--huge-pages", "no") if kind.name == "pycluster" and not work.huge_pages else ()
            with running(kind, core=cores.server, options=options) as server, pinned(cores.load):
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
        case Backup():
            with pinned(cores.load):
                return backup(work, kind, quick=quick, core=cores.server)
        case LargeGet():
            with running(kind, core=cores.server) as server, pinned(cores.load):
                return large_get(work, server, quick=quick)
        case ReplicaCost():
            with pinned(cores.load):
                return replica_cost(work, kind, quick=quick, core=cores.server, replica_core=cores.load)
        case MetricsCost():
            return metrics_cost(work, quick=quick)
        case ConsolePage():
            return console_page(work, quick=quick)
        case PublishAcross():
            return publish_across(work, kind, quick=quick, core=cores.server, load_core=cores.load)


def choose_cores(server: int | None, load: int | None) -> Cores:
    """Return the requested cores, defaulting to the first two available, or to no pinning on a single core.

    Raises:
        BenchError: A core is not available to this process.
    """
    available = sorted(os.sched_getaffinity(0))
    for core in (server, load):
        if core is not None and core not in available:
            raise BenchError(f"core {core} is not available; choose from {available}")
    if len(available) < 2:
        return Cores(server=server, load=load)
    return Cores(
        server=available[0] if server is None else server,
        load=available[1] if load is None else load,
    )
