"""The runner of each benchmark type."""

from collections.abc import Callable
from typing import Any, get_type_hints

from pycluster.bench.definitions.kinds.base import Benchmark
from pycluster.bench.definitions.kinds.cluster import PlainRelay, SlotMigration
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
from pycluster.bench.runners.setup import Setup


def _by_type[Result](
    *runners: Callable[[Any, Setup], Result],
) -> dict[type[Benchmark], Callable[[Any, Setup], Result]]:
    """Index runners by the annotation of their argument ``benchmark``."""
    return {get_type_hints(runner)["benchmark"]: runner for runner in runners}


LAP_RUNNERS = _by_type(
    publish.cross_node_publish_laps,
    eviction.full_cache_laps,
    json_documents.json_cost_laps,
    memcached.memcached_laps,
    plain_port.plain_port_laps,
    relay.plain_relay_laps,
    proxy.proxy_cpu_laps,
    proxy.proxy_latency_laps,
    proxy.node_cpu_laps,
    replica.replica_cost_laps,
    idle.server_start_laps,
    migration.slot_migration_laps,
    durability.sync_replication_laps,
    tokens.token_cost_laps,
)
"""Runners that start fresh processes for one round of a load benchmark, and yield its lap."""

UNPINNED_LAPS = (PlainRelay, SlotMigration)
"""Load benchmarks in which all processes share all cores."""

PINNED_RUNNERS = _by_type(
    memory.measure_collection_memory,
    structures.measure_stall,
    expiry.measure_expiry_storm,
    filters.measure_filter_accuracy,
    filters.measure_filter_cost,
    filters.measure_filter_stall,
    memory.measure_memory_per_key,
    durability.measure_save_and_load,
)
"""Runners of one round that generate load, and are pinned to the load generator's core."""

UNPINNED_RUNNERS = _by_type(
    idle.measure_cluster_start,
    failover.measure_acknowledged_failover,
    failover.measure_failover,
    idle.measure_idle_node,
    ports.measure_ports_idle,
    ports.measure_ports_memory,
    proxy.measure_proxy_capacity,
    proxy_failover.measure_proxy_failover,
    proxy.measure_idle_connections,
)
"""Runners that generate no load, or that start processes which must not inherit a single core."""
