"""Keeps `noeviction` plain ports from starting to evict as a side effect, and reports implicit policy
changes.

With `--cache`, plain ports do not inherit the general eviction policy. Without `--cache` they do, so a host
would evict queued jobs under a policy meant for the cache, unless the port has its own `noeviction` override.
"""

from collections.abc import Collection, Iterable, Mapping

from pycluster.cluster.charter.charter import MemberRecord
from pycluster.supervisor.directory.cluster_config import ClusterConfig
from pycluster.supervisor.directory.node_settings import NOEVICTION, POLICY, policy_of
from pycluster.supervisor.errors import InputError
from pycluster.supervisor.links.probe import Target, execute, fields_of


def ports_to_keep(before: ClusterConfig, after: ClusterConfig) -> list[int]:
    """Return the plain ports that need a `noeviction` override because `--cache` is being removed."""
    if after.cache or not before.cache:
        return []
    # Another host may still use `--cache`, and later set a cluster-wide policy that is meant for its cache.
    ports = _following_all(before, after)
    return [port for port in ports if after.bus_port or policy_of(after, port) != NOEVICTION]


def replica_ports_needing_noeviction(
    after: ClusterConfig, primaries: Mapping[int, MemberRecord]
) -> list[int]:
    """Return the new plain ports that would evict on this host although their remote `primaries` do not.
    Blocks.

    Raises:
        InputError: a primary does not report its policy.
    """
    ports = (port for port in _following_all(after, after) if port in primaries)
    return [
        port
        for port in ports
        if policy_of(after, port) != NOEVICTION and _ask_policy(after, port, primaries[port]) == NOEVICTION
    ]


def with_kept(own: Mapping[int, Mapping[str, str]], ports: Iterable[int]) -> dict[int, Mapping[str, str]]:
    """Return the per-port settings with a `noeviction` override added for `ports`."""
    return {**own, **{port: {**own.get(port, {}), POLICY: NOEVICTION} for port in ports}}


def check_none_begins_to_evict(
    before: ClusterConfig, after: ClusterConfig, *, but: Collection[int] = ()
) -> None:
    """Raise `InputError` if a `noeviction` plain port that is not in `but` would start to evict."""
    for port in _following_all(before, after):
        if port not in but and policy_of(before, port) == NOEVICTION != policy_of(after, port):
            raise InputError(
                f"port {port} would start evicting keys under {policy_of(after, port)}; set its "
                f"policy explicitly first with `up --plain-port {port},{POLICY}=POLICY`"
            )


def describe_policies(before: ClusterConfig, after: ClusterConfig) -> list[str]:
    """Return a message for each eviction policy that changes as a side effect of other settings."""
    named = after.settings.get(POLICY)
    is_told = named is not None and named != before.settings.get(POLICY)
    places = {port: f"port {port}" for port in _following_all(before, after)}
    if not is_told and after.sharded_nodes:
        places = {0: "sharded nodes", **places}
    return [
        f"{place}: {POLICY} is now {new} (was {old})"
        for port, place in places.items()
        if (new := policy_of(after, port)) != (old := policy_of(before, port))
    ]


def describe_kept(ports: Iterable[int]) -> list[str]:
    """Return a message for each port that was given a `noeviction` override."""
    return [
        f"port {port} keeps {NOEVICTION} as a per-port override; remove it with `--plain-port "
        f"{port},{POLICY}=`"
        for port in ports
    ]


def _following_all(before: ClusterConfig, after: ClusterConfig) -> list[int]:
    """Return the plain ports that are open in both configs and have a policy override in neither."""
    return [
        port
        for port in after.open_plain_ports
        if port in before.open_plain_ports
        and not any(POLICY in each.port_settings.get(port, {}) for each in (before, after))
    ]


def _ask_policy(config: ClusterConfig, port: int, primary: MemberRecord) -> str:
    target = Target.anywhere(config, primary.host, primary.port, is_plain=True)
    try:
        [reply] = execute(target, [("CONFIG", "GET", POLICY)])
    except OSError:
        reply = None
    if (policy := fields_of(reply).get(POLICY)) is None:
        raise InputError(
            f"cannot get the eviction policy from the primary of port {port}; set it for this host "
            f"with `--plain-port {port},{POLICY}=POLICY`"
        )
    return str(policy)
