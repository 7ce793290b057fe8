"""Run the rounds of a benchmark, dispatching to the runner for its type."""

import contextlib
import os
import tempfile
from collections.abc import Sequence
from pathlib import Path
from typing import TypeAlias

import attrs

from pycluster.bench.definitions.kinds import (
    Advice,
    AnyBenchmark,
    Backup,
    ClosedLoop,
    ClusterStart,
    CollectionMemory,
    ConsolePage,
    CrossNodePublish,
    ExpiryLag,
    ExpiryStorm,
    Failover,
    FreshServerBenchmark,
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
    ReplicaCost,
    RequestLoad,
    RollingRestart,
    SaveAndLoad,
    SaveUnderWrites,
    ServerStart,
    SlotMigration,
    Stall,
    SyncReplication,
    WriteStorm,
)
from pycluster.bench.runners.advice import advice
from pycluster.bench.runners.backup import backup
from pycluster.bench.runners.churn import memory_churn
from pycluster.bench.runners.cluster.console import console_page
from pycluster.bench.runners.cluster.failover import failover
from pycluster.bench.runners.cluster.memcached import memcached_failover
from pycluster.bench.runners.cluster.metrics import metrics_cost
from pycluster.bench.runners.cluster.migration import slot_migration
from pycluster.bench.runners.cluster.plain_port import plain_failover, plain_port
from pycluster.bench.runners.cluster.publish import cross_node_publish
from pycluster.bench.runners.cluster.relay import plain_relay
from pycluster.bench.runners.cluster.repair import large_value, rolling_restart
from pycluster.bench.runners.durability import (
    NO_SYNC_DELAY,
    full_sync,
    save_and_load,
    save_under_writes,
    start_replication,
    sync_replication,
)
from pycluster.bench.runners.eviction import full_cache
from pycluster.bench.runners.expiry import expiry_lag, expiry_storm
from pycluster.bench.runners.idle import cluster_start, idle_node, server_start
from pycluster.bench.runners.large_get import large_get
from pycluster.bench.runners.loads import prepare_server, run_load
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
    running_server,
)
from pycluster.bench.tls_port import TlsPort

Measurements: TypeAlias = dict[str, float]
"""Maps a metric name to its value."""


@attrs.frozen(kw_only=True)
class Cores:
    """The CPU cores of the servers and of the load generator. None means not pinned."""

    server: int | None
    load: int | None


def measure(
    benchmark: AnyBenchmark, kinds: tuple[ServerKind, ...], *, rounds: int, quick: bool, cores: Cores
) -> list[list[Measurements]]:
    """Run ``rounds`` rounds per server, interleaved (A B A B ...). Return one list of rounds per server.

    Raises:
        BenchError: A server or tool failed, or the load got errors.
    """
    if isinstance(benchmark, ClosedLoop | OpenLoop | RequestLoad):
        with contextlib.ExitStack() as stack:
            servers = [start_server(stack, benchmark, kind, cores) for kind in kinds]
            return measure_running(benchmark, servers, rounds=rounds, quick=quick, cores=cores)
    results: list[list[Measurements]] = [[] for _ in kinds]
    for _ in range(rounds):
        for result, kind in zip(results, kinds, strict=True):
            result.append(_measure_fresh(benchmark, kind, quick=quick, cores=cores))
    return results


def measure_running(
    benchmark: ClosedLoop | OpenLoop | RequestLoad,
    servers: Sequence[Server],
    *,
    rounds: int,
    quick: bool,
    cores: Cores,
) -> list[list[Measurements]]:
    """Like :func:`measure`, but on servers that :func:`start_server` started with this benchmark's
    configuration.
    """
    results: list[list[Measurements]] = [[] for _ in servers]
    with pinned(cores.load):
        for server in servers:
            prepare_server(benchmark, server)
            run_load(benchmark, server, quick=True)  # warms up caches, tables and connections; discarded
        for _ in range(rounds):
            for result, server in zip(results, servers, strict=True):
                result.append(run_load(benchmark, server, quick=quick))
    return results


def start_server(
    stack: contextlib.ExitStack,
    benchmark: ClosedLoop | OpenLoop | RequestLoad,
    kind: ServerKind,
    cores: Cores,
) -> Server:
    """Start a server configured for the benchmark. Its replicas share the load generator's core."""
    if not isinstance(benchmark, ClosedLoop):
        return stack.enter_context(running_server(kind, core=cores.server))
    tls, options = None, (*NO_SYNC_DELAY, *benchmark.options)
    if benchmark.tls:
        directory = stack.enter_context(tempfile.TemporaryDirectory(prefix="pycluster-bench-"))
        tls = TlsPort.make(Path(directory))
        options += tls.server_options
    server = stack.enter_context(running_server(kind, core=cores.server, options=options))
    for _ in range(benchmark.replicas):
        start_replication(stack.enter_context(running_server(kind, core=cores.load)).port, server.port)
    return attrs.evolve(server, tls=tls)


def _measure_fresh(
    benchmark: FreshServerBenchmark,
    kind: ServerKind,
    *,
    quick: bool,
    cores: Cores,
) -> Measurements:
    match benchmark:
        case MemoryPerKey():
            with pinned(cores.load):
                return memory_per_key(benchmark, kind, quick=quick, core=cores.server)
        case MemoryChurn():
            with pinned(cores.load):
                return memory_churn(benchmark, kind, quick=quick, core=cores.server)
        case CollectionMemory():
            with pinned(cores.load):
                return collection_memory(benchmark, kind, quick=quick, core=cores.server)
        case Stall():
            options = ("--huge-pages", "no") if kind.name == "pycluster" and not benchmark.huge_pages else ()
            with running_server(kind, core=cores.server, options=options) as server, pinned(cores.load):
                return stall(benchmark, server, quick=quick)
        case ExpiryLag():
            with running_server(kind, core=cores.server) as server, pinned(cores.load):
                return expiry_lag(benchmark, server, quick=quick)
        case ExpiryStorm():
            with running_server(kind, core=cores.server) as server, pinned(cores.load):
                return expiry_storm(benchmark, server, quick=quick)
        case ClusterStart():
            return cluster_start(benchmark, quick=quick)
        case ServerStart():
            return server_start(benchmark, kind, quick=quick, core=cores.server)
        case IdleNode():
            return idle_node(benchmark, kind, quick=quick, core=cores.server)
        case SaveAndLoad():
            with pinned(cores.load):
                return save_and_load(benchmark, kind, quick=quick, core=cores.server)
        case SaveUnderWrites():
            with pinned(cores.load):
                return save_under_writes(benchmark, kind, quick=quick, core=cores.server)
        case FullSync():
            return full_sync(benchmark, kind, quick=quick, core=cores.server, replica_core=cores.load)
        case SyncReplication():
            return sync_replication(benchmark, kind, quick=quick, core=cores.server, load_core=cores.load)
        case Failover():
            return failover(benchmark, kind, quick=quick)
        case SlotMigration():
            return slot_migration(benchmark, kind, quick=quick)
        case FullCache():
            with pinned(cores.load):
                return full_cache(benchmark, kind, quick=quick, core=cores.server)
        case Advice():
            with pinned(cores.load):
                return advice(benchmark, kind, quick=quick, core=cores.server)
        case WriteStorm():
            with pinned(cores.load):
                return write_storm(benchmark, kind, quick=quick, core=cores.server)
        case LargeValue():
            return large_value(benchmark, kind, quick=quick)
        case RollingRestart():
            return rolling_restart(benchmark, quick=quick)
        case PlainPort():
            with pinned(cores.load):
                return plain_port(benchmark, kind, quick=quick, core=cores.server)
        case MemcachedLoad():
            with pinned(cores.load):
                return memcached_load(benchmark, kind, quick=quick, core=cores.server)
        case MemcachedItems():
            with pinned(cores.load):
                return memcached_items(benchmark, kind, quick=quick, core=cores.server)
        case MemcachedHits():
            with pinned(cores.load):
                return memcached_hits(benchmark, kind, quick=quick, core=cores.server)
        case MemcachedFailover():
            return memcached_failover(benchmark, kind, quick=quick)
        case PlainRelay():
            return plain_relay(benchmark, kind, quick=quick)
        case PlainFailover():
            return plain_failover(benchmark, kind, quick=quick)
        case Backup():
            with pinned(cores.load):
                return backup(benchmark, kind, quick=quick, core=cores.server)
        case LargeGet():
            with running_server(kind, core=cores.server) as server, pinned(cores.load):
                return large_get(benchmark, server, quick=quick)
        case ReplicaCost():
            with pinned(cores.load):
                return replica_cost(benchmark, kind, quick=quick, core=cores.server, replica_core=cores.load)
        case MetricsCost():
            return metrics_cost(benchmark, quick=quick)
        case ConsolePage():
            return console_page(benchmark, quick=quick)
        case CrossNodePublish():
            return cross_node_publish(benchmark, kind, quick=quick, core=cores.server, load_core=cores.load)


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
