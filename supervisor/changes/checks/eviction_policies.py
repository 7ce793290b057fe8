"""Keeps `noeviction` plain ports from starting to evict as a side effect, and reports implicit policy
changes.

With `--cache`, plain ports do not inherit the general eviction policy. Without `--cache` they do, so a host
would evict queued jobs under a policy meant for the cache, unless the port has its own `noeviction` override.
"""

from collections.abc import Mapping

from pycluster.cluster.map.cluster_map import MemberRecord
from pycluster.supervisor.configuration.cluster_config import ClusterConfig
from pycluster.supervisor.configuration.facts import CACHE_POLICY, as_entries
from pycluster.supervisor.configuration.memory import NOEVICTION, POLICY_SETTING, PROTECT_SETTING
from pycluster.supervisor.directory.node_settings import eviction_policy, shard_settings
from pycluster.supervisor.errors import InputError
from pycluster.supervisor.monitoring.connections.probe import execute, reply_to_dict
from pycluster.supervisor.monitoring.sample import locate_node


def ports_needing_noeviction(before: ClusterConfig, after: ClusterConfig) -> list[int]:
    """Return the plain ports that need a `noeviction` override because `--cache` is being removed, or
    because they were Redis ports.
    """
    if after.cache:
        return []
    ports = [
        port
        for port in _ports_inheriting_policy(before, after)
        if port in after.port_numbers("plain") and (before.cache or port in before.port_numbers("redis"))
    ]
    # Another host may still use `--cache`, and later set a cluster-wide policy that is meant for its cache.
    return [port for port in ports if after.bus_port or eviction_policy(after, port) != NOEVICTION]


def replica_ports_needing_noeviction(after: ClusterConfig, policies: Mapping[int, str]) -> list[int]:
    """Return the new plain ports that would evict on this host although their remote primaries do not.

    `policies` is the result of `query_policies`. Raises `InputError` if a relevant policy is unknown.
    """
    ports = (port for port in _ports_inheriting_policy(after, after) if port in policies)
    evicting = [port for port in ports if eviction_policy(after, port) != NOEVICTION]
    for port in evicting:
        if not policies[port]:
            raise InputError(
                f"cannot get the eviction policy from the primary of port {port}; set it for this host "
                f"with `--plain-port {port},{POLICY_SETTING}=POLICY`"
            )
    return [port for port in evicting if policies[port] == NOEVICTION]


def check_no_new_eviction(before: ClusterConfig, after: ClusterConfig) -> None:
    """Raise `InputError` if a `noeviction` plain port would start to evict."""
    for port in _ports_inheriting_policy(before, after):
        if eviction_policy(before, port) == NOEVICTION != eviction_policy(after, port):
            raise InputError(
                f"port {port} would start evicting keys under {eviction_policy(after, port)}; set its "
                f"policy explicitly first with `up --plain-port {port},{POLICY_SETTING}=POLICY`"
            )


def widens_eviction(before: ClusterConfig, after: ClusterConfig, port: int, running_policy: str) -> bool:
    """Return whether more keys of a port become evictable. `running_policy` is a primary's live policy."""
    old, new = eviction_policy(before, port), eviction_policy(after, port)
    was_protected, protected = (
        {*shard_settings(each, port).values.get(PROTECT_SETTING, "").split()} for each in (before, after)
    )
    if new == NOEVICTION or "*" in protected:
        return False
    narrower = (NOEVICTION,) if new.startswith("volatile") else (NOEVICTION, "volatile")
    is_wider = new != old and (old.startswith(narrower) or running_policy.startswith(narrower))
    return is_wider or not was_protected <= protected


def describe_policies(before: ClusterConfig, after: ClusterConfig) -> list[str]:
    """Return a message for each eviction policy that changes as a side effect of other settings."""
    if before.cache and not after.cache:
        after = after.with_cluster_wide_change(as_entries({CACHE_POLICY: ""}))
    named = after.settings.get(POLICY_SETTING)
    is_explicit = named is not None and named != before.settings.get(POLICY_SETTING)
    labels = {port: f"port {port}" for port in _ports_inheriting_policy(before, after)}
    if not is_explicit and after.sharded_nodes:
        labels = {0: "sharded nodes", **labels}
    return [
        f"{label}: {POLICY_SETTING} is now {new} (was {old})"
        for port, label in labels.items()
        if (new := eviction_policy(after, port)) != (old := eviction_policy(before, port))
    ]


def _ports_inheriting_policy(before: ClusterConfig, after: ClusterConfig) -> list[int]:
    """Return the ports that have no policy override in either config, and are plain ports in both configs or
    are converted between a plain port and a Redis port.
    """
    converted = (port for port in after.port_numbers("redis") if port in before.port_numbers("plain"))
    return [
        port
        for port in (*after.port_numbers("plain"), *converted)
        if port in before.port_numbers("plain", "redis")
        and port not in after.closing_ports
        and not any(POLICY_SETTING in each.port_settings.get(port, {}) for each in (before, after))
    ]


def query_policies(config: ClusterConfig, primaries: Mapping[int, MemberRecord]) -> dict[int, str]:
    """Return the eviction policy of each port's primary; empty if the primary does not respond. Blocks."""
    policies = {}
    for port, primary in primaries.items():
        try:
            [reply] = execute(locate_node(config, primary, port).target, [("CONFIG", "GET", POLICY_SETTING)])
        except OSError:
            reply = None
        policies[port] = str(reply_to_dict(reply).get(POLICY_SETTING, ""))
    return policies
