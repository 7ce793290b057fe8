"""Computes each node's effective settings from the host's settings, its memory share and its port's
overrides.
"""

from collections.abc import Mapping

from pycluster.supervisor.directory.cluster_config import ClusterConfig, NodePlan
from pycluster.supervisor.errors import InputError
from pycluster.supervisor.settings.memory import (
    CACHE_POLICY_DEFAULT,
    MEMCACHED_MAXMEMORY_DEFAULT,
    SHARE_BYTES_MIN,
    cache_bytes,
    parse_size,
)
from pycluster.supervisor.settings.settings import STOP_WRITES_SETTING

POLICY_SETTING = "maxmemory-policy"
NOEVICTION = "noeviction"
_MIB = 1 << 20


def effective_settings(config: ClusterConfig, plan: NodePlan) -> dict[str, str]:
    """Return the effective settings of one node.

    Cluster-wide settings (`config set`) override this host's `--cache`. With `--cache`, the nodes of a plain
    port do not evict unless the port overrides the policy, because they may hold job queues. A memcached-only
    shard is always a cache, regardless of the other nodes' settings, and accepts writes even when saving
    fails.
    """
    settings = dict(config.settings)
    if plan.plain_port in config.memcached_only_ports:
        settings.pop("eviction-protect", None)
        settings["maxmemory"] = maxmemory_share(config) if config.cache else MEMCACHED_MAXMEMORY_DEFAULT
        settings |= {POLICY_SETTING: CACHE_POLICY_DEFAULT, STOP_WRITES_SETTING: "no"}
    elif config.cache:
        if "maxmemory" not in config.common:
            settings["maxmemory"] = maxmemory_share(config)
        settings[POLICY_SETTING] = (
            NOEVICTION if plan.plain_port else settings.get(POLICY_SETTING, CACHE_POLICY_DEFAULT)
        )
    return {**settings, **port_overrides(config, plan)}


def eviction_policy(config: ClusterConfig, plain_port: int) -> str:
    """Return the eviction policy of a plain port's nodes, or of the sharded nodes if `plain_port` is 0."""
    plan = NodePlan(node_id="", port=0, plain_port=plain_port)
    return effective_settings(config, plan).get(POLICY_SETTING, NOEVICTION).lower()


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
        maxmemory_share(each) if each.cache and "maxmemory" not in each.common else ""
        for each in (before, after)
    )
    if old and not after.cache and not parse_size(after.settings.get("maxmemory", "0")):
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
            hint = f"; add a unit, such as {config.cache}mb, or give a percentage of memory, such as 60%"
        raise InputError(
            f"--cache {config.cache} is too small: it leaves {max(share, 0) / _MIB:.1f} MiB per "
            f"node on this host, and each needs {SHARE_BYTES_MIN // _MIB} MiB{hint}"
        )
