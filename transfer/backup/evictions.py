"""Checks whether a backup's settings would expose the target's keys to eviction. No I/O."""

from pycluster.supervisor.configuration.cluster_config import ClusterConfig
from pycluster.supervisor.configuration.memory import (
    EVICTION_SETTINGS,
    NOEVICTION,
    POLICY_SETTING,
    PROTECT_SETTING,
)
from pycluster.supervisor.directory.node_settings import eviction_policy, shard_settings


def eviction_exposure_error(
    before: ClusterConfig, after: ClusterConfig, port: int, running_policy: str = ""
) -> str:
    """Return an error message if keys that are safe from eviction would become evictable, otherwise "".

    Args:
        before: the current cluster configuration.
        after: the configuration with the backup's settings applied.
        port: a plain port, or 0 for the sharded keyspace.
        running_policy: a primary's live policy, which CONFIG SET may have changed. Empty uses the configured
            policy.
    """
    old, new = eviction_policy(before, port), eviction_policy(after, port)
    was_protected, protected = (
        shard_settings(each, port).values.get(PROTECT_SETTING, "").split() for each in (before, after)
    )
    if new == NOEVICTION or "*" in protected:
        return ""
    if new != old and _eviction_scope(new) > min(
        _eviction_scope(old), _eviction_scope(running_policy or old)
    ):
        detail, name, value = f"under {new}", POLICY_SETTING, new
    elif unprotected := [pattern for pattern in was_protected if pattern not in protected]:
        detail, name, value = (
            f"matching {' '.join(unprotected)}",
            PROTECT_SETTING,
            f"'{' '.join(protected)}'",
        )
    else:
        return ""
    subject = f"port {port} has" if port else "the cluster's slots have"
    option = f"{before.port_option(port)} {port},{name}={value}" if port else f"--{name} {value}"
    return (
        f"{subject} data, and the backup's settings would start evicting keys {detail}: omit "
        f"--settings, or allow this first with `up {option}`. Nothing has changed"
    )


def changes_eviction_settings(before: ClusterConfig, after: ClusterConfig, port: int) -> bool:
    """Return whether the memory limit or eviction settings change for a plain port (0: the sharded
    keyspace).
    """
    old, new = shard_settings(before, port).values, shard_settings(after, port).values
    return any(old.get(name) != new.get(name) for name in EVICTION_SETTINGS)


def _eviction_scope(policy: str) -> int:
    """Rank the keys that a policy can evict: 0 for none, 1 for keys with a TTL, 2 for all."""
    if policy == NOEVICTION:
        return 0
    return 1 if policy.startswith("volatile") else 2
