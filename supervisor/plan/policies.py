"""Keeps plain ports that refuse writes from evicting as a side effect, and names policies that change as one.

Beside `--cache`, the policy of all nodes is not that of plain ports. So a host without `--cache` would evict
jobs by a policy that was meant for a cache, unless the port gets ``noeviction`` as a setting of its own.
"""

from collections.abc import Collection, Iterable, Mapping

from pycluster.cluster.charter.charter import MemberRecord
from pycluster.supervisor.directory.cluster_config import ClusterConfig
from pycluster.supervisor.directory.node_settings import NOEVICTION, POLICY, policy_of
from pycluster.supervisor.errors import InputError
from pycluster.supervisor.links.probe import Target, execute, fields_of


def ports_to_keep(before: ClusterConfig, after: ClusterConfig) -> list[int]:
    """Plain ports that need ``noeviction`` of their own, as `--cache` ends."""
    if after.cache or not before.cache:
        return []
    # Another host may still have `--cache`, and give all a policy later that is meant for its cache.
    ports = _following_all(before, after)
    return [port for port in ports if after.bus_port or policy_of(after, port) != NOEVICTION]


def copies_to_keep(after: ClusterConfig, primaries: Mapping[int, MemberRecord]) -> list[int]:
    """New plain ports that would evict here, although their ``primaries`` on other hosts do not; blocks.

    Raises:
        InputError: one of those does not say.
    """
    ports = (port for port in _following_all(after, after) if port in primaries)
    return [
        port
        for port in ports
        if policy_of(after, port) != NOEVICTION and _ask_policy(after, port, primaries[port]) == NOEVICTION
    ]


def with_kept(own: Mapping[int, Mapping[str, str]], ports: Iterable[int]) -> dict[int, Mapping[str, str]]:
    """Settings of ports, with ``noeviction`` for these."""
    return {**own, **{port: {**own.get(port, {}), POLICY: NOEVICTION} for port in ports}}


def check_none_begins_to_evict(
    before: ClusterConfig, after: ClusterConfig, *, but: Collection[int] = ()
) -> None:
    """Raises InputError if a plain port that refuses writes would evict, ``but`` for these."""
    for port in _following_all(before, after):
        if port not in but and policy_of(before, port) == NOEVICTION != policy_of(after, port):
            raise InputError(
                f"port {port} would begin to evict, by {policy_of(after, port)}: "
                f"`up --plain-port {port},{POLICY}=POLICY` says first what it is to do"
            )


def describe_policies(before: ClusterConfig, after: ClusterConfig) -> list[str]:
    """A line for each policy that changes as a consequence of other settings."""
    named = after.settings.get(POLICY)
    is_told = named is not None and named != before.settings.get(POLICY)
    places = {port: f"port {port}" for port in _following_all(before, after)}
    if not is_told and after.sharded_nodes:
        places = {0: "nodes with slots", **places}
    return [
        f"{place}: {POLICY} is {new} now, was {old}"
        for port, place in places.items()
        if (new := policy_of(after, port)) != (old := policy_of(before, port))
    ]


def describe_kept(ports: Iterable[int]) -> list[str]:
    """A line for each port that has got ``noeviction`` of its own."""
    return [
        f"port {port} keeps {NOEVICTION}, as a setting of its own: `--plain-port {port},{POLICY}=` ends that"
        for port in ports
    ]


def _following_all(before: ClusterConfig, after: ClusterConfig) -> list[int]:
    """Plain ports of both that have no policy of their own in either."""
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
            f"the primary of port {port} does not say whether it evicts: "
            f"`--plain-port {port},{POLICY}=POLICY` says it for this host"
        )
    return str(policy)
