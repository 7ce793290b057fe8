"""Predicts whether this host's data still fits after `value-compression` is switched off."""

import re
from collections.abc import Collection, Mapping, Sequence
from pathlib import Path

import attrs

from pycluster.node.data_files.scan import scan
from pycluster.runtime.parsing.info import parse_info_fields
from pycluster.runtime.redis_conf import ConfigFileError
from pycluster.supervisor.configuration.cluster_config import ClusterConfig, NodePlan
from pycluster.supervisor.configuration.compression import COMPRESSION_SETTING, is_compression_on
from pycluster.supervisor.configuration.memory import NOEVICTION, total_memory_bytes
from pycluster.supervisor.configuration.port_entries import names_at_port
from pycluster.supervisor.directory import adoption
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.directory.migrations.compression import has_compression_marker
from pycluster.supervisor.directory.node_settings import (
    effective_settings,
    eviction_policy,
    maxmemory_bytes,
    settings_at_startup,
)
from pycluster.supervisor.errors import SupervisorError
from pycluster.supervisor.monitoring.collector import query_nodes
from pycluster.supervisor.monitoring.connections.exchange import Query
from pycluster.supervisor.monitoring.node_info import NodeInfo
from pycluster.supervisor.monitoring.report.limits import describe_ports
from pycluster.supervisor.monitoring.sample import local_nodes
from pycluster.supervisor.wording import format_mib

FILE_EXPANSION_MAX = 100
"""An upper bound for the memory of a data file's contents, as a multiple of its size. LZF reaches 88."""

_INFO_COMMAND = ("INFO", "memory", "persistence")
_MEMORY_QUERY = Query(
    [_INFO_COMMAND], lambda replies: NodeInfo(info=parse_info_fields(str(replies[_INFO_COMMAND])))
)
_AVAILABLE_PATTERN = re.compile(r"^MemAvailable:\s+([0-9]+) kB$", re.MULTILINE)


@attrs.frozen(kw_only=True)
class NodeGrowth:
    """The effect of decompression on one node.

    Attributes:
        used_bytes: The memory that would count towards `limit_bytes` before the node has grown.
        saved_bytes: The growth if all values are decompressed.
        limit_bytes: The node's `maxmemory` after the change; 0 for none.
        evicts: Whether the node has an eviction policy after the change.
    """

    plan: NodePlan
    used_bytes: int
    saved_bytes: int
    limit_bytes: int
    evicts: bool

    @property
    def needed_bytes(self) -> int:
        """The memory that the node needs for all its data without compression."""
        return self.used_bytes + self.saved_bytes

    @property
    def exceeds_limit(self) -> bool:
        """Whether decompression leaves the node above its limit."""
        return self.saved_bytes > 0 and 0 < self.limit_bytes < self.needed_bytes

    @property
    def growth_bytes(self) -> int:
        """The additional memory that the process needs. Only eviction keeps it within the limit."""
        if self.evicts and self.exceeds_limit:
            return max(self.limit_bytes - self.used_bytes, 0)
        return self.saved_bytes


def nodes_switching_off(after: ClusterConfig, names: Collection[str]) -> list[NodePlan]:
    """Return the local nodes to which a change of these cluster map entries sends `value-compression no`."""
    return [
        plan
        for plan in after.active_nodes
        if COMPRESSION_SETTING in names_at_port(names, plan.plain_port)
        and not is_compression_on(effective_settings(after, plan))
    ]


def starts_with_compression(directory: ClusterDirectory, config: ClusterConfig, plan: NodePlan) -> bool:
    """Return whether a node would compress after a restart. Raises `SupervisorError`."""
    try:
        settings = settings_at_startup(directory, config, plan).values
        return is_compression_on(settings) or has_compression_marker(directory, plan)
    except (ConfigFileError, OSError) as exc:
        raise SupervisorError(f"cannot read the saved settings of node {plan.name}: {exc}") from exc


def predict_decompression(
    directory: ClusterDirectory, before: ClusterConfig, after: ClusterConfig, plans: Sequence[NodePlan]
) -> list[str]:
    """Describe the harm if the local nodes `plans` stop compressing. Blocks; raises `SupervisorError`.

    The result is empty if their data is known to fit both their limits in `after` and the host's memory.
    """
    if not plans:
        return []
    alive = adoption.running_nodes(directory, before)
    running = local_nodes(before, (plan for plan in before.nodes if plan.node_id in alive))
    replies = {each.plan.node_id: each.reply for each in query_nodes(running, _MEMORY_QUERY) if each.reply}
    resident_bytes = sum(each.number("used_memory_rss") for each in replies.values())
    available_bytes = min(_free_memory_bytes(), total_memory_bytes(before.supervisor_pid) - resident_bytes)
    nodes, unknown = [], []
    for plan in plans:
        reply = replies.get(plan.node_id)
        if reply is not None and reply.number("used_memory") and not reply.is_loading:
            nodes.append(_measure(before, after, plan, reply))
        elif starts_with_compression(directory, before, plan):
            bound_bytes = FILE_EXPANSION_MAX * _stored_bytes(directory.node_directory(plan), before.settings)
            share_bytes = available_bytes // len(plans)
            limit_bytes = min(maxmemory_bytes(after, plan.plain_port) or share_bytes, share_bytes)
            if plan.node_id in alive or bound_bytes > limit_bytes:
                unknown.append(plan.name)
    losses = describe_growth(before, nodes, available_bytes)
    if unknown:
        losses.append(
            f"{describe_ports(unknown, ())}: the data may not fit in memory without {COMPRESSION_SETTING}, "
            "and cannot be measured on a node that is stopped, loading or not responding"
        )
    return losses


def describe_growth(config: ClusterConfig, nodes: Sequence[NodeGrowth], available_bytes: int) -> list[str]:
    """Describe the nodes that would exceed their limits, by port, and a shortage of the host's memory."""
    groups: dict[tuple[int, int, bool], list[NodeGrowth]] = {}
    for node in nodes:
        if node.exceeds_limit:
            groups.setdefault((node.plan.plain_port, node.limit_bytes, node.evicts), []).append(node)
    losses = [
        f"{describe_ports([each.plan.name for each in group], config.client_ports(port))}: "
        + _describe_excess(max(each.needed_bytes for each in group), limit_bytes, evicts=evicts)
        for (port, limit_bytes, evicts), group in sorted(groups.items())
    ]
    if (growth_bytes := sum(each.growth_bytes for each in nodes)) > (free_bytes := max(available_bytes, 0)):
        losses.append(
            f"without {COMPRESSION_SETTING} the nodes need another {format_mib(growth_bytes)}, but the host "
            f"has only {format_mib(free_bytes)} available, so the OOM killer may terminate them"
        )
    return losses


def _describe_excess(needed_bytes: int, limit_bytes: int, *, evicts: bool) -> str:
    return (
        f"without {COMPRESSION_SETTING} a node needs {format_mib(needed_bytes)}, but maxmemory is "
        f"{format_mib(limit_bytes)}, so {'keys will be evicted' if evicts else 'writes will fail with OOM'}"
    )


def _measure(before: ClusterConfig, after: ClusterConfig, plan: NodePlan, reply: NodeInfo) -> NodeGrowth:
    port = plan.plain_port
    # A node keeps the values of a CONFIG SET at its own port, unless the change replaces them.
    limit_bytes, policy = maxmemory_bytes(after, port), eviction_policy(after, port)
    if limit_bytes == maxmemory_bytes(before, port):
        limit_bytes = reply.number("maxmemory")
    if policy == eviction_policy(before, port):
        policy = reply.info.get("maxmemory_policy", policy)
    return NodeGrowth(
        plan=plan,
        used_bytes=reply.counted_bytes + reply.allowance_bytes,
        saved_bytes=reply.number("value_compression_saved_bytes"),
        limit_bytes=limit_bytes,
        evicts=policy != NOEVICTION,
    )


def _stored_bytes(folder: Path, settings: Mapping[str, str]) -> int:
    """Return the total size of the data files that a node could load. Raises `SupervisorError`."""
    try:
        return sum(each.stat().st_size for each in scan(folder, settings).loadable)
    except OSError as exc:
        raise SupervisorError(f"cannot read the data files in {folder}: {exc}") from exc


def _free_memory_bytes() -> int:
    """Return the memory that the machine can provide without swapping, or all of it if that is unknown."""
    found = _AVAILABLE_PATTERN.search(Path("/proc/meminfo").read_text())
    return int(found[1]) * 1024 if found else total_memory_bytes()
