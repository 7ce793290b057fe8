"""The runner of each benchmark type."""

import contextlib
from collections.abc import Callable
from typing import Any, TypeAlias

from pycluster.bench.definitions.kinds.base import Benchmark
from pycluster.bench.definitions.kinds.cluster import (
    AcknowledgedFailover,
    ClusterStart,
    CrossNodePublish,
    Failover,
    PlainPort,
    PlainRelay,
    SlotMigration,
)
from pycluster.bench.definitions.kinds.delays import (
    CollectionStall,
    ExpiryStorm,
    FilterStall,
    ServerStart,
)
from pycluster.bench.definitions.kinds.durability import (
    ReplicaCost,
    SaveAndLoad,
    SyncReplication,
)
from pycluster.bench.definitions.kinds.loads import FilterCost, FullCache, JsonCost, MemcachedLoad, TokenCost
from pycluster.bench.definitions.kinds.memory import (
    CollectionMemory,
    FilterAccuracy,
    IdleNode,
    MemoryPerKey,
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
    durability,
    eviction,
    expiry,
    filters,
    idle,
    json_documents,
    memcached,
    memory,
    replica,
    structures,
    tokens,
)
from pycluster.bench.runners.cluster import (
    failover,
    migration,
    plain_port,
    ports,
    proxy,
    proxy_failover,
    publish,
    relay,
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
    CollectionMemory: memory.measure_collection_memory,
    CollectionStall: structures.measure_stall,
    ExpiryStorm: expiry.measure_expiry_storm,
    FilterAccuracy: filters.measure_filter_accuracy,
    FilterCost: filters.measure_filter_cost,
    FilterStall: filters.measure_filter_stall,
    MemoryPerKey: memory.measure_memory_per_key,
    SaveAndLoad: durability.measure_save_and_load,
}
"""Runners that generate load, and are pinned to the load generator's core."""

UNPINNED_RUNNERS: Runners = {
    ClusterStart: idle.measure_cluster_start,
    AcknowledgedFailover: failover.measure_acknowledged_failover,
    Failover: failover.measure_failover,
    IdleNode: idle.measure_idle_node,
    PortsIdle: ports.measure_ports_idle,
    PortsMemory: ports.measure_ports_memory,
    ProxyCapacity: proxy.measure_proxy_capacity,
    ProxyFailover: proxy_failover.measure_proxy_failover,
    ProxyIdleConnections: proxy.measure_idle_connections,
}
"""Runners that generate no load, or that start processes which must not inherit a single core."""
