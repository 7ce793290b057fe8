"""The runner of each benchmark type."""

import contextlib
from collections.abc import Callable
from typing import Any, TypeAlias

from pycluster.bench.definitions.kinds.base import Benchmark
from pycluster.bench.definitions.kinds.cluster import (
    AcknowledgedFailover,
    ClusterStart,
    ConsolePage,
    CrossNodePublish,
    Failover,
    LargeValue,
    MemcachedFailover,
    MetricsCost,
    PlainFailover,
    PlainPort,
    PlainRelay,
    RollingRestart,
    SlotMigration,
)
from pycluster.bench.definitions.kinds.delays import (
    CollectionStall,
    ExpiryLag,
    ExpiryStorm,
    FilterStall,
    LargeGet,
    ServerStart,
)
from pycluster.bench.definitions.kinds.durability import (
    Backup,
    FullSync,
    ReplicaCost,
    SaveAndLoad,
    SaveUnderWrites,
    SyncReplication,
)
from pycluster.bench.definitions.kinds.loads import FilterCost, FullCache, JsonCost, MemcachedLoad, TokenCost
from pycluster.bench.definitions.kinds.memory import (
    CollectionMemory,
    EvictionAdvice,
    FilterAccuracy,
    IdleNode,
    MemcachedHits,
    MemcachedItems,
    MemoryChurn,
    MemoryPerKey,
    WriteStorm,
)
from pycluster.bench.definitions.kinds.ports import PortsIdle, PortsMemory
from pycluster.bench.definitions.kinds.proxy import (
    ProxyCapacity,
    ProxyCpu,
    ProxyFailover,
    ProxyIdleConnections,
    ProxyLatency,
    ProxyNodeCpu,
)
from pycluster.bench.runners import (
    advice,
    backup,
    churn,
    durability,
    eviction,
    expiry,
    filters,
    idle,
    json_documents,
    large_get,
    memcached,
    memory,
    replica,
    storm,
    structures,
    tokens,
)
from pycluster.bench.runners.cluster import (
    console,
    failover,
    metrics,
    migration,
    plain_port,
    ports,
    proxy,
    proxy_failover,
    publish,
    relay,
    repair,
)
from pycluster.bench.runners.laps import Lap
from pycluster.bench.runners.setup import Measurements, Setup

Runners: TypeAlias = dict[type[Benchmark], Callable[[Any, Setup], Measurements]]
"""Maps a benchmark type to the function that runs one round of it on fresh servers."""

LAP_RUNNERS: dict[type[Benchmark], Callable[[Any, Setup], contextlib.AbstractContextManager[Lap]]] = {
    CrossNodePublish: publish.cross_node_publish_laps,
    FullCache: eviction.full_cache_laps,
    JsonCost: json_documents.json_cost_laps,
    MemcachedLoad: memcached.memcached_laps,
    PlainPort: plain_port.plain_port_laps,
    PlainRelay: relay.plain_relay_laps,
    ProxyCpu: proxy.proxy_cpu_laps,
    ProxyLatency: proxy.proxy_latency_laps,
    ProxyNodeCpu: proxy.node_cpu_laps,
    ReplicaCost: replica.replica_cost_laps,
    ServerStart: idle.server_start_laps,
    SlotMigration: migration.slot_migration_laps,
    SyncReplication: durability.sync_replication_laps,
    TokenCost: tokens.token_cost_laps,
}
"""Runners that start fresh processes for one round of a load benchmark, and yield its lap."""

UNPINNED_LAPS = (PlainRelay, SlotMigration)
"""Load benchmarks in which all processes share all cores."""

PINNED_RUNNERS: Runners = {
    Backup: backup.measure_backup,
    CollectionMemory: memory.measure_collection_memory,
    CollectionStall: structures.measure_stall,
    EvictionAdvice: advice.measure_advice,
    ExpiryLag: expiry.measure_expiry_lag,
    ExpiryStorm: expiry.measure_expiry_storm,
    FilterAccuracy: filters.measure_filter_accuracy,
    FilterCost: filters.measure_filter_cost,
    FilterStall: filters.measure_filter_stall,
    LargeGet: large_get.measure_large_get,
    MemcachedHits: memcached.measure_memcached_hit_rate,
    MemcachedItems: memcached.measure_retained_items,
    MemoryChurn: churn.measure_memory_churn,
    MemoryPerKey: memory.measure_memory_per_key,
    SaveAndLoad: durability.measure_save_and_load,
    SaveUnderWrites: durability.measure_save_under_writes,
    WriteStorm: storm.measure_write_storm,
}
"""Runners that generate load, and are pinned to the load generator's core."""

UNPINNED_RUNNERS: Runners = {
    ClusterStart: idle.measure_cluster_start,
    ConsolePage: console.measure_console_page,
    AcknowledgedFailover: failover.measure_acknowledged_failover,
    Failover: failover.measure_failover,
    FullSync: durability.measure_full_sync,
    IdleNode: idle.measure_idle_node,
    LargeValue: repair.measure_large_value,
    MemcachedFailover: plain_port.measure_memcached_failover,
    MetricsCost: metrics.measure_metrics_cost,
    PlainFailover: plain_port.measure_plain_failover,
    PortsIdle: ports.measure_ports_idle,
    PortsMemory: ports.measure_ports_memory,
    ProxyCapacity: proxy.measure_proxy_capacity,
    ProxyFailover: proxy_failover.measure_proxy_failover,
    ProxyIdleConnections: proxy.measure_idle_connections,
    RollingRestart: repair.measure_rolling_restart,
}
"""Runners that generate no load, or that start processes which must not inherit a single core."""
