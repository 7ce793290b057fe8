"""Sums the memory limits of a port's shards, for `up` and `status`. No I/O.

A limit applies to each node, and a replica holds the same data as its primary, so a port's capacity is much
less than the memory of its nodes.
"""

import attrs

from pycluster.supervisor.monitoring.report.limits import describe_limits, describe_ports, describe_size
from pycluster.supervisor.monitoring.report.report import ClusterReport, NodeReport
from pycluster.supervisor.wording import join_truncated, join_with_and, pluralize


@attrs.frozen(kw_only=True)
class PortCapacity:
    """The memory of the shards behind a port. Each shard counts once, regardless of its replicas.

    Attributes:
        name: The ports at which clients reach the shards.
        plain_port: The port that identifies a shard without slots; 0 for the shards with slots.
        capacity_bytes: The sum of the shards' limits, each the `maxmemory` of its smallest node.
        used_bytes: The memory that counts towards it, including the replication backlog.
        shards_count: The shards in these sums, which are those with a responsive node on this host.
        other_shards_count: The port's remaining shards.
        smallest_nodes: The addresses of the nodes that limit a shard to less than its other nodes allow.
    """

    name: str
    plain_port: int
    capacity_bytes: int
    used_bytes: int
    shards_count: int
    other_shards_count: int
    smallest_nodes: tuple[str, ...] = ()

    def __str__(self) -> str:
        total = self.shards_count + self.other_shards_count
        shards = f" in {pluralize(total, 'shard')}" if total > 1 else ""
        if self.other_shards_count:
            shards = f" in this host's {self.shards_count} of {total} shards"
        used = f"{describe_size(self.used_bytes)} used ({100 * self.used_bytes / self.capacity_bytes:.0f} %)"
        cause = f"; limited by the smaller maxmemory of {join_truncated(self.smallest_nodes)}"
        size = describe_size(self.capacity_bytes)
        return f"{self.name}: {size}{shards}, {used}{cause if self.smallest_nodes else ''}"


def describe_memory(report: ClusterReport) -> list[str]:
    """Return the lines of `up` on the nodes' limits and policies, and on the resulting capacities."""
    return [*describe_limits(report.nodes, report.memcached_ports), *describe_capacities(report)]


def describe_capacities(report: ClusterReport) -> list[str]:
    """Return a line for each port that has a memory limit."""
    return [f"{'' if index else 'capacity':10}{each}" for index, each in enumerate(port_capacities(report))]


def port_capacities(report: ClusterReport) -> list[PortCapacity]:
    """Return the capacity of the shards with slots and of each other shard, except unlimited ones."""
    capacities = []
    for plain_port in sorted({node.plain_port for node in report.nodes}):
        primaries = [
            node
            for node in report.all_nodes
            if node.role == "primary" and node.plain_port == plain_port and (node.slots or plain_port)
        ]
        measured = [node for primary in primaries if (node := _local_node_of_shard(report, primary))]
        if measured and all(node.maxmemory_bytes for node in measured):
            capacity = PortCapacity(
                name=_name(report, plain_port),
                plain_port=plain_port,
                capacity_bytes=sum(node.maxmemory_bytes for node in measured),
                used_bytes=sum(node.used_bytes for node in measured),
                shards_count=len(measured),
                other_shards_count=len(primaries) - len(measured),
                smallest_nodes=tuple(node.smallest_node for node in measured if node.smallest_node),
            )
            capacities.append(capacity)
    return capacities


def _local_node_of_shard(report: ClusterReport, primary: NodeReport) -> NodeReport | None:
    """Return `primary` or else one of its replicas, if that node is on this host and has replied."""
    replied = [node for node in report.nodes if node.maxmemory_policy]
    replicas = (node for node in replied if node.primary == primary.name)
    return primary if primary in replied else next(replicas, None)


def _name(report: ClusterReport, plain_port: int) -> str:
    """Name a keyspace by the ports that the proxy or its nodes serve for it."""
    kinds = {each.port: "memcached" for each in report.memcached_ports if each.plain_port == plain_port}
    kinds |= {each.port: each.kind for each in report.proxy_ports if each.plain_port == plain_port}
    names = [f"{kind} port {port}" for port, kind in sorted(kinds.items())]
    if plain_port and plain_port not in kinds:
        names.insert(0, f"port {plain_port}")
    node_names = [node.name for node in report.nodes if not node.plain_port]
    return join_with_and(names) if names else describe_ports(node_names, ())
