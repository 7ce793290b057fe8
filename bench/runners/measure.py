"""Run the rounds of a benchmark, dispatching to the runner for its type."""

import contextlib
import os
import tempfile
from collections.abc import Sequence
from pathlib import Path
from typing import TypeAlias

import attrs

from pycluster.bench.definitions.kinds import (
    AnyBenchmark,
    Backup,
    ClosedLoop,
    ClusterStart,
    CollectionMemory,
    CollectionStall,
    ConsolePage,
    CrossNodePublish,
    EvictionAdvice,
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
    SyncReplication,
    WriteStorm,
)
from pycluster.bench.runners.advice import measure_advice
from pycluster.bench.runners.backup import measure_backup
from pycluster.bench.runners.churn import measure_memory_churn
from pycluster.bench.runners.cluster.console import measure_console_page
from pycluster.bench.runners.cluster.failover import measure_failover
from pycluster.bench.runners.cluster.memcached import measure_memcached_failover
from pycluster.bench.runners.cluster.metrics import measure_metrics_cost
from pycluster.bench.runners.cluster.migration import measure_slot_migration
from pycluster.bench.runners.cluster.plain_port import measure_plain_failover, measure_plain_port
from pycluster.bench.runners.cluster.publish import measure_cross_node_publish
from pycluster.bench.runners.cluster.relay import measure_plain_relay
from pycluster.bench.runners.cluster.repair import measure_large_value, measure_rolling_restart
from pycluster.bench.runners.durability import (
    NO_SYNC_DELAY_OPTIONS,
    measure_full_sync,
    measure_save_and_load,
    measure_save_under_writes,
    measure_sync_replication,
    start_replication,
)
from pycluster.bench.runners.eviction import measure_full_cache
from pycluster.bench.runners.expiry import measure_expiry_lag, measure_expiry_storm
from pycluster.bench.runners.idle import measure_cluster_start, measure_idle_node, measure_server_start
from pycluster.bench.runners.large_get import measure_large_get
from pycluster.bench.runners.loads import prepare_server, run_load
from pycluster.bench.runners.memcached import (
    measure_memcached_hit_rate,
    measure_memcached_load,
    measure_retained_items,
)
from pycluster.bench.runners.memory import measure_collection_memory, measure_memory_per_key
from pycluster.bench.runners.replica import measure_replica_cost
from pycluster.bench.runners.storm import measure_write_storm
from pycluster.bench.runners.structures import measure_stall
from pycluster.bench.servers import (
    BenchError,
    Server,
    ServerKind,
    pinned_to_core,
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
            return measure_running_servers(benchmark, servers, rounds=rounds, quick=quick, cores=cores)
    results: list[list[Measurements]] = [[] for _ in kinds]
    for _ in range(rounds):
        for result, kind in zip(results, kinds, strict=True):
            result.append(_measure_fresh_server(benchmark, kind, quick=quick, cores=cores))
    return results


def measure_running_servers(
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
    with pinned_to_core(cores.load):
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
    tls, options = None, (*NO_SYNC_DELAY_OPTIONS, *benchmark.options)
    if benchmark.tls:
        directory = stack.enter_context(tempfile.TemporaryDirectory(prefix="pycluster-bench-"))
        tls = TlsPort.make(Path(directory))
        options += tls.server_options
    server = stack.enter_context(running_server(kind, core=cores.server, options=options))
    for _ in range(benchmark.replicas):
        start_replication(stack.enter_context(running_server(kind, core=cores.load)).port, server.port)
    return attrs.evolve(server, tls=tls)


def _measure_fresh_server(
    benchmark: FreshServerBenchmark,
    kind: ServerKind,
    *,
    quick: bool,
    cores: Cores,
) -> Measurements:
    match benchmark:
        case MemoryPerKey():
            with pinned_to_core(cores.load):
                return measure_memory_per_key(benchmark, kind, quick=quick, core=cores.server)
        case MemoryChurn():
            with pinned_to_core(cores.load):
                return measure_memory_churn(benchmark, kind, quick=quick, core=cores.server)
        case CollectionMemory():
            with pinned_to_core(cores.load):
                return measure_collection_memory(benchmark, kind, quick=quick, core=cores.server)
        case CollectionStall():
            options = ("--huge-pages", "no") if kind.name == "pycluster" and not benchmark.huge_pages else ()
            with (
                running_server(kind, core=cores.server, options=options) as server,
                pinned_to_core(cores.load),
            ):
                return measure_stall(benchmark, server, quick=quick)
        case ExpiryLag():
            with running_server(kind, core=cores.server) as server, pinned_to_core(cores.load):
                return measure_expiry_lag(benchmark, server, quick=quick)
        case ExpiryStorm():
            with running_server(kind, core=cores.server) as server, pinned_to_core(cores.load):
                return measure_expiry_storm(benchmark, server, quick=quick)
        case ClusterStart():
            return measure_cluster_start(benchmark, quick=quick)
        case ServerStart():
            return measure_server_start(benchmark, kind, quick=quick, core=cores.server)
        case IdleNode():
            return measure_idle_node(benchmark, kind, quick=quick, core=cores.server)
        case SaveAndLoad():
            with pinned_to_core(cores.load):
                return measure_save_and_load(benchmark, kind, quick=quick, core=cores.server)
        case SaveUnderWrites():
            with pinned_to_core(cores.load):
                return measure_save_under_writes(benchmark, kind, quick=quick, core=cores.server)
        case FullSync():
            return measure_full_sync(benchmark, kind, quick=quick, core=cores.server, replica_core=cores.load)
        case SyncReplication():
            return measure_sync_replication(
                benchmark, kind, quick=quick, core=cores.server, load_core=cores.load
            )
        case Failover():
            return measure_failover(benchmark, kind, quick=quick)
        case SlotMigration():
            return measure_slot_migration(benchmark, kind, quick=quick)
        case FullCache():
            with pinned_to_core(cores.load):
                return measure_full_cache(benchmark, kind, quick=quick, core=cores.server)
        case EvictionAdvice():
            with pinned_to_core(cores.load):
                return measure_advice(benchmark, kind, quick=quick, core=cores.server)
        case WriteStorm():
            with pinned_to_core(cores.load):
                return measure_write_storm(benchmark, kind, quick=quick, core=cores.server)
        case LargeValue():
            return measure_large_value(benchmark, kind, quick=quick)
        case RollingRestart():
            return measure_rolling_restart(benchmark, quick=quick)
        case PlainPort():
            with pinned_to_core(cores.load):
                return measure_plain_port(benchmark, kind, quick=quick, core=cores.server)
        case MemcachedLoad():
            with pinned_to_core(cores.load):
                return measure_memcached_load(benchmark, kind, quick=quick, core=cores.server)
        case MemcachedItems():
            with pinned_to_core(cores.load):
                return measure_retained_items(benchmark, kind, quick=quick, core=cores.server)
        case MemcachedHits():
            with pinned_to_core(cores.load):
                return measure_memcached_hit_rate(benchmark, kind, quick=quick, core=cores.server)
        case MemcachedFailover():
            return measure_memcached_failover(benchmark, kind, quick=quick)
        case PlainRelay():
            return measure_plain_relay(benchmark, kind, quick=quick)
        case PlainFailover():
            return measure_plain_failover(benchmark, kind, quick=quick)
        case Backup():
            with pinned_to_core(cores.load):
                return measure_backup(benchmark, kind, quick=quick, core=cores.server)
        case LargeGet():
            with running_server(kind, core=cores.server) as server, pinned_to_core(cores.load):
                return measure_large_get(benchmark, server, quick=quick)
        case ReplicaCost():
            with pinned_to_core(cores.load):
                return measure_replica_cost(
                    benchmark, kind, quick=quick, core=cores.server, replica_core=cores.load
                )
        case MetricsCost():
            return measure_metrics_cost(benchmark, quick=quick)
        case ConsolePage():
            return measure_console_page(benchmark, quick=quick)
        case CrossNodePublish():
            return measure_cross_node_publish(
                benchmark, kind, quick=quick, core=cores.server, load_core=cores.load
            )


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
