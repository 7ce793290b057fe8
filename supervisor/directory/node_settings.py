"""Passes a cluster's configuration to the settings resolver, and divides `--cache` among the nodes."""

from collections.abc import Mapping

from pycluster.node.settings.layers import Resolved, Source, resolve_node
from pycluster.supervisor.directory.cluster_config import ClusterConfig, NodePlan
from pycluster.supervisor.directory.facts import CACHE_POLICY, is_redis_shard, received_facts
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.errors import InputError
from pycluster.supervisor.settings.memory import (
    NOEVICTION,
    POLICY_SETTING,
    SHARE_BYTES_MIN,
    cache_bytes,
    parse_size,
)
from pycluster.supervisor.settings.port_entries import port_entries
from pycluster.supervisor.settings.resolver import resolve_shard

_MIB = 1 << 20


def shard_settings(config: ClusterConfig, plain_port: int) -> Resolved:
    """Return the settings of a plain port's nodes, or of the sharded nodes if `plain_port` is 0."""
    configured = resolve_shard(
        config.resolved,
        cache_share=maxmemory_share(config) if config.cache else "",
        is_plain=bool(plain_port),
        is_memcached_only=plain_port in config.memcached_only_ports,
        overrides=config.port_settings.get(plain_port, {}),
        is_redis_port=is_redis_shard(config, plain_port),
        cache_policy=received_facts(config).get(CACHE_POLICY, ""),
    )
    entries = (each for each in port_entries(config.common) if each.port == plain_port)
    changed_by_clients = {each.setting: config.common[each.name].value for each in entries}
    return configured.overridden(Source.CLIENT, changed_by_clients)


def effective_settings(config: ClusterConfig, plan: NodePlan) -> dict[str, str]:
    """Return the settings that the supervisor assigns to one node."""
    return shard_settings(config, plan.plain_port).values


def settings_at_startup(directory: ClusterDirectory, config: ClusterConfig, plan: NodePlan) -> Resolved:
    """Return the settings that a node would start with, including those saved by CONFIG REWRITE.

    Raises `ConfigFileError` or `OSError`.
    """
    from pycluster.node.settings.override_file import read_overrides

    return resolve_node(
        shard_settings(config, plan.plain_port), read_overrides(directory.node_directory(plan))
    )


def eviction_policy(config: ClusterConfig, plain_port: int) -> str:
    """Return the eviction policy in `shard_settings`."""
    return shard_settings(config, plain_port).values.get(POLICY_SETTING, NOEVICTION).lower()


def maxmemory_bytes(config: ClusterConfig, plain_port: int) -> int:
    """Return the memory limit in `shard_settings`; 0 means no limit."""
    return parse_size(shard_settings(config, plain_port).values.get("maxmemory", "0"))


def port_overrides(config: ClusterConfig, plan: NodePlan) -> Mapping[str, str]:
    """Return the overrides of the node's plain port."""
    return config.port_settings.get(plan.plain_port, {})


def maxmemory_share(config: ClusterConfig) -> str:
    """Return the `maxmemory` value that `--cache` assigns to each node without an override."""
    return f"{max(maxmemory_share_bytes(config), SHARE_BYTES_MIN) // _MIB}mb"


def maxmemory_share_bytes(config: ClusterConfig) -> int:
    """Return the bytes of the `--cache` budget left for each node without a `maxmemory` override."""
    overrides = [port_overrides(config, plan).get("maxmemory") for plan in config.active_nodes]
    reserved = sum(parse_size(maxmemory) for maxmemory in overrides if maxmemory)
    return (cache_bytes(config.cache, config.supervisor_pid) - reserved) // max(overrides.count(None), 1)


def describe_share_change(before: ClusterConfig, after: ClusterConfig) -> list[str]:
    """Return a message if the per-node share of `--cache` has changed."""
    old, new = (
        each.values["maxmemory"] if each.source("maxmemory") is Source.CACHE else ""
        for each in (shard_settings(before, 0), shard_settings(after, 0))
    )
    if old and not after.cache and not maxmemory_bytes(after, 0):
        return [f"nodes now have no memory limit (was {old} each); set one with --maxmemory"]
    if new in ("", old):
        return []
    return [f"each node's share of the cache is now {new}{f' (was {old})' if old else ''}"]


def describe_override_conflicts(config: ClusterConfig, given: Mapping[str, str]) -> list[str]:
    """Describe the local options that are overridden by new cluster-wide settings, and the ports that keep
    another value.
    """
    after = config.with_cluster_wide_change(given)
    by_port = {
        plan.plain_port: effective_settings(after, plan) for plan in after.active_nodes if plan.plain_port
    }
    lines = [
        f"port {port} keeps {name} {settings.get(name) or 'none'}"
        for port, settings in by_port.items()
        for name, value in given.items()
        if settings.get(name, "") != value
    ]
    if config.cache and "maxmemory" in given:
        lines.append(f"maxmemory overrides --cache {config.cache} until you run `config unset maxmemory`")
    return lines


def check_maxmemory_share(config: ClusterConfig) -> None:
    """Raise `InputError` if `--cache` leaves too little memory per node."""
    if config.cache and (share := maxmemory_share_bytes(config)) < SHARE_BYTES_MIN:
        has_overrides = any(port_overrides(config, plan).get("maxmemory") for plan in config.active_nodes)
        hint = "; per-port maxmemory settings count against this budget" if has_overrides else ""
        if config.cache.isdecimal():
            hint = f"; add a unit, such as {config.cache}mb, or give a percentage of memory, such as 80%"
        raise InputError(
            f"--cache {config.cache} is too small: it leaves {max(share, 0) / _MIB:.1f} MiB per "
            f"node on this host, and each needs {SHARE_BYTES_MIN // _MIB} MiB{hint}"
        )
