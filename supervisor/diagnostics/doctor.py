"""Runs the checks of `doctor`: those of all tools, and slower checks of files, users, slots and settings."""

import os
from collections.abc import Collection, Iterator
from functools import partial

import attrs

from pycluster.cluster.messages.findings import Finding, Remedy
from pycluster.cluster.slots import SLOT_COUNT
from pycluster.cluster.view import NodeId
from pycluster.runtime.parsing.info import keys_by_database, parse_info_fields
from pycluster.runtime.parsing.text import split_lines
from pycluster.runtime.redis_conf import ConfigFileError
from pycluster.runtime.sockets.client_sockets import socket_directory, socket_path
from pycluster.runtime.user_lines import USER_SETTING_PREFIX
from pycluster.supervisor.configuration.cluster_config import ClusterConfig
from pycluster.supervisor.configuration.settings import trial_engine
from pycluster.supervisor.diagnostics.auto_placement import check_auto_placement
from pycluster.supervisor.diagnostics.checks.cluster_checks import (
    check_open_slots,
    check_replies,
    check_shards,
    check_users,
)
from pycluster.supervisor.diagnostics.checks.compression_checks import check_compression
from pycluster.supervisor.diagnostics.checks.context import CheckContext, Users
from pycluster.supervisor.diagnostics.checks.file_checks import check_files, read_cluster_files
from pycluster.supervisor.diagnostics.checks.host_checks import check_membership
from pycluster.supervisor.diagnostics.checks.remedies import (
    restart_cluster_remedy,
    restart_node_remedy,
    start_cluster_remedy,
)
from pycluster.supervisor.diagnostics.checks.resource_checks import check_disk_and_certificate, check_headroom
from pycluster.supervisor.diagnostics.checks.runner import run_check
from pycluster.supervisor.diagnostics.checks.setting_checks import (
    check_cache_overrides,
    check_database_counts,
    check_setting_drift,
)
from pycluster.supervisor.diagnostics.cluster_settings import query_settings
from pycluster.supervisor.diagnostics.diagnosis import check_cluster, query_cluster, rank
from pycluster.supervisor.diagnostics.fault_tolerance import check_placement
from pycluster.supervisor.diagnostics.replica_comparison import check_replica_data
from pycluster.supervisor.diagnostics.shards import REPLY_TIMEOUT_S, SLOT_STATS_COMMAND
from pycluster.supervisor.diagnostics.versions import outdated_processes
from pycluster.supervisor.directory.bus_state import has_auto_placement
from pycluster.supervisor.directory.isolation import Shared, find_isolation
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.directory.member_names import member_display_name
from pycluster.supervisor.directory.node_settings import settings_at_startup
from pycluster.supervisor.errors import InputError
from pycluster.supervisor.monitoring.collector import query_nodes
from pycluster.supervisor.monitoring.connections.exchange import Query, Replies
from pycluster.supervisor.monitoring.connections.probe import reply_to_dict
from pycluster.supervisor.monitoring.host import HostState
from pycluster.supervisor.monitoring.queries import STATUS_QUERY
from pycluster.supervisor.monitoring.sample import locate_node
from pycluster.supervisor.wording import join_truncated

STOPPED_KIND = "stopped"
"""The kind of the note that this host is not running."""


def run_checks(directory: ClusterDirectory, config: ClusterConfig) -> list[Finding]:
    """Run all checks once. If this host is not running, only its files are checked. Blocks."""
    host = HostState(directory, config)
    format_cmd = host.format_cmd
    if old := outdated_processes(directory, config):
        # Skip the other checks, because they would misreport the old bus's reply as a separate problem.
        problem = "running an old version that cannot be upgraded online"
        return [Finding("version", join_truncated(old), problem, restart_cluster_remedy(config, format_cmd))]
    isolation = find_isolation(directory, Shared.STATE)
    if not isolation and (conclusive := check_membership(host)):
        return [conclusive]
    files = read_cluster_files(host)
    findings, view = [*check_files(files, format_cmd)], files.newest_view
    if isolation:
        problem = f"{isolation.problem}; only its files were checked"
        return rank([*findings, Finding("namespace", "this host", problem, Remedy(isolation.remedy))])
    if files.is_up and view:
        cluster = inspect_cluster(query_cluster(host, view, STATUS_QUERY))
        return rank([*findings, *_check_running_cluster(host, cluster)])
    if not files.is_up:
        findings.append(_unchecked_processes_finding(host))
    if view:
        is_auto = has_auto_placement(directory)
        findings += check_shards(
            CheckContext(config=config, view=view, format_cmd=format_cmd, has_auto_placement=is_auto)
        )
    return rank([*findings, *check_disk_and_certificate(directory, config, format_cmd)])


def _unchecked_processes_finding(host: HostState) -> Finding:
    """Report that no process was checked. A stopped host is only a note, so `doctor` can pass before `up`."""
    action = "follow any other advice, and then start it"
    problem = "not running, so only its files were checked"
    remedy = (
        start_cluster_remedy(host.format_cmd, action)
        if host.config.nodes
        else Remedy(f"{action} with `{host.format_cmd('witness')}`")
    )
    return Finding(STOPPED_KIND, "this host", problem, remedy, explains=("supervisor",), is_note=True)


def _check_running_cluster(host: HostState, cluster: CheckContext) -> Iterator[Finding]:
    yield from check_cluster(host, cluster)
    yield from run_check(check_headroom, host.directory, cluster)
    yield from run_check(check_compression, cluster)
    yield from run_check(check_replies, cluster)
    yield from run_check(check_replica_data, cluster)
    yield from run_check(check_users, cluster, partial(_configured_users, host.directory, host.config))
    yield from run_check(check_open_slots, cluster)
    yield from run_check(_check_settings, host)
    yield from run_check(check_cache_overrides, cluster.config, cluster.format_cmd)
    yield from run_check(_check_sockets, host, cluster)
    yield from run_check(check_placement, host)
    yield from run_check(check_auto_placement, host)


def _check_sockets(host: HostState, cluster: CheckContext) -> list[Finding]:
    """Report ports whose Unix socket was deleted, for example by a /tmp cleaner."""
    folder = socket_directory(host.directory.path)
    # Nothing was deleted if /tmp is read-only, or if the nodes have a private one, as with `PrivateTmp=`.
    if not folder.is_dir() and (
        not os.access(folder.parent, os.W_OK)
        or find_isolation(host.directory, Shared.PATH)
        or any(os.access(f"/proc/{each.identity.pid}/root{folder}", os.F_OK) for each in host.nodes.values())
    ):
        return []
    format_cmd = cluster.format_cmd
    serving = [plan for plan in cluster.config.active_nodes if plan.node_id in cluster.replies]
    remedies = {plan.port: restart_node_remedy(plan.name, format_cmd) for plan in serving}
    restart = restart_cluster_remedy(cluster.config, format_cmd)
    remedies |= dict.fromkeys(cluster.config.ports if serving else (), restart)
    return [
        Finding(
            "socket",
            f"port {port}",
            f"the Unix socket {path} is missing, so clients can connect only over TCP",
            remedy,
            is_note=True,
        )
        for port, remedy in remedies.items()
        if not (path := socket_path(host.directory.path, port)).exists()
    ]


def _check_settings(host: HostState) -> list[Finding]:
    """Report nodes that differ in a cluster-wide setting, which nodes behind plain ports may override."""
    if host.state is None:
        return []
    config, cluster_map = host.config, host.state.committed_map
    names = [
        each.name for each in cluster_map.settings.entries if not each.name.startswith(USER_SETTING_PREFIX)
    ]
    if len(cluster_map.hosts) > 1:
        names.append("cluster-databases")
    if not names:
        return []
    rejecting = {key for key, each in host.node_settings.items() if each.problem}
    lagging = [member_display_name(each, config) for each in cluster_map.members if each.node_id in rejecting]
    observed, _unreachable = query_settings(config, cluster_map, names)
    plain = [
        member_display_name(member, config)
        for member in cluster_map.members
        if cluster_map.shards_by_id[member.shard_id].plain_port
    ]
    drift = check_setting_drift(observed, plain, lagging, host.format_cmd)
    return [*check_database_counts(observed), *drift]


def _configured_users(directory: ClusterDirectory, config: ClusterConfig, name: str) -> Users:
    """Return the users that a node would have after a restart; empty if its settings would prevent it from
    starting.
    """
    plan = config.find_node(name)
    try:
        with trial_engine(settings_at_startup(directory, config, plan).values) as engine:
            return frozenset(split_lines(engine.users_text().decode("utf-8", "replace")))
    except InputError, ConfigFileError, OSError:
        return frozenset()


def inspect_cluster(cluster: CheckContext) -> CheckContext:
    """Add the users and the stray keys of the nodes that have responded. Blocks."""
    nodes = {node.node_id: locate_node(cluster.config, node, node.plain_port) for node in cluster.view.nodes}
    replies = dict(cluster.replies)

    def follow_up[R](node_ids: Collection[NodeId], query: Query[R | None]) -> dict[NodeId, R]:
        """Query responsive nodes with a longer timeout. A node that fails counts as unresponsive."""
        found = query_nodes([nodes[key] for key in node_ids], query, timeout_s=REPLY_TIMEOUT_S)
        for each in found:
            if each.problem:
                del replies[each.plan.node_id]
        return {each.plan.node_id: each.reply for each in found if each.reply is not None}

    users = follow_up(replies, Query([("ACL", "LIST")], _parse_users))
    # Replicas mirror their primary and are skipped.
    primaries = [key for key, each in replies.items() if each.cluster and each.roles[key].role == "primary"]
    totals: Query[list[int] | None] = Query([("INFO", "keyspace"), SLOT_STATS_COMMAND], _databases_to_search)
    suspects = {key: found for key, found in follow_up(primaries, totals).items() if found}
    counts = [("CLUSTER", "COUNTKEYSINSLOT", str(slot)) for slot in range(SLOT_COUNT if suspects else 0)]
    stray: dict[NodeId, frozenset[int]] = {}
    for database in sorted({database for found in suspects.values() for database in found}):
        searched = [key for key, found in suspects.items() if database in found and key in replies]
        query: Query[frozenset[int] | None] = Query([("SELECT", str(database)), *counts], _used_slots)
        for key, used in follow_up(searched, query).items():
            owned = (range(start, end + 1) for start, end in replies[key].roles[key].slots)
            stray[key] = stray.get(key, frozenset()) | used.difference(*owned)
    users = {key: each for key, each in users.items() if key in replies}
    return attrs.evolve(cluster, replies=replies, users=users, stray_slots=stray)


def _parse_users(replies: Replies) -> Users | None:
    [users] = replies.values()
    return frozenset(map(str, users)) if isinstance(users, list) else None


def _databases_to_search(replies: Replies) -> list[int]:
    """Return the databases to search for stray keys: none if all keys of a primary are in its own slots."""
    keyspace, slots = replies.values()
    keys = keys_by_database(parse_info_fields(str(keyspace)))
    if isinstance(slots, list):
        owned_count = sum(int(str(reply_to_dict(stats)["key-count"])) for _slot, stats in slots)
        if owned_count == sum(keys.values()):
            return []
    return list(keys)


def _used_slots(replies: Replies) -> frozenset[int]:
    _selected, *counts = replies.values()
    return frozenset(slot for slot, count in enumerate(counts) if isinstance(count, int) and count)
