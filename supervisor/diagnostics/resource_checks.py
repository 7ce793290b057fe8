"""Finds nodes of this host that are short of memory or cannot write their files, for `doctor`."""

import math
from collections.abc import Iterator
from pathlib import Path

import attrs

from pycluster.node.settings.layers import Source
from pycluster.supervisor.diagnostics.context import CheckContext
from pycluster.supervisor.diagnostics.findings import Finding
from pycluster.supervisor.diagnostics.remedies import CommandFormatter, Remedy, redis_cli_for_node
from pycluster.supervisor.directory.cluster_config import ClusterConfig, NodePlan
from pycluster.supervisor.directory.node_settings import (
    maxmemory_bytes,
    port_overrides,
    shard_settings,
)
from pycluster.supervisor.hints import program_name
from pycluster.supervisor.settings.memory import (
    NOEVICTION,
    POLICY_SETTING,
    SHARE_BYTES_MIN,
    cache_bytes,
)
from pycluster.supervisor.settings.port_entries import PortEntry
from pycluster.supervisor.state.data_files import NO_FILE_PREFIX, describe_disk_problem
from pycluster.supervisor.state.node_info import NodeInfo
from pycluster.supervisor.state.node_problems import COORDINATION_SETTING

MEMORY_GROWTH_FACTOR = 1.5
"""The suggested memory limit for a full node, as a multiple of its current usage."""
_MIB = 1 << 20
_ON_ALL_HOSTS = ", here and on the hosts of its replicas"


def check_resources(cluster: CheckContext, cluster_path: Path) -> Iterator[Finding]:
    """Report the disk and memory problems of the nodes. Works without a supervisor."""
    config, format_cmd = cluster.config, cluster.format_cmd
    for plan in config.active_nodes:
        if (reply := cluster.replies.get(plan.node_id)) is None:
            continue
        if problem := describe_disk_problem(cluster_path, config, plan, reply):
            remedy = _retry_write_remedy(config, plan, problem, format_cmd)
            yield Finding(kind="trouble", where=plan.name, problem=problem, remedy=remedy)
        if problem := reply.problems.memory or reply.problems.memory_warning:
            if COORDINATION_SETTING in problem:
                remedy = Remedy(f"shorten the periods of rate limits, or raise {COORDINATION_SETTING}")
            else:
                remedy = _shard_memory_remedy(cluster, plan, reply)
            yield Finding(kind="trouble", where=plan.name, problem=problem, remedy=remedy)
        elif reply.smallest_node:
            yield Finding(
                kind="shard-limit",
                where=plan.name,
                problem=f"its shard holds at most {reply.number('maxmemory') / 2**20:.1f} MiB, because "
                f"{reply.smallest_node} has a smaller maxmemory than the other nodes",
                remedy=_smallest_node_remedy(reply),
                is_note=True,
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


def _shard_memory_remedy(cluster: CheckContext, plan: NodePlan, reply: NodeInfo) -> Remedy:
    """Return the remedy for a primary that is short of memory. Its shard's smallest node sets the limit."""
    config, me = cluster.config, cluster.view.get(plan.node_id)
    members = {plan.node_id} if me is None else {node.node_id for node in cluster.view.shard(me.shard_id)}
    local = [each for each in config.active_nodes if each.node_id in members]
    replies = [(plan, reply), *((each, cluster.replies.get(each.node_id)) for each in local)]
    for smallest, its_reply in replies:
        if its_reply is not None and not its_reply.is_limited_by_peer:
            remedy = _raise_memory_limit_remedy(config, smallest, its_reply, cluster.format_cmd)
            is_local = len(local) == len(members)
            return remedy if is_local else attrs.evolve(remedy, action=f"{remedy.action}{_ON_ALL_HOSTS}")
    return _smallest_node_remedy(reply)


def _raise_memory_limit_remedy(
    config: ClusterConfig, plan: NodePlan, reply: NodeInfo, format_cmd: CommandFormatter
) -> Remedy:
    """Raise the limit through the setting that determines it, as other settings would have no effect."""
    # A port with its own shard may hold a job queue, which an eviction policy would silently delete.
    action = "delete keys or" if plan.plain_port else "delete keys, choose an evicting maxmemory-policy, or"
    configured = maxmemory_bytes(config, plan.plain_port)
    usage = max(reply.number("used_memory"), reply.number("maxmemory"))
    suggested = _MIB * math.ceil(max(MEMORY_GROWTH_FACTOR * usage, SHARE_BYTES_MIN) / _MIB)
    if not configured or configured >= suggested:
        command = f"{redis_cli_for_node(config, plan)} config set maxmemory {configured}"
        return Remedy(f"{action} undo the CONFIG SET that lowered this node's limit", command)
    size, options = _format_size(suggested), []
    if plan.plain_port:
        options.append(f"{config.port_option(plan.plain_port)} {plan.plain_port},maxmemory={size}")
        grown = [each for each in config.active_nodes if each.plain_port == plan.plain_port]
    else:
        grown = [each for each in config.active_nodes if not port_overrides(config, each).get("maxmemory")]
    source = shard_settings(config, plan.plain_port).source("maxmemory")
    if source is Source.CACHE or (config.cache and plan.plain_port):
        # A limit from CONFIG SET is not part of the budget.
        override = PortEntry(plan.plain_port, "maxmemory").name
        budgeted = maxmemory_bytes(config.with_cluster_wide_change({}, [override]), plan.plain_port)
        # One extra MiB per node compensates for the rounding of the per-node limits.
        total = cache_bytes(config.cache) + len(grown) * (max(suggested - budgeted, 0) + _MIB)
        options.append(f"--cache {_format_size(total)}")
        if (
            config.resolved.source(POLICY_SETTING) is Source.HOST
            and config.settings[POLICY_SETTING] == NOEVICTION
        ):
            # `--cache` alone would make the nodes evict.
            options.append(f"--{POLICY_SETTING} {NOEVICTION}")
    command = f"config set maxmemory {size}" if source is Source.CLUSTER_WIDE else f"up --maxmemory {size}"
    return Remedy(
        f"{action}, if the host has enough memory, raise the limit",
        format_cmd(f"up {' '.join(options)}" if options else command),
        needs_supervisor=True,
    )


def _format_size(size_bytes: int) -> str:
    return f"{math.ceil(size_bytes / _MIB)}mb"
