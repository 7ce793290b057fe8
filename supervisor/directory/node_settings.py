"""Passes a cluster's configuration to the settings resolver, and divides `--cache` among the nodes."""

import math
from collections.abc import Mapping

import attrs

from pycluster.cluster.shard_mode import CONSISTENCY_DEFAULT_SETTING, Consistency
from pycluster.node.settings.layers import Resolved, Source, resolve_node
from pycluster.runtime.shard_kind import is_cache
from pycluster.supervisor.configuration.cluster_config import ClusterConfig, NodePlan
from pycluster.supervisor.configuration.facts import CACHE_POLICY, is_redis_shard, received_facts
from pycluster.supervisor.configuration.memory import (
    NOEVICTION,
    POLICY_SETTING,
    SHARE_BYTES_MIN,
    cache_bytes,
    is_cache_policy,
    parse_size,
    safe_cache_bytes,
)
from pycluster.supervisor.configuration.open_users import PROTECTED_DEFAULT_MARK, PROTECTED_MODE
from pycluster.supervisor.configuration.persistence_defaults import (
    aof_mark,
    awaits_disk_space,
    is_persistence_unset,
    no_aof_mark,
    save_mark,
    with_persistence_default,
    with_port_marks,
)
from pycluster.supervisor.configuration.port_entries import port_entries
from pycluster.supervisor.configuration.resolver import resolve_shard
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.errors import InputError
lazy from pycluster.node.settings.override_file import read_overrides

_MIB = 1 << 20


def host_settings(config: ClusterConfig) -> Resolved:
    """Return the settings that all nodes of a host have in common, with the default of protected mode."""
    if PROTECTED_DEFAULT_MARK in config.defaulted and PROTECTED_MODE not in config.settings:
        return config.resolved.overridden(Source.DEFAULT, {PROTECTED_MODE: "yes"})
    return config.resolved


def shard_settings(config: ClusterConfig, plain_port: int) -> Resolved:
    """Return the settings of a plain port's nodes, or of the sharded nodes if `plain_port` is 0."""
    share = maxmemory_share(config, plain_port) if config.cache else ""
    stated = _stated_settings(config, plain_port, share)
    settings = with_persistence_default(stated, config.defaulted, plain_port)
    is_redis_store = is_redis_shard(config, plain_port) and not is_cache(settings.values)
    if settings.values.get("consistency", "").lower() == Consistency.EVENTUAL.value:
        return settings.overridden(Source.DEFAULT, {CONSISTENCY_DEFAULT_SETTING: Consistency.EVENTUAL.value})
    if is_redis_store:
        return settings.overridden(
            Source.DEFAULT, {CONSISTENCY_DEFAULT_SETTING: Consistency.REPLICATED.value}
        )
    return settings


def settings_without_shares(config: ClusterConfig, plain_port: int) -> Resolved:
    """Like `shard_settings`, without the default persistence and the size of `--cache`. No I/O."""
    return _stated_settings(config, plain_port, str(SHARE_BYTES_MIN) if config.cache else "")


def with_recorded_stores(config: ClusterConfig) -> ClusterConfig:
    """Mark the shards that have the default of a store, so that they keep their AOF if they become caches.

    The marks of a shard end when its port closes, and when the user sets `appendonly`.
    """
    if not config.has_shard_defaults:
        return config
    marks = set()
    for port in (0, *config.plain_ports):
        settings = settings_without_shares(config, port)
        if not is_persistence_unset(settings):
            continue
        if no_aof_mark(port) in config.defaulted:
            marks.add(no_aof_mark(port))
        elif aof_mark(port) in config.defaulted or not is_cache(settings.values):
            marks |= {save_mark(port)}.intersection(config.defaulted)
            if not awaits_disk_space(config.defaulted, port):
                marks.add(aof_mark(port))
    defaulted = with_port_marks(config.defaulted, marks)
    return config if defaulted == config.defaulted else attrs.evolve(config, defaulted=defaulted)


def _stated_settings(config: ClusterConfig, plain_port: int, share: str) -> Resolved:
    entries = (each for each in port_entries(config.port_values) if each.port == plain_port)
    changed_by_clients = {each.setting: config.common[each.name].value for each in entries}
    return _configured_settings(config, plain_port, share).overridden(Source.CLIENT, changed_by_clients)


def _configured_settings(config: ClusterConfig, plain_port: int, cache_share: str) -> Resolved:
    return resolve_shard(
        host_settings(config),
        cache_share=cache_share,
        is_plain=bool(plain_port),
        is_memcached_only=plain_port in config.port_numbers("memcached"),
        overrides=config.port_settings.get(plain_port, {}),
        is_redis_port=is_redis_shard(config, plain_port),
        cache_policy=received_facts(config).get(CACHE_POLICY, ""),
    )


def effective_settings(config: ClusterConfig, plan: NodePlan) -> dict[str, str]:
    """Return the settings that the supervisor assigns to one node."""
    return shard_settings(config, plan.plain_port).values


def settings_at_startup(directory: ClusterDirectory, config: ClusterConfig, plan: NodePlan) -> Resolved:
    """Return the settings that a node would start with, including those saved by CONFIG REWRITE.

    Raises `ConfigFileError` or `OSError`.
    """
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


def cache_budget_bytes(config: ClusterConfig) -> int:
    """Return the sum of the nodes' limits that `--cache` allows."""
    return safe_cache_bytes(config.cache, len(config.active_nodes), config.supervisor_pid)


def maxmemory_share(config: ClusterConfig, plain_port: int = 0) -> str:
    """Return the `maxmemory` that `--cache` assigns to a port's nodes, unless the port has an override.

    If a percentage is more than the host can hold safely, only the nodes that evict get less. Any other node
    could already hold more data than the smaller share.
    """
    share = maxmemory_share_bytes(config)
    if excess := cache_bytes(config.cache, config.supervisor_pid) - cache_budget_bytes(config):
        ports = [plan.plain_port for plan in config.active_nodes]
        evicting = {port for port in set(ports) if _is_evicting_share(config, port)}
        if plain_port in evicting:
            share -= math.ceil(excess / sum(port in evicting for port in ports))
    return f"{max(share, SHARE_BYTES_MIN) // _MIB}mb"


def _is_evicting_share(config: ClusterConfig, plain_port: int) -> bool:
    settings = _configured_settings(config, plain_port, cache_share=str(SHARE_BYTES_MIN))
    policy = settings.values.get(POLICY_SETTING, NOEVICTION)
    return settings.source("maxmemory") is Source.CACHE and is_cache_policy(policy)


def maxmemory_share_bytes(config: ClusterConfig) -> int:
    """Return an equal share of the full `--cache` for each node without a `maxmemory` override."""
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
