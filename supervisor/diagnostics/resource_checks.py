"""Finds nodes of this host that are short of memory or cannot write their files, for `doctor`."""

from collections.abc import Iterator
from pathlib import Path

import attrs

from pycluster.supervisor.diagnostics.context import CheckContext
from pycluster.supervisor.diagnostics.findings import Finding
from pycluster.supervisor.diagnostics.limit_remedies import LimitAdvice
from pycluster.supervisor.diagnostics.remedies import CommandFormatter, Remedy, redis_cli_for_node
from pycluster.supervisor.directory.cluster_config import ClusterConfig, NodePlan
from pycluster.supervisor.hints import program_name
from pycluster.supervisor.report.limits import describe_size
from pycluster.supervisor.settings.memory import (
    RESIDENT_FACTOR,
    is_cache_policy,
    total_memory_bytes,
)
from pycluster.supervisor.state.data_files import NO_FILE_PREFIX, describe_disk_problem
from pycluster.supervisor.state.node_info import NodeInfo
from pycluster.supervisor.state.node_problems import COORDINATION_SETTING

_RESIDENT_SLACK_BYTES = 8 << 20
"""The free memory that the allocator may keep, whatever the limit."""
_ON_ALL_HOSTS = ", here and on the hosts of its replicas"


def check_resources(cluster: CheckContext, cluster_path: Path) -> Iterator[Finding]:
    """Report the disk and memory problems of the nodes. Works without a supervisor."""
    config = cluster.config
    for plan, reply in _replies(cluster):
        if problem := describe_disk_problem(cluster_path, config, plan, reply):
            remedy = _retry_write_remedy(config, plan, problem, cluster.format_cmd)
            yield Finding(kind="trouble", where=plan.name, problem=problem, remedy=remedy)
    yield from check_node_memory(cluster, total_memory_bytes(config.supervisor_pid))


def check_node_memory(cluster: CheckContext, total_bytes: int) -> Iterator[Finding]:
    """Report the nodes that are full, or that occupy more memory than their limit allows for."""
    problems = {
        plan.node_id: reply.problems.memory or reply.problems.memory_warning
        for plan, reply in _replies(cluster)
    }
    limiting = {
        plan.node_id: _limiting_node(cluster, plan, reply)
        for plan, reply in _replies(cluster)
        if problems[plan.node_id] and COORDINATION_SETTING not in problems[plan.node_id]
    }
    advice = LimitAdvice.plan(cluster.config, filter(None, limiting.values()), total_bytes)
    for plan, reply in _replies(cluster):
        excess = _describe_resident_excess(reply)
        if problem := problems[plan.node_id]:
            if plan.node_id not in limiting:
                remedy = Remedy(f"shorten the periods of rate limits, or raise {COORDINATION_SETTING}")
            elif smallest := limiting[plan.node_id]:
                remedy = advice.remedy(*smallest, cluster.format_cmd)
                if not _shard_members(cluster, plan) <= {
                    each.node_id for each in cluster.config.active_nodes
                }:
                    remedy = attrs.evolve(remedy, action=f"{remedy.action}{_ON_ALL_HOSTS}")
            else:
                remedy = _smallest_node_remedy(reply)
            problem += f"; it {excess}" if excess else ""
            yield Finding(kind="trouble", where=plan.name, problem=problem, remedy=remedy)
            continue
        if excess:
            restart = cluster.format_cmd(f"restart {plan.name}")
            remedy = Remedy("restart the node, which compacts its memory", restart, needs_supervisor=True)
            yield Finding(
                kind="resident-memory", where=plan.name, problem=excess, remedy=remedy, is_note=True
            )
        if reply.smallest_node:
            yield Finding(
                kind="shard-limit",
                where=plan.name,
                problem=f"its shard holds at most {reply.number('maxmemory') / 2**20:.1f} MiB, because "
                f"{reply.smallest_node} has a smaller maxmemory than the other nodes",
                remedy=_smallest_node_remedy(reply),
                is_note=True,
            )


def _replies(cluster: CheckContext) -> Iterator[tuple[NodePlan, NodeInfo]]:
    for plan in cluster.config.active_nodes:
        if (reply := cluster.replies.get(plan.node_id)) is not None:
            yield plan, reply


def _describe_resident_excess(reply: NodeInfo) -> str:
    """Describe a node that is larger than the host's budget assumes, and cannot evict keys to shrink."""
    limit_bytes = reply.number("maxmemory_configured") or reply.number("maxmemory")
    if not limit_bytes or is_cache_policy(reply.info.get("maxmemory_policy", "")) or reply.link == "sync":
        return ""
    # Buffers and the allowance for compressed data have limits and findings of their own.
    exempt_bytes = _RESIDENT_SLACK_BYTES + reply.number("mem_not_counted_for_evict") + reply.allowance_bytes
    # Unlike `used_memory_rss`, this excludes the idle process, whose size varies between installations.
    data_bytes = min(reply.number("allocator_resident"), reply.number("used_memory_rss"))
    if data_bytes - exempt_bytes <= RESIDENT_FACTOR * max(limit_bytes, reply.counted_bytes):
        return ""
    return (
        f"holds {describe_size(reply.counted_bytes)} in {describe_size(data_bytes)} of resident memory, "
        f"which exceeds its maxmemory by {describe_size(data_bytes - limit_bytes)}"
    )


def _retry_write_remedy(
    config: ClusterConfig, plan: NodePlan, problem: str, format_cmd: CommandFormatter
) -> Remedy:
    action = (
        f"free disk space or fix the error that `{format_cmd(f'logs {plan.name}')}` shows, then write "
        "the file"
    )
    return Remedy(
        "write the file" if problem.startswith(NO_FILE_PREFIX) else action,
        f"{redis_cli_for_node(config, plan)} {'bgrewriteaof' if 'append-only' in problem else 'bgsave'}",
    )


def _smallest_node_remedy(reply: NodeInfo) -> Remedy:
    return Remedy(
        f"raise the limit of {reply.smallest_node} with `{program_name()} up --cache SIZE` or --maxmemory on "
        "its host, or remove that node"
    )


def _limiting_node(
    cluster: CheckContext, plan: NodePlan, reply: NodeInfo
) -> tuple[NodePlan, NodeInfo] | None:
    """Return the smallest node of a node's shard, which sets the limit; None if it is on another host."""
    members = _shard_members(cluster, plan)
    local = [(plan, reply), *(each for each in _replies(cluster) if each[0].node_id in members)]
    return next((each for each in local if not each[1].is_limited_by_peer), None)


def _shard_members(cluster: CheckContext, plan: NodePlan) -> set[str]:
    me = cluster.view.get(plan.node_id)
    return {plan.node_id} if me is None else {node.node_id for node in cluster.view.shard(me.shard_id)}
