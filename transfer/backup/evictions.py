"""What the settings of a backup mean for keys that the target does not evict; does no I/O."""

from pycluster.supervisor.directory.cluster_config import ClusterConfig, NodePlan
from pycluster.supervisor.directory.node_settings import NOEVICTION, POLICY, policy_of, settings_of

_PROTECT = "eviction-protect"


def why_exposed(before: ClusterConfig, after: ClusterConfig, port: int, running_policy: str = "") -> str:
    """Why keys that are safe from eviction would not be any more, and what allows it; empty if they stay so.

    Args:
        before: the cluster as it is.
        after: with the settings of the backup.
        port: a plain port; 0: the nodes with slots.
        running_policy: what a primary has now, perhaps by CONFIG SET; empty: what the cluster says.
    """
    old, new = policy_of(before, port), policy_of(after, port)
    was_protected, protected = (_settings(each, port).get(_PROTECT, "").split() for each in (before, after))
    if new == NOEVICTION or "*" in protected:
        return ""
    if new != old and _reach(new) > min(_reach(old), _reach(running_policy or old)):
        what, name, value = f"by {new}", POLICY, new
    elif lost := [pattern for pattern in was_protected if pattern not in protected]:
        what, name, value = f"also {' '.join(lost)}", _PROTECT, f"'{' '.join(protected)}'"
    else:
        return ""
    place = f"port {port} has" if port else "the nodes with slots have"
    option = f"--plain-port {port},{name}={value}" if port else f"--{name} {value}"
    return (
        f"{place} data, and would begin to evict, {what}: leave out --settings, or allow it first with "
        f"`up {option}`. Nothing has changed"
    )


def changes_eviction(before: ClusterConfig, after: ClusterConfig, port: int) -> bool:
    """Whether the nodes behind a port, or with 0 those with slots, get other rules about their memory."""
    old, new = _settings(before, port), _settings(after, port)
    return any(old.get(name) != new.get(name) for name in ("maxmemory", POLICY, _PROTECT))


def _settings(config: ClusterConfig, port: int) -> dict[str, str]:
    return settings_of(config, NodePlan(node_id="", port=0, plain_port=port))


def _reach(policy: str) -> int:
    """Which keys a policy evicts: 0 none, 1 those that expire, 2 all."""
    if policy == NOEVICTION:
        return 0
    return 1 if policy.startswith("volatile") else 2
