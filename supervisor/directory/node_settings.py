"""What each node of a host runs with: the cluster's settings, its share of the memory, its plain port's."""

from collections.abc import Mapping

from pycluster.supervisor.directory.cluster_config import ClusterConfig, NodePlan
from pycluster.supervisor.errors import InputError
from pycluster.supervisor.settings.memory import (
    CACHE_POLICY,
    MEMCACHED_SIZE,
    SHARE_BYTES_MIN,
    cache_bytes,
    size_of,
)
from pycluster.supervisor.settings.settings import STOP_WRITES

POLICY = "maxmemory-policy"
NOEVICTION = "noeviction"
_MIB = 1 << 20


def settings_of(config: ClusterConfig, plan: NodePlan) -> dict[str, str]:
    """The settings of one node.

    What `config set` has given all hosts counts more than this one's `--cache`. Where nodes share the memory
    as a cache, those behind a plain port evict nothing unless it says so: jobs are no cache. What memcached's
    clients have for themselves is always one, whatever other nodes have, and takes writes also when it cannot
    be saved.
    """
    settings = dict(config.settings)
    if plan.plain_port in config.caches_of_memcached:
        settings.pop("eviction-protect", None)
        settings["maxmemory"] = share_of(config) if config.cache else MEMCACHED_SIZE
        settings |= {POLICY: CACHE_POLICY, STOP_WRITES: "no"}
    elif config.cache:
        if "maxmemory" not in config.common:
            settings["maxmemory"] = share_of(config)
        settings[POLICY] = NOEVICTION if plan.plain_port else settings.get(POLICY, CACHE_POLICY)
    return {**settings, **own_settings(config, plan)}


def policy_of(config: ClusterConfig, plain_port: int) -> str:
    """By what the nodes behind a port evict; 0: those with slots."""
    plan = NodePlan(node_id="", port=0, plain_port=plain_port)
    return settings_of(config, plan).get(POLICY, NOEVICTION).lower()


def own_settings(config: ClusterConfig, plan: NodePlan) -> Mapping[str, str]:
    """What a node has of its plain port."""
    return config.port_settings.get(plan.plain_port, {})


def share_of(config: ClusterConfig) -> str:
    """The maxmemory that `--cache` gives each node that has none of its own."""
    return f"{max(share_bytes(config), SHARE_BYTES_MIN) // _MIB}mb"


def share_bytes(config: ClusterConfig) -> int:
    """What `--cache` leaves to each node that has no maxmemory of its own."""
    own = [own_settings(config, plan).get("maxmemory") for plan in config.staying_nodes]
    taken = sum(size_of(maxmemory) for maxmemory in own if maxmemory)
    return (cache_bytes(config.cache, config.supervisor_pid) - taken) // max(own.count(None), 1)


def describe_share(before: ClusterConfig, after: ClusterConfig) -> list[str]:
    """A line if `--cache` gives nodes another part of the memory."""
    old, new = (
        share_of(each) if each.cache and "maxmemory" not in each.common else "" for each in (before, after)
    )
    if old and not after.cache and not size_of(after.settings.get("maxmemory", "0")):
        return [f"nodes have no limit now, each had {old}: --maxmemory sets one"]
    if new in ("", old):
        return []
    return [f"each node's share of the cache is {new} now{f', was {old}' if old else ''}"]


def describe_exceptions(config: ClusterConfig, given: Mapping[str, str]) -> list[str]:
    """What settings for all hosts overrule on this one, and which of its ports keep another value."""
    after = config.with_common_change(given)
    of_ports = {plan.plain_port: settings_of(after, plan) for plan in after.staying_nodes if plan.plain_port}
    lines = [
        f"port {port} keeps {name} {settings.get(name) or 'none'}"
        for port, settings in of_ports.items()
        for name, value in given.items()
        if settings.get(name, "") != value
    ]
    if config.cache and "maxmemory" in given:
        lines.append(f"maxmemory counts more than --cache {config.cache}, until `config unset maxmemory`")
    return lines


def check_share(config: ClusterConfig) -> None:
    """Raises InputError if `--cache` leaves too little for a node."""
    if config.cache and (share := share_bytes(config)) < SHARE_BYTES_MIN:
        has_own = any(own_settings(config, plan).get("maxmemory") for plan in config.staying_nodes)
        taken = "; the maxmemory that ports have of their own is a part of it" if has_own else ""
        if config.cache.isdecimal():
            taken = f"; a size has a unit, as {config.cache}mb, or is a part of the memory, as 60%"
        raise InputError(
            f"--cache {config.cache} is too little: {max(share, 0) / _MIB:.1f} MiB for each node here, "
            f"which needs {SHARE_BYTES_MIN // _MIB} MiB{taken}"
        )
