"""Tracks the replicas of ports that a plan has requested from the hosts' supervisors, and their refusals."""

from collections.abc import Collection, Iterator

from pycluster.cluster.map.cluster_map import ClusterMap
from pycluster.cluster.map.placement import PortReplica

START_TIMEOUT_MS = 60_000
"""A request without a reply counts as refused after this time. The supervisor may be down, or too old to
report refusals.
"""
TIMEOUT_REASON = "its supervisor has not responded; run `pycluster doctor` and `pycluster logs` there"


class PortReplicaRequests:
    """The coordinator's record of requests and refusals. A new coordinator collects the refusals again."""

    def __init__(self) -> None:
        self._deadlines_ms: dict[PortReplica, int] = {}
        self._refusals: dict[PortReplica, str] = {}

    @property
    def refused(self) -> tuple[PortReplica, ...]:
        """The refused replicas, the latest refusal last."""
        return tuple(self._refusals)

    def track(self, requested: Collection[PortReplica], *, now_ms: int) -> None:
        """Record the replicas that the plan now requests, and treat the overdue ones as refused."""
        deadline_ms = now_ms + START_TIMEOUT_MS
        self._deadlines_ms = {each: self._deadlines_ms.get(each, deadline_ms) for each in requested}
        for replica in requested:
            if now_ms >= self._deadlines_ms[replica]:
                self.refuse(replica, TIMEOUT_REASON)

    def refuse(self, replica: PortReplica, reason: str) -> None:
        """Record that a host does not start a requested replica."""
        self._deadlines_ms.pop(replica, None)
        self._refusals.pop(replica, None)
        self._refusals[replica] = reason

    def problems(self, requested: Collection[PortReplica], cluster_map: ClusterMap) -> Iterator[str]:
        """Describe the refusals for each port that has no other host to try."""
        stuck = {each.plain_port for each in requested if each in self._refusals}
        for replica, reason in self._refusals.items():
            if replica.plain_port in stuck:
                yield f"cannot start {describe_replica(replica, cluster_map)}: {reason}, or join another host"


def describe_replica(replica: PortReplica, cluster_map: ClusterMap) -> str:
    """Name a replica by its port and the address of its host."""
    host = cluster_map.hosts_by_id[replica.host_id].bus_host or "this host"
    return f"a replica of port {replica.plain_port} on {host}"
