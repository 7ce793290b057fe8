"""Detects a running node whose data should be on disk but is not, and files that nodes did not load."""

import os
from pathlib import Path

from pycluster.node.data_files.scan import scan
from pycluster.runtime.parsing.info import keys_by_database
from pycluster.supervisor.configuration.cluster_config import ClusterConfig, NodePlan
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.directory.node_settings import effective_settings
from pycluster.supervisor.monitoring.node_info import NodeInfo

_BUSY_FIELDS = ("loading", "rdb_bgsave_in_progress", "aof_rewrite_in_progress", "aof_rewrite_scheduled")


def describe_disk_problem(cluster_path: Path, config: ClusterConfig, plan: NodePlan, reply: NodeInfo) -> str:
    """Describe a local node's failed writes or its missing data file; empty if there is neither."""
    if reply.problems.disk or not any(keys_by_database(reply.info).values()):
        return reply.problems.disk
    if any(map(reply.number, (*_BUSY_FIELDS, "full_sync_unsaved"))):
        return ""
    folder, settings = ClusterDirectory(cluster_path).node_directory(plan), effective_settings(config, plan)
    if not os.access(folder, os.R_OK):
        return ""
    if (files := scan(folder, settings)).has_manifest:
        return ""
    if reply.number("aof_enabled"):
        return "has keys that are not on disk: its append-only file is missing"
    # New keys wait for a save point.
    awaits_first_save = reply.number("rdb_changes_since_last_save") and not (
        reply.number("rdb_last_successful_save") or reply.number("rdb_last_load_keys_loaded")
    )
    if files.snapshots or awaits_first_save or not settings.get("save", "").strip():
        return ""
    return "has keys that are not on disk: its RDB snapshot is missing"


def set_aside_warnings(directory: ClusterDirectory, config: ClusterConfig) -> list[str]:
    """Name the data files that this host's nodes keep, but do not load. Blocks."""
    lines: list[str] = []
    for plan in config.active_nodes:
        files = scan(directory.node_directory(plan), effective_settings(config, plan))
        lines += (
            f"warning: {plan.name} could not load a damaged file, and has set it aside as {path}"
            for path in files.damaged
        )
        lines += (
            f"warning: {plan.name} has set aside {path}, which may hold data that the cluster lacks; the "
            "node's log has the reason. Import its keys if you need them, and then delete it"
            for path in files.set_aside
        )
    return lines
