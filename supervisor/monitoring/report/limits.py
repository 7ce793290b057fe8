"""Describes the memory limit and eviction policy of each port, for the output of `up`."""

from collections.abc import Iterable, Sequence

from pycluster.supervisor.configuration.port_records import MemcachedPort
from pycluster.supervisor.monitoring.report.report import NodeReport
from pycluster.supervisor.wording import join_truncated, join_with_and


def describe_limits(nodes: Iterable[NodeReport], memcached_ports: Sequence[MemcachedPort]) -> list[str]:
    """Return a line for the nodes with slots and one for each plain or memcached port.

    Nodes of one port that differ get separate lines. A node that has reported no policy is omitted.
    """
    groups: dict[tuple[int, int, str], list[str]] = {}
    for node in nodes:
        if policy := node.maxmemory_policy:
            groups.setdefault((node.plain_port, node.maxmemory_bytes, policy), []).append(node.name)
    lines: list[str] = []
    for (port, limit_bytes, policy), names in sorted(groups.items()):
        shared = [port, *(each.port for each in memcached_ports if each.plain_port == port != each.port)]
        label = describe_ports(names, shared if port else ())
        if port and sum(key[0] == port for key in groups) > 1:
            label += f" ({join_truncated(names)})"
        effect = " (writes fail when full)" if limit_bytes and policy == "noeviction" else ""
        lines.append(
            f"{'' if lines else 'memory':10}{label}: {describe_limit(limit_bytes)}, {policy}{effect}"
        )
    return lines


def describe_ports(node_names: Sequence[str], shared_ports: Sequence[int]) -> str:
    """Name a group of nodes by its plain and memcached ports, or by the nodes' own ports if the group has no
    such ports.
    """
    if shared_ports:
        return f"port{'s' if len(shared_ports) > 1 else ''} {join_with_and([*map(str, shared_ports)])}"
    if len(node_names) == 1:
        return f"port {node_names[0]}"
    first = int(node_names[0]) if node_names[0].isdecimal() else 0
    is_range = [*node_names] == [str(first + index) for index in range(len(node_names))]
    return f"ports {first}-{node_names[-1]}" if is_range else f"ports {join_truncated(node_names)}"


def describe_limit(limit_bytes: int) -> str:
    """Format a `maxmemory` value, where 0 means no limit."""
    if not limit_bytes:
        return "unlimited"
    return f"{describe_size(limit_bytes) if limit_bytes >= 2**20 else f'{limit_bytes} bytes'} per node"


def describe_size(size_bytes: int) -> str:
    """Format an amount of memory in MiB or GiB."""
    size, unit = (size_bytes / 2**30, "GiB") if size_bytes >= 2**30 else (size_bytes / 2**20, "MiB")
    return f"{size:.2f}".rstrip("0").rstrip(".") + f" {unit}"
