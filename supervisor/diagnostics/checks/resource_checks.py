"""Checks this host's disk and certificate, and its nodes' memory and client limits."""

import shutil
from collections import Counter
from collections.abc import Iterator
from contextlib import suppress
from functools import partial
from pathlib import Path

import attrs

from pycluster.cluster.messages.findings import Finding, Remedy
from pycluster.supervisor.configuration.cluster_config import ClusterConfig, NodePlan
from pycluster.supervisor.configuration.memory import (
    RESIDENT_FACTOR,
    describe_budget_remedy,
    is_cache_policy,
    process_overhead_bytes,
    recommended_budget_bytes,
    total_memory_bytes,
)
from pycluster.supervisor.configuration.settings import MAXCLIENTS_DEFAULT
from pycluster.supervisor.configuration.tls_settings import TLS_FILE_SETTINGS, certificate_warnings
from pycluster.supervisor.diagnostics.checks.context import CheckContext
from pycluster.supervisor.diagnostics.checks.limit_remedies import LimitAdvice
from pycluster.supervisor.diagnostics.checks.memory_consumers import check_memory_consumers
from pycluster.supervisor.diagnostics.checks.remedies import (
    CommandFormatter,
    redis_cli_for_node,
    restart_cluster_remedy,
)
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.directory.node_settings import shard_settings
from pycluster.supervisor.hints import program_name
from pycluster.supervisor.monitoring.data_files import describe_disk_problem
from pycluster.supervisor.monitoring.node_info import NodeInfo
from pycluster.supervisor.monitoring.node_problems import (
    COORDINATION_SETTING,
    RECENT_REFUSAL_S,
    SyncFault,
    aof_problem,
)
from pycluster.supervisor.monitoring.report.limits import describe_size
from pycluster.supervisor.processes.shutdown.nodes import disk_problem, is_disk_full
from pycluster.supervisor.wording import join_truncated

_RESIDENT_SLACK_BYTES = 8 << 20
"""The free memory that the allocator may keep, whatever the limit."""
_ON_ALL_HOSTS = ", here and on the hosts of its replicas"


def check_disk_and_certificate(
    directory: ClusterDirectory, config: ClusterConfig, format_cmd: CommandFormatter
) -> Iterator[Finding]:
    """Check the disk and the TLS certificate."""
    for path in (directory.path, *directory.path.glob("nodes")):
        if problem := disk_problem(path):
            action = "free space on" if is_disk_full(path) else "check and remount"
            remedy = Remedy(f"{action} the file system of {path}")
            yield Finding("disk", "disk", problem, remedy, explains=_disk_of(config))
            break
    for problem in certificate_warnings(config.settings, has_hosts=bool(config.bus_port)):
        if config.makes_certificates:
            remedy = Remedy(f"check the clock and that {directory.certificate_dir} is writable")
            remedy = restart_cluster_remedy(config, format_cmd).preceded_by(remedy)
        else:
            files = join_truncated(
                [config.settings[name] for name in TLS_FILE_SETTINGS if config.settings.get(name)]
            )
            remedy = Remedy(
                f"put a valid certificate and its key in place ({files}); running nodes reload them"
            )
        yield Finding("certificate", "TLS", problem, remedy)


def _disk_of(config: ClusterConfig) -> tuple[str]:
    return (f"disk of {config.public_host}:{config.bus_port}",)


def check_resources(cluster: CheckContext, cluster_path: Path) -> Iterator[Finding]:
    """Report the nodes' problems with their disk, their client limit and their memory. Blocks."""
    config = cluster.config
    for plan, reply in cluster.local_replies:
        impact = partial(cluster.impact, plan.node_id)
        if reply.problems.sync_fault is SyncFault.DISK:
            error = reply.info["master_link_problem"]
            problem = f"its disk cannot store a full sync: {error}"
            remedy = Remedy(f"make {cluster_path} writable, free disk space or memory, but do not restart")
            yield Finding("disk", plan.name, problem, remedy, impact(), explains=(plan.node_id,))
        if problem := describe_disk_problem(cluster_path, config, plan, reply):
            remedy = _retry_write_remedy(config, plan, reply, cluster.format_cmd)
            refuses_writes = reply.info.get("aof_last_write_status") == "err"
            affects = impact(operations="writes" if refuses_writes else "the durability")
            finding = Finding("trouble", plan.name, problem, remedy, affects, symptom_of=_disk_of(config))
            yield attrs.evolve(finding, is_fault=bool(reply.problems.disk))
        yield from _check_refusals(cluster, plan, reply)
    yield from check_node_memory(cluster, total_memory_bytes(config.supervisor_pid))


def _check_refusals(cluster: CheckContext, plan: NodePlan, reply: NodeInfo) -> Iterator[Finding]:
    """Report the connections that a node refuses, and the writes that it refuses without being full."""
    limit = reply.number("maxclients")
    is_reached = 0 < limit <= reply.number("application_clients")
    if is_reached or reply.problems.has_rejected_clients:
        affects = f"new clients of port {plan.plain_port or plan.port}"
        is_lowered = limit < configured_maxclients(cluster.config, plan.plain_port)
        yield client_limit_finding(
            cluster, plan.name, limit, affects, is_lowered=is_lowered, is_reached=is_reached
        )
    if problem := reply.problems.oversized_write:
        remedy = Remedy(
            "send smaller values and transactions, or raise the limit that the client's error names"
        )
        affects = cluster.impact(plan.node_id, operations="large writes")
        yield Finding("trouble", plan.name, problem, remedy, affects, is_fault=True)
    if (problem := reply.problems.min_replicas) and (node := cluster.view.get(plan.node_id)):
        replicas = cluster.view.replicas_of(node)
        remedy = Remedy("wait until its replicas are in sync, or lower min-replicas-to-write")
        if len(replicas) < reply.number("min_slaves_to_write"):
            add = cluster.add_replica_remedy(node)
            remedy = attrs.evolve(add, action=f"lower min-replicas-to-write, or {add.action}")
        affects, causes = (
            cluster.impact(plan.node_id, operations="writes"),
            [each.node_id for each in replicas],
        )
        yield Finding(
            "min-replicas", plan.name, problem, remedy, affects, symptom_of=(*causes,), is_fault=True
        )


def configured_maxclients(config: ClusterConfig, plain_port: int) -> int:
    """Return the `maxclients` setting of a port's shard, or of the sharded keyspace for 0."""
    return int(shard_settings(config, plain_port).values.get("maxclients", MAXCLIENTS_DEFAULT))


def client_limit_finding(
    cluster: CheckContext, where: str, limit: int, affects: str, *, is_lowered: bool, is_reached: bool = True
) -> Finding:
    """Report a node or a port that is at its limit or recently was. The limit may be below the setting."""
    problem = f"refuses new connections, because it has reached maxclients ({limit})"
    if not is_reached:
        problem = f"has refused connections in the last {RECENT_REFUSAL_S} s; its maxclients is {limit}"
    action = "close the leaked connections that ss -tnp shows, or raise"
    remedy = Remedy(
        f"{action} the limit", cluster.format_cmd(f"config set maxclients {2 * limit}"), needs_supervisor=True
    )
    if is_lowered:
        problem += ", probably lowered by the open file limit"
        restart = restart_cluster_remedy(cluster.config, cluster.format_cmd)
        remedy = restart.preceded_by(Remedy(f"{action} ulimit -Hn"))
    return Finding("client-limit", where, problem, remedy, affects)


def check_node_memory(cluster: CheckContext, total_bytes: int) -> Iterator[Finding]:
    """Report the nodes that are full, or that occupy more memory than their limit allows for."""
    problems = {
        plan.node_id: reply.problems.memory or reply.problems.memory_warning
        for plan, reply in cluster.local_replies
    }
    limiting = {
        plan.node_id: _limiting_node(cluster, plan, reply)
        for plan, reply in cluster.local_replies
        if problems[plan.node_id] and reply.number("maxmemory") and not reply.problems.is_coordination_full
    }
    advice = LimitAdvice.plan(cluster.config, filter(None, limiting.values()), total_bytes)
    for plan, reply in cluster.local_replies:
        if consumer := check_memory_consumers(cluster, plan, reply):
            yield consumer
            continue
        excess = _describe_resident_excess(reply)
        if problem := problems[plan.node_id]:
            if not reply.number("maxmemory"):
                remedy = Remedy(
                    "delete keys, add memory, or set a limit on each host with "
                    f"`{program_name()} up --cache SIZE`, which evicts keys, or with --maxmemory"
                )
            elif plan.node_id not in limiting:
                remedy = Remedy(f"shorten the periods of rate limits, or raise {COORDINATION_SETTING}")
            elif smallest := limiting[plan.node_id]:
                remedy = advice.remedy(*smallest, cluster.format_cmd)
                if not _shard_members(cluster, plan) <= {
                    each.node_id for each in cluster.config.active_nodes
                }:
                    remedy = attrs.evolve(remedy, action=f"{remedy.action}{_ON_ALL_HOSTS}")
            else:
                remedy = _smallest_node_remedy(cluster, reply)
            problem += f"; it {excess}" if excess else ""
            affects = cluster.impact(plan.node_id, operations="writes")
            yield Finding(
                "trouble", plan.name, problem, remedy, affects, is_fault=bool(reply.problems.memory)
            )
            continue
        if excess:
            restart = cluster.format_cmd(f"restart {plan.name}")
            remedy = Remedy("restart the node, which compacts its memory", restart, needs_supervisor=True)
            yield Finding("resident-memory", plan.name, excess, remedy, is_note=True)
        if reply.smallest_node:
            problem = (
                f"its shard holds at most {reply.number('maxmemory') / 2**20:.1f} MiB, because "
                f"{reply.smallest_node} has a smaller maxmemory than the other nodes"
            )
            remedy = _smallest_node_remedy(cluster, reply)
            yield Finding("shard-limit", plan.name, problem, remedy, is_note=True)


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
    config: ClusterConfig, plan: NodePlan, reply: NodeInfo, format_cmd: CommandFormatter
) -> Remedy:
    is_aof = aof_problem(reply.info) if reply.problems.disk else reply.number("aof_enabled")
    action = f"fix the error that `{format_cmd(f'logs {plan.name}')}` shows, then write the file"
    return Remedy(
        action if reply.problems.disk else "write the file",
        f"{redis_cli_for_node(config, plan)} {'bgrewriteaof' if is_aof else 'bgsave'}",
    )


def _smallest_node_remedy(cluster: CheckContext, reply: NodeInfo) -> Remedy:
    # Automatic placement needs the node for the declared replicas, and reports surplus nodes itself.
    alternative = "" if cluster.has_auto_placement else ", or remove that node"
    return Remedy(
        f"raise the limit of {reply.smallest_node} with `{program_name()} up --cache SIZE` or --maxmemory on "
        f"its host{alternative}"
    )


def _limiting_node(
    cluster: CheckContext, plan: NodePlan, reply: NodeInfo
) -> tuple[NodePlan, NodeInfo] | None:
    """Return the smallest node of a node's shard, which sets the limit; None if it is on another host."""
    members = _shard_members(cluster, plan)
    local = [(plan, reply), *(each for each in cluster.local_replies if each[0].node_id in members)]
    return next((each for each in local if not each[1].is_limited_by_peer), None)


def _shard_members(cluster: CheckContext, plan: NodePlan) -> set[str]:
    me = cluster.view.get(plan.node_id)
    return {plan.node_id} if me is None else {node.node_id for node in cluster.view.shard(me.shard_id)}


def check_headroom(directory: ClusterDirectory, cluster: CheckContext) -> Iterator[Finding]:
    """Compare the needs of the nodes that have replied with this host's memory and free disk space."""
    yield from check_memory_budget(cluster, total_memory_bytes(cluster.config.supervisor_pid))
    # The check of the disk itself reports a directory that cannot be accessed.
    with suppress(OSError):
        yield from check_full_sync_space(directory, cluster, shutil.disk_usage(directory.path).free)


def check_memory_budget(cluster: CheckContext, total_bytes: int) -> Iterator[Finding]:
    """Report memory limits above the recommendation. This is a note while the full nodes still fit."""
    plans = cluster.config.active_nodes
    replies = (reply for _plan, reply in cluster.local_replies)
    budget = sum(reply.number("maxmemory_configured") or reply.number("maxmemory") for reply in replies)
    if budget <= recommended_budget_bytes(total_bytes, len(plans)):
        return
    overhead = process_overhead_bytes(len(plans)) + int((RESIDENT_FACTOR - 1) * budget)
    fits = budget + overhead <= total_bytes
    effect = (
        "little is left for buffers" if fits else "the OOM killer may terminate a node when they are full"
    )
    problem = (
        f"the nodes may use {describe_size(budget)} and the processes need about "
        f"{describe_size(overhead)} more, of {describe_size(total_bytes)} in total, so {effect}"
    )
    remedy = Remedy(describe_budget_remedy(total_bytes, len(plans)))
    yield Finding("memory-budget", "memory", problem, remedy, is_note=fits)


def check_full_sync_space(
    directory: ClusterDirectory, cluster: CheckContext, free_bytes: int
) -> Iterator[Finding]:
    """Report a disk that cannot hold the snapshots if all local replicas need a full sync at once.

    A primary counts too if its shard has a replica elsewhere, because it can become a replica.
    """
    needed_bytes = 0
    local_counts = Counter(node.shard_id for node in cluster.view.nodes if node.node_id in cluster.names)
    for shard_id, local_count in local_counts.items():
        members = [node.node_id for node in cluster.view.nodes if node.shard_id == shard_id]
        sizes = (_snapshot_bytes(cluster.replies[each]) for each in members if each in cluster.replies)
        needed_bytes += min(local_count, len(members) - 1) * max(sizes, default=0)
    if needed_bytes > free_bytes:
        problem = (
            f"{describe_size(free_bytes)} is free, but a full sync of this host's nodes may need "
            f"{describe_size(needed_bytes)} for its snapshots"
        )
        remedy = Remedy(f"free space on the file system of {directory.path}, or enlarge it")
        yield Finding("sync-space", "disk", problem, remedy, symptom_of=_disk_of(cluster.config))


def _snapshot_bytes(reply: NodeInfo) -> int:
    """Estimate the size of a node's snapshot, which holds the values without `value-compression`."""
    if not reply.keys_count:
        return 0
    return reply.number("used_memory_dataset") + reply.number("value_compression_saved_bytes")
