"""Stores the cluster's description in the cluster map as named *facts*. No I/O.

A fact is an entry of the cluster-wide settings, so it shares their validation, commit and versions. An empty
value means that a port or an option has been removed.
"""

from collections.abc import Mapping
from typing import TYPE_CHECKING

from pycluster.cluster.map.fact_names import FACT_PREFIX, TOMBSTONE_PREFIX
from pycluster.supervisor.configuration.port_entries import REDIS_PORT_MARK, PortEntry

if TYPE_CHECKING:
    from pycluster.cluster.map.cluster_settings import ClusterSettings
    from pycluster.supervisor.configuration.cluster_config import ClusterConfig, NodePlan

Facts = Mapping[str, str]

CACHE_POLICY = "cache policy"
"""The eviction policy that `--cache` implies for the sharded nodes, also on hosts without that option."""
DATABASES_COUNT = "number of databases"
"""The value of `cluster-databases`."""


def committed_facts(settings: ClusterSettings) -> dict[str, str]:
    """Return the facts in a cluster map's settings."""
    return facts_among({each.name: each.value for each in settings.entries})


def received_facts(config: ClusterConfig) -> dict[str, str]:
    """Return the facts that a host has received."""
    return facts_among(config.port_values)


def closed_nodes(config: ClusterConfig) -> list[NodePlan]:
    """Return this host's nodes whose port the cluster has closed, including replicas that never joined."""
    closed = {each.value for name, each in config.common.items() if name.startswith(TOMBSTONE_PREFIX)}
    return [plan for plan in config.nodes if plan.plain_port and closed & {plan.node_id, plan.replica_of}]


def is_redis_shard(config: ClusterConfig, port: int) -> bool:
    """Return whether any host serves the shard of `port` at a Redis port."""
    if port in config.port_numbers("redis"):
        return True
    if definition := config.common.get(f"{FACT_PREFIX}port {port}"):
        return definition.value == "redis"
    return PortEntry(port, REDIS_PORT_MARK).name in config.common


def facts_among(entries: Mapping[str, str]) -> dict[str, str]:
    """Return the facts among these entries of the cluster map."""
    return {
        name.removeprefix(FACT_PREFIX): value
        for name, value in entries.items()
        if name.startswith(FACT_PREFIX)
    }


def as_entries(facts: Facts) -> dict[str, str]:
    """Return the cluster map entries that store `facts`."""
    return {FACT_PREFIX + name: value for name, value in facts.items()}


def differences(before: Facts, after: Facts) -> dict[str, str]:
    """Return the facts that turn `before` into `after`."""
    return {
        name: after.get(name, "")
        for name in {**before, **after}
        if before.get(name, "") != after.get(name, "")
    }


def has_description(config: ClusterConfig) -> bool:
    """Return whether the map holds the facts. A host that never had a bus port keeps them in its files."""
    return bool(config.bus_port or received_facts(config))
