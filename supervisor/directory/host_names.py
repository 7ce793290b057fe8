"""Finds a host of the cluster by the name that a user gives."""

from typing import TYPE_CHECKING

from pycluster.supervisor.errors import InputError
from pycluster.supervisor.wording import join_truncated

if TYPE_CHECKING:
    from pycluster.cluster.map.cluster_map import ClusterMap, HostRecord

ID_PREFIX_LENGTH_MIN = 4


def find_host(name: str, cluster_map: ClusterMap, *, label: str) -> HostRecord:
    """Find a host by address or id prefix. Raise `InputError`, which starts with `label`, unless exactly one
    host matches.
    """
    found = matching_hosts(name, cluster_map)
    if len(found) != 1:
        known = join_truncated([host.display_name for host in found or cluster_map.hosts])
        problem = "is ambiguous; it matches" if found else "matches no host; the hosts are"
        is_short = not found and len(name) < ID_PREFIX_LENGTH_MIN
        hint = f"; a prefix of an id needs at least {ID_PREFIX_LENGTH_MIN} characters" if is_short else ""
        raise InputError(f"{label} {name!r} {problem} {known}{hint}")
    return found[0]


def matching_hosts(name: str, cluster_map: ClusterMap) -> list[HostRecord]:
    """Return the hosts that have this address or id prefix."""
    return [
        host
        for host in cluster_map.hosts
        if name in (host.bus_host, f"{host.bus_host}:{host.bus_port}")
        or (len(name) >= ID_PREFIX_LENGTH_MIN and host.host_id.startswith(name))
    ]
