"""Suggests higher memory limits for full nodes, within the host's recommended budget. No I/O."""

import math
from collections.abc import Iterable, Mapping
from typing import Self

import attrs

from pycluster.cluster.messages.findings import Remedy
from pycluster.node.settings.layers import Source
from pycluster.supervisor.configuration.cluster_config import ClusterConfig, NodePlan
from pycluster.supervisor.configuration.memory import (
    SHARE_BYTES_MIN,
    is_cache_policy,
    recommended_budget_bytes,
)
from pycluster.supervisor.configuration.port_entries import PortEntry
from pycluster.supervisor.diagnostics.checks.remedies import CommandFormatter, redis_cli_for_node
from pycluster.supervisor.directory.node_settings import (
    cache_budget_bytes,
    eviction_policy,
    maxmemory_bytes,
    port_overrides,
    shard_settings,
)
from pycluster.supervisor.monitoring.node_info import NodeInfo

MEMORY_GROWTH_FACTOR = 1.5
"""The suggested memory limit for a full node, as a multiple of its current usage."""
_MIB = 1 << 20


@attrs.frozen(kw_only=True)
class LimitAdvice:
    """The new limits of all full nodes of a host. They are chosen together, so all remedies name one budget.

    Attributes:
        limits: The new `maxmemory` in MiB by plain port, where 0 stands for the sharded nodes. A port is
            missing if the host has no memory for a higher limit.
        cache_mib: The new `--cache`, or 0 if it stays.
    """

    config: ClusterConfig
    limits: Mapping[int, int]
    cache_mib: int

    @classmethod
    def plan(cls, config: ClusterConfig, full: Iterable[tuple[NodePlan, NodeInfo]], total_bytes: int) -> Self:
        """Choose the limits for the `full` nodes, on a host with `total_bytes` of memory."""
        wanted: dict[int, int] = {}
        for plan, reply in full:
            if not _is_lowered_by_client(config, plan, reply):
                wanted[plan.plain_port] = max(wanted.get(plan.plain_port, 0), _wanted_mib(reply))
        safe_mib = recommended_budget_bytes(total_bytes, len(config.active_nodes)) // _MIB
        groups = {port: _nodes_with_limit_of(config, port) for port in wanted}
        others = [each for each in config.active_nodes if all(each not in group for group in groups.values())]
        spare_mib = safe_mib - _reserved_mib(config, [plan.plain_port for plan in others])
        needed_mib = sum(wanted[port] * len(group) for port, group in groups.items())
        fitting = {port: min(mib, mib * spare_mib // needed_mib) for port, mib in wanted.items()}
        limits = {port: mib for port, mib in fitting.items() if mib * _MIB > maxmemory_bytes(config, port)}
        if not config.cache:
            return cls(config=config, limits=limits, cache_mib=0)
        # One extra MiB per node compensates for the rounding of the per-node limits.
        growth_mib = sum(
            len(groups[port]) * (max(mib - _budgeted_mib(config, port), 0) + 1)
            for port, mib in limits.items()
        )
        budget_mib = cache_budget_bytes(config) // _MIB
        cache_mib = min(budget_mib + growth_mib, safe_mib)
        return cls(config=config, limits=limits, cache_mib=0 if cache_mib == budget_mib else cache_mib)

    def remedy(self, plan: NodePlan, reply: NodeInfo, format_cmd: CommandFormatter) -> Remedy:
        """Raise a node's limit through the setting that determines it, as others would have no effect."""
        config, port = self.config, plan.plain_port
        # A port with its own shard may hold a job queue, which an eviction policy would silently delete.
        action = "delete keys or" if port else "delete keys, choose an evicting maxmemory-policy, or"
        if _is_lowered_by_client(config, plan, reply):
            command = (
                f"{redis_cli_for_node(config, plan)} config set maxmemory {maxmemory_bytes(config, port)}"
            )
            return Remedy(f"{action} undo the CONFIG SET that lowered this node's limit", command)
        if port not in self.limits or not (command := self._command(port)):
            return Remedy(f"{action} add memory, because a higher limit would not be safe on this host")
        return Remedy(f"{action} raise the limit", format_cmd(command), needs_supervisor=True)

    def _command(self, port: int) -> str:
        """Return the command that raises a port's limit; empty if that needs a `--cache` that cannot grow."""
        config, size = self.config, f"{self.limits[port]}mb"
        source = shard_settings(config, port).source("maxmemory")
        if not port and source is not Source.CACHE:
            return (
                f"config set maxmemory {size}" if source is Source.CLUSTER_WIDE else f"up --maxmemory {size}"
            )
        options = [f"{config.port_option(port)} {port},maxmemory={size}"] if port else []
        if self.cache_mib:
            options.append(f"--cache {self.cache_mib}mb")
        return f"up {' '.join(options)}" if options else ""


def _wanted_mib(reply: NodeInfo) -> int:
    usage = max(reply.number("used_memory"), reply.number("maxmemory"))
    return math.ceil(max(MEMORY_GROWTH_FACTOR * usage, SHARE_BYTES_MIN) / _MIB)


def _is_lowered_by_client(config: ClusterConfig, plan: NodePlan, reply: NodeInfo) -> bool:
    configured = maxmemory_bytes(config, plan.plain_port)
    return not configured or configured >= _wanted_mib(reply) * _MIB


def _nodes_with_limit_of(config: ClusterConfig, port: int) -> list[NodePlan]:
    """Return the nodes that a new limit for a plain port, or the general limit for 0, applies to."""
    if port:
        return [each for each in config.active_nodes if each.plain_port == port]
    return [each for each in config.active_nodes if not port_overrides(config, each).get("maxmemory")]


def _reserved_mib(config: ClusterConfig, ports: list[int]) -> int:
    """Return the memory that the nodes with these plain ports must keep.

    All shares of `--cache` shrink equally. If all those nodes evict, their shares may be halved to enlarge a
    full port.
    """
    limits = {port: math.ceil(maxmemory_bytes(config, port) / _MIB) for port in set(ports)}
    shares = [port for port in limits if shard_settings(config, port).source("maxmemory") is Source.CACHE]
    if all(is_cache_policy(eviction_policy(config, port)) for port in shares):
        limits |= {port: max(limits[port] // 2, SHARE_BYTES_MIN // _MIB) for port in shares}
    return sum(limits[port] for port in ports)


def _budgeted_mib(config: ClusterConfig, port: int) -> int:
    """Return a port's limit without a value from CONFIG SET, which is not part of the budget."""
    override = PortEntry(port, "maxmemory").name
    return maxmemory_bytes(config.with_cluster_wide_change({}, [override]), port) // _MIB
