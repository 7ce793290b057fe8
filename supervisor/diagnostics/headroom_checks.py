"""Checks that this host has the memory and the disk space that its nodes will need, for `doctor`."""

import shutil
from collections import Counter
from collections.abc import Iterator
from contextlib import suppress

from pycluster.supervisor.diagnostics.context import CheckContext
from pycluster.supervisor.diagnostics.findings import Finding
from pycluster.supervisor.diagnostics.remedies import Remedy
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.report.limits import describe_size
from pycluster.supervisor.settings.memory import (
    RESIDENT_FACTOR,
    describe_budget_remedy,
    process_overhead_bytes,
    recommended_budget_bytes,
    total_memory_bytes,
)
from pycluster.supervisor.state.node_info import NodeInfo


def check_headroom(directory: ClusterDirectory, cluster: CheckContext) -> Iterator[Finding]:
    """Compare the needs of the nodes that have replied with this host's memory and free disk space."""
    yield from check_memory_budget(cluster, total_memory_bytes(cluster.config.supervisor_pid))
    # The check of the disk itself reports a directory that cannot be accessed.
    with suppress(OSError):
        yield from check_full_sync_space(directory, cluster, shutil.disk_usage(directory.path).free)


def check_memory_budget(cluster: CheckContext, total_bytes: int) -> Iterator[Finding]:
    """Report memory limits above the recommendation. This is a note while the full nodes still fit."""
    plans = cluster.config.active_nodes
    replies = (reply for plan in plans if (reply := cluster.replies.get(plan.node_id)))
    budget = sum(reply.number("maxmemory_configured") or reply.number("maxmemory") for reply in replies)
    if budget <= recommended_budget_bytes(total_bytes, len(plans)):
        return
    overhead = process_overhead_bytes(len(plans)) + int((RESIDENT_FACTOR - 1) * budget)
    fits = budget + overhead <= total_bytes
    effect = (
        "little is left for buffers" if fits else "the OOM killer may terminate a node when they are full"
    )
    yield Finding(
        kind="memory-budget",
        where="memory",
        problem=f"the nodes may use {describe_size(budget)} and the processes need about "
        f"{describe_size(overhead)} more, of {describe_size(total_bytes)} in total, so {effect}",
        remedy=Remedy(describe_budget_remedy(total_bytes, len(plans))),
        is_note=fits,
    )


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
        yield Finding(
            kind="sync-space",
            where="disk",
            problem=f"{describe_size(free_bytes)} is free, but a full sync of this host's nodes may need "
            f"{describe_size(needed_bytes)} for its snapshots",
            remedy=Remedy(f"free space on the file system of {directory.path}, or enlarge it"),
        )


def _snapshot_bytes(reply: NodeInfo) -> int:
    """Estimate the size of a node's snapshot, which holds the values without `value-compression`."""
    if not reply.keys_count:
        return 0
    return reply.number("used_memory_dataset") + reply.number("value_compression_saved_bytes")
