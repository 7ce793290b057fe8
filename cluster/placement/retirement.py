"""Removes drained hosts from the voters and then from the cluster."""

from collections.abc import Collection

from pycluster.cluster.map.changes import Change, ChangeVoter
from pycluster.cluster.map.cluster_map import VOTERS_MAX, ClusterMap, HostId
from pycluster.cluster.map.host_changes import RemoveHost, is_drained
from pycluster.cluster.map.voters import desired_voter_count

RETIRE_INTERVAL_MS = 600
"""The interval between two rounds of these changes, in which the previous round is normally committed."""


def retirement_changes(cluster_map: ClusterMap, unresponsive: Collection[HostId]) -> list[Change]:
    """Return the next changes that remove the drained hosts; empty if there is none or none is safe."""
    drained = [host_id for host_id in sorted(cluster_map.draining_hosts) if is_drained(cluster_map, host_id)]
    voters = {*cluster_map.voters}
    changes: list[Change] = [RemoveHost(host_id=host_id) for host_id in drained if host_id not in voters]
    leaving = max(sorted(voters.intersection(drained)), key=lambda each: each in unresponsive, default=None)
    if leaving is None:
        return changes
    staying = [host for host in cluster_map.hosts if host.host_id not in cluster_map.draining_hosts]
    candidates = [
        host.host_id
        for host in staying
        if host.host_id not in voters and host.host_id not in unresponsive and not host.is_fenced
    ]
    remaining = voters - {leaving}
    # Add the replacement first, so that the cluster tolerates as many failures throughout.
    if candidates and len(voters) < VOTERS_MAX and len(remaining) < desired_voter_count(len(staying)):
        changes.append(ChangeVoter(host_id=candidates[0], is_voter=True))
    elif 2 * len(remaining.difference(unresponsive)) > len(remaining):
        changes.append(ChangeVoter(host_id=leaving, is_voter=False))
    return changes
