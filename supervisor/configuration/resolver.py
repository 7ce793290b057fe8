"""The precedence rules for a host's settings: computes each effective value and its source. No I/O.

`pycluster.node.settings.layers.resolve_node` adds the layers of a single node.
"""

from collections.abc import Collection, Mapping

from pycluster.node.settings.layers import Resolved, Source
from pycluster.runtime.user_lines import USER_SETTING_PREFIX, USERS, with_rules
from pycluster.supervisor.configuration.memory import (
    CACHE_POLICY_DEFAULT,
    MEMCACHED_MAXMEMORY_DEFAULT,
    NOEVICTION,
    POLICY_SETTING,
)
from pycluster.supervisor.configuration.port_entries import is_port_entry
from pycluster.supervisor.configuration.settings import STOP_WRITES_SETTING


def resolve_host(
    given: Mapping[str, str], defaulted: Collection[str], cluster_wide: Mapping[str, str]
) -> Resolved:
    """Resolve the settings that all nodes of a host have in common.

    Args:
        given: The settings that `up` has stored on the host.
        defaulted: The names in `given` that hold a default of `up`, not an explicit value.
        cluster_wide: The cluster-wide settings. An entry `user NAME` replaces the rules of that user only.
            An ACL file overrides all such entries.
    """
    layer: dict[str, str] = {}
    if "save" in cluster_wide and STOP_WRITES_SETTING in defaulted:
        # Setting `save` explicitly also enables Redis's default of rejecting writes after a failed save.
        layer[STOP_WRITES_SETTING] = "yes"
    rules: dict[str, str] = {}
    for name, value in cluster_wide.items():
        if name.startswith(USER_SETTING_PREFIX):
            rules[name.removeprefix(USER_SETTING_PREFIX)] = value
        elif not is_port_entry(name):
            layer[name] = value
    if rules:
        layer[USERS] = "" if given.get("aclfile") else with_rules(given.get(USERS, ""), rules)
    host = Resolved(dict(given), {name: Source.HOST for name in given if name not in defaulted})
    return host.overridden(Source.CLUSTER_WIDE, layer)


def resolve_shard(
    host: Resolved,
    *,
    cache_share: str,
    is_plain: bool,
    is_memcached_only: bool,
    overrides: Mapping[str, str],
    is_redis_port: bool = False,
    cache_policy: str = "",
) -> Resolved:
    """Resolve the settings that a host assigns to its nodes of one shard.

    Args:
        host: The result of `resolve_host`.
        cache_share: Each node's share of `--cache`; empty without `--cache`.
        is_plain: Whether the shard belongs to a plain port. `--cache` does not make such a shard evict,
            because it may hold job queues.
        is_memcached_only: Whether the shard belongs to a memcached port. Such a shard is always a cache,
            regardless of the host's settings, and accepts writes even when saving fails.
        overrides: The settings of the shard's port.
        is_redis_port: Whether the shard belongs to a Redis port, which never inherits an eviction policy.
        cache_policy: The policy that `--cache` on another host implies for the shards with slots.
    """
    cache = {"maxmemory": cache_share} if cache_share else {}
    if is_memcached_only:
        memcached = {
            "maxmemory": MEMCACHED_MAXMEMORY_DEFAULT,
            POLICY_SETTING: CACHE_POLICY_DEFAULT,
            STOP_WRITES_SETTING: "no",
            "eviction-protect": "",
        }
        host = host.overridden(Source.MEMCACHED, memcached)
        del host.values["eviction-protect"]
    elif cache_share:
        if host.source("maxmemory") is Source.CLUSTER_WIDE:
            del cache["maxmemory"]
        if is_plain or POLICY_SETTING not in host.values:
            cache[POLICY_SETTING] = NOEVICTION if is_plain else CACHE_POLICY_DEFAULT
    elif cache_policy and not is_plain and POLICY_SETTING not in host.values:
        cache[POLICY_SETTING] = cache_policy
    host = host.overridden(Source.CACHE, cache)
    if is_redis_port:
        host = host.overridden(Source.DEFAULT, {POLICY_SETTING: NOEVICTION})
    return host.overridden(Source.PORT, overrides)
