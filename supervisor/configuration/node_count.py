"""Calculates the number of nodes for `--nodes auto`, without I/O."""

import attrs

from pycluster.cluster.view import NODE_COUNT_MAX
from pycluster.supervisor.configuration.memory import recommended_budget_bytes
from pycluster.supervisor.wording import pluralize

NODE_BYTES_MIN = 64 << 20
"""The least memory for a node without a fixed limit. A smaller node would be largely overhead."""


@attrs.frozen(kw_only=True)
class HostResources:
    """The resources of a host, and the demands on them.

    Attributes:
        maxmemory_bytes: The fixed limit of each sharded node; 0 for none, or for a share of `--cache`.
        port_nodes_bytes: The same for each node that belongs to a port.
        cache_bytes: The `--cache` budget; 0 for none.
        cache_shrinks: Whether that budget shrinks to make room for more processes.
        remote_nodes_count: The nodes of the other hosts, which count towards the cluster's node limit.
    """

    cores_count: int
    memory_bytes: int
    shard_size: int
    maxmemory_bytes: int = 0
    port_nodes_bytes: tuple[int, ...] = ()
    cache_bytes: int = 0
    cache_shrinks: bool = False
    remote_nodes_count: int = 0


@attrs.frozen
class NodeCount:
    """A number of sharded nodes, and the reason why it is not higher."""

    count: int
    reason: str


def choose_node_count(host: HostResources) -> NodeCount:
    """Return the nodes of as many whole shards as fit on `host`, and at least those of one shard."""
    count = host.shard_size
    if limit := _exceeded_limit(host, count):
        return NodeCount(count, f"one shard is the minimum, although it exceeds {limit}")
    while not (limit := _exceeded_limit(host, count + host.shard_size)):
        count += host.shard_size
    return NodeCount(count, f"another shard would exceed {limit}")


def _exceeded_limit(host: HostResources, count: int) -> str:
    """Describe a limit that `count` sharded nodes exceed; empty if they fit."""
    port_nodes_count = len(host.port_nodes_bytes)
    total_count = count + port_nodes_count
    if total_count > host.cores_count:
        ports = f", counting the ports' {pluralize(port_nodes_count, 'node')}" if port_nodes_count else ""
        return f"the {pluralize(host.cores_count, 'usable core')}{ports}"
    if total_count + host.remote_nodes_count > NODE_COUNT_MAX:
        return f"the cluster's limit of {NODE_COUNT_MAX} nodes"
    limits = (*[host.maxmemory_bytes] * count, *host.port_nodes_bytes)
    needed_bytes = sum(limit or NODE_BYTES_MIN for limit in limits)
    if 0 < host.cache_bytes < needed_bytes:
        return f"the {host.cache_bytes >> 20} MiB of --cache"
    if not host.cache_shrinks:
        # If the budget is unsafe even for one shard, add nodes only while they do not lower the safe size.
        safe_bytes_max = recommended_budget_bytes(host.memory_bytes, host.shard_size + port_nodes_count)
        needed_bytes = max(needed_bytes, min(host.cache_bytes, safe_bytes_max))
    if needed_bytes > recommended_budget_bytes(host.memory_bytes, total_count):
        return f"the safe size for {host.memory_bytes >> 20} MiB of memory"
    return ""
