"""The runner of each benchmark type."""

import contextlib
from collections.abc import Callable
from typing import Any, TypeAlias

from pycluster.bench.definitions import kinds as types
from pycluster.bench.definitions.kinds import Benchmark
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
    types.CrossNodePublish: publish.cross_node_publish_laps,
    types.FullCache: eviction.full_cache_laps,
    types.JsonCost: json_documents.json_cost_laps,
    types.MemcachedLoad: memcached.memcached_laps,
    types.PlainPort: plain_port.plain_port_laps,
    types.PlainRelay: relay.plain_relay_laps,
    types.ProxyCpu: proxy.proxy_cpu_laps,
    types.ProxyLatency: proxy.proxy_latency_laps,
    types.ProxyNodeCpu: proxy.node_cpu_laps,
    types.ReplicaCost: replica.replica_cost_laps,
    types.ServerStart: idle.server_start_laps,
    types.SlotMigration: migration.slot_migration_laps,
    types.SyncReplication: durability.sync_replication_laps,
    types.TokenCost: tokens.token_cost_laps,
}
"""Runners that start fresh processes for one round of a load benchmark, and yield its lap."""

UNPINNED_LAPS = (types.PlainRelay, types.SlotMigration)
"""Load benchmarks in which all processes share all cores."""

PINNED_RUNNERS: Runners = {
    types.Backup: backup.measure_backup,
    types.CollectionMemory: memory.measure_collection_memory,
    types.CollectionStall: structures.measure_stall,
    types.EvictionAdvice: advice.measure_advice,
    types.ExpiryLag: expiry.measure_expiry_lag,
    types.ExpiryStorm: expiry.measure_expiry_storm,
    types.FilterAccuracy: filters.measure_filter_accuracy,
    types.FilterCost: filters.measure_filter_cost,
    types.FilterStall: filters.measure_filter_stall,
    types.LargeGet: large_get.measure_large_get,
    types.MemcachedHits: memcached.measure_memcached_hit_rate,
    types.MemcachedItems: memcached.measure_retained_items,
    types.MemoryChurn: churn.measure_memory_churn,
    types.MemoryPerKey: memory.measure_memory_per_key,
    types.SaveAndLoad: durability.measure_save_and_load,
    types.SaveUnderWrites: durability.measure_save_under_writes,
    types.WriteStorm: storm.measure_write_storm,
}
"""Runners that generate load, and are pinned to the load generator's core."""

UNPINNED_RUNNERS: Runners = {
    types.ClusterStart: idle.measure_cluster_start,
    types.ConsolePage: console.measure_console_page,
    types.AcknowledgedFailover: failover.measure_acknowledged_failover,
    types.Failover: failover.measure_failover,
    types.FullSync: durability.measure_full_sync,
    types.IdleNode: idle.measure_idle_node,
    types.LargeValue: repair.measure_large_value,
    types.MemcachedFailover: plain_port.measure_memcached_failover,
    types.MetricsCost: metrics.measure_metrics_cost,
    types.PlainFailover: plain_port.measure_plain_failover,
    types.PortsIdle: ports.measure_ports_idle,
    types.PortsMemory: ports.measure_ports_memory,
    types.ProxyCapacity: proxy.measure_proxy_capacity,
    types.ProxyFailover: proxy_failover.measure_proxy_failover,
    types.ProxyIdleConnections: proxy.measure_idle_connections,
    types.RollingRestart: repair.measure_rolling_restart,
}
"""Runners that generate no load, or that start processes which must not inherit a single core."""
