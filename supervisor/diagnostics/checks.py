"""Runs the checks of `doctor` on the files in the cluster directory and the replies of the bus and nodes."""

from collections.abc import Iterator, Sequence
from functools import partial

import attrs

from pycluster.cluster.controller.view_builder import build_view
from pycluster.runtime.parsing.text import split_lines
from pycluster.runtime.redis_conf import ConfigFileError
from pycluster.runtime.sockets.client_sockets import socket_directory, socket_path
from pycluster.runtime.user_lines import USER_SETTING_PREFIX
from pycluster.shared_state.initial_state import STATE_FILE_NAME
from pycluster.shared_state.view_file import VIEW_FILE_NAME, load_view
from pycluster.supervisor.diagnostics.auto_placement import check_auto_placement
from pycluster.supervisor.diagnostics.backup_checks import check_backups, check_duties
from pycluster.supervisor.diagnostics.cluster_checks import (
    check_open_slots,
    check_replies,
    check_shards,
    check_users,
)
from pycluster.supervisor.diagnostics.cluster_settings import query_settings
from pycluster.supervisor.diagnostics.compression_checks import check_compression
from pycluster.supervisor.diagnostics.context import CheckContext, Users
from pycluster.supervisor.diagnostics.fault_tolerance import check_placement
from pycluster.supervisor.diagnostics.findings import STOPPED_KIND, ClusterFiles, Finding, check_files
from pycluster.supervisor.diagnostics.follower_checks import check_followers
from pycluster.supervisor.diagnostics.headroom_checks import check_headroom
from pycluster.supervisor.diagnostics.hosts import (
    REMOVED_PROBLEM,
    REMOVED_REMEDY,
    fenced_hosts,
    is_removed,
    recover_subcommand,
)
from pycluster.supervisor.diagnostics.index_checks import check_indexes
from pycluster.supervisor.diagnostics.inspection import inspect_cluster
from pycluster.supervisor.diagnostics.outage import BUS_DOWN, find_outage
from pycluster.supervisor.diagnostics.process_checks import (
    SUPERVISOR_NAME,
    check_processes,
    check_proxy,
    recovery_remedies,
)
from pycluster.supervisor.diagnostics.proxy_load import check_proxy_load
from pycluster.supervisor.diagnostics.proxy_panics import check_proxy_panics
from pycluster.supervisor.diagnostics.refused_clients import check_refused_clients
from pycluster.supervisor.diagnostics.rejoining import check_addresses, check_probation
from pycluster.supervisor.diagnostics.remedies import (
    CommandFormatter,
    Remedy,
    restart_cluster_remedy,
    restart_node_remedy,
    restart_witness_remedy,
    start_cluster_remedy,
)
from pycluster.supervisor.diagnostics.replication_checks import check_replication
from pycluster.supervisor.diagnostics.resource_checks import check_resources
from pycluster.supervisor.diagnostics.setting_checks import (
    check_cache_overrides,
    check_database_counts,
    check_setting_drift,
    check_settings_lag,
)
from pycluster.supervisor.diagnostics.settings_lag import query_settings_progress
from pycluster.supervisor.diagnostics.versions import outdated_processes
from pycluster.supervisor.directory import adoption
from pycluster.supervisor.directory.bus_state import has_auto_placement, state_file_problem
from pycluster.supervisor.directory.cluster_config import ClusterConfig
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.directory.member_names import member_display_name
from pycluster.supervisor.directory.node_settings import settings_at_startup
from pycluster.supervisor.errors import InputError
from pycluster.supervisor.following.lag import followed_databases
from pycluster.supervisor.hints import program_name
from pycluster.supervisor.settings.cgroups import usable_cores_count
from pycluster.supervisor.settings.settings import trial_engine
from pycluster.supervisor.settings.tls_settings import TLS_FILE_SETTINGS, certificate_warnings
from pycluster.supervisor.shutdown.nodes import disk_problem
from pycluster.supervisor.state.host import HostState
from pycluster.supervisor.wording import join_truncated


def run_checks(
    directory: ClusterDirectory, config: ClusterConfig, format_cmd: CommandFormatter
) -> list[Finding]:
    """Run all checks once. If this host is not running, only its files are checked. Blocks."""
    if old := outdated_processes(directory, config):
        # Skip the other checks, because they would misreport the old bus's reply as a separate problem.
        problem = (
            f"running an old version that cannot be upgraded online; `{format_cmd('down')}` saves all data"
        )
        return [
            Finding(
                kind="version",
                where=join_truncated(old),
                problem=problem,
                remedy=restart_cluster_remedy(format_cmd),
            )
        ]
    if config.bus_port and is_removed(directory):
        remedy = Remedy(REMOVED_REMEDY)
        return [Finding(kind="removed", where="this host", problem=REMOVED_PROBLEM, remedy=remedy)]
    host = HostState(directory, config)
    if second_cluster := check_probation(host, format_cmd):
        return [second_cluster]
    files = read_cluster_files(host)
    findings = [*check_files(files, format_cmd), *_check_host(directory, config, format_cmd)]
    if not files.is_up:
        findings.append(_unchecked_processes_finding(directory, config, format_cmd))
    if files.newest_view is None:
        return findings
    processes = check_processes(host, format_cmd) if files.is_up else []
    supervisor = _supervisor_remedy(files, [*findings, *processes], format_cmd)
    cluster = CheckContext(
        config=config,
        view=files.newest_view,
        format_cmd=format_cmd,
        has_auto_placement=has_auto_placement(directory),
    )
    findings += [*check_shards(cluster), *processes]
    if files.is_up:
        findings += _check_running_cluster(host, cluster, supervisor)
        findings += check_proxy(host, format_cmd, supervisor)
        findings += check_proxy_panics(host.proxy_stats, format_cmd)
        findings += check_proxy_load(host.proxy_stats, usable_cores_count(), format_cmd)
        findings += check_refused_clients(host.proxy_stats, format_cmd)
        findings += check_backups(directory.path, config.cluster_id, format_cmd)
        findings += check_duties(host.saved.committed_map, format_cmd) if host.saved else ()
        findings += check_followers(followed_databases(host), format_cmd)
    return [
        attrs.evolve(each, remedy=each.remedy.preceded_by(supervisor))
        if supervisor is not None and each.remedy.needs_supervisor
        else each
        for each in findings
    ]


def _unchecked_processes_finding(
    directory: ClusterDirectory, config: ClusterConfig, format_cmd: CommandFormatter
) -> Finding:
    """Report that no process was checked. A stopped host is only a note, so `doctor` can pass before `up`."""
    if adoption.processes_in_other_namespace(directory, config):
        return Finding(
            kind="namespace",
            where="this host",
            problem="runs in another PID namespace, so only its files were checked",
            remedy=Remedy(f"run `{program_name()} doctor` in its container"),
        )
    action = "follow any other advice, and then start it"
    return Finding(
        kind=STOPPED_KIND,
        where="this host",
        problem="not running, so only its files were checked",
        remedy=start_cluster_remedy(format_cmd, action)
        if config.nodes
        else Remedy(f"{action} with `{format_cmd('witness')}`"),
        is_note=True,
    )


def _supervisor_remedy(
    files: ClusterFiles, findings: Sequence[Finding], format_cmd: CommandFormatter
) -> Remedy | None:
    """Return the remedy that gets a supervisor running, or None if one is running already."""
    by_kind = {each.kind: each.remedy for each in findings}
    if files.is_up and SUPERVISOR_NAME not in by_kind:
        return None
    if not files.config.nodes:
        return Remedy(f"start the witness with `{format_cmd('witness')}`")
    # `up` refuses to start without a valid state.
    return by_kind.get("state") or by_kind.get(SUPERVISOR_NAME) or start_cluster_remedy(format_cmd)


def _check_host(
    directory: ClusterDirectory, config: ClusterConfig, format_cmd: CommandFormatter
) -> Iterator[Finding]:
    """Check the disk and the TLS certificate."""
    if problem := disk_problem(directory.path):
        remedy = Remedy(f"free space on the file system of {directory.path}, and check that it is mounted")
        yield Finding(kind="disk", where="disk", problem=problem, remedy=remedy)
    for problem in certificate_warnings(config.settings, has_hosts=bool(config.bus_port)):
        if config.makes_certificates:
            remedy = Remedy(f"check the clock and that {directory.certificate_dir} is writable")
            restart = restart_cluster_remedy if config.nodes else restart_witness_remedy
            remedy = restart(format_cmd).preceded_by(remedy)
        else:
            files = join_truncated(
                [config.settings[name] for name in TLS_FILE_SETTINGS if config.settings.get(name)]
            )
            remedy = Remedy(
                f"put a valid certificate and its key in place ({files}); running nodes reload them"
            )
        yield Finding(kind="certificate", where="TLS", problem=problem, remedy=remedy)


def _check_running_cluster(
    host: HostState, cluster: CheckContext, supervisor: Remedy | None
) -> Iterator[Finding]:
    """Query the bus and the nodes, and check their replies."""
    # Without a quorum, no host can be fenced, so the cluster map does not show which hosts are missing.
    if outage := find_outage(host.directory):
        outage = outage.with_recover_command(host, cluster.format_cmd)
        remedy = Remedy(
            "follow the advice for the bus"
            if outage is BUS_DOWN
            else "start the missing hosts, or repair the network between their bus ports"
        )
        yield Finding(kind="quorum", where="this host", problem=outage.reason, remedy=remedy)
    for name in fenced_hosts(host):
        assert host.saved is not None, "the fenced hosts come from the saved map"
        disconnected = host.versions.problems if outage and host.versions else ()
        recover = recover_subcommand(host.saved.committed_map, disconnected)
        remedy = Remedy(
            f"start that host with `{program_name()} up --detach` or `{program_name()} witness`, or repair "
            "the network; if the unreachable hosts are permanently lost, run "
            f"`{cluster.format_cmd(recover)}`"
        )
        problem = "unreachable from the other hosts"
        yield Finding(kind="host-away", where=f"host {name}", problem=problem, remedy=remedy)
    yield from check_addresses(host, cluster.format_cmd, is_cut_off=outage is not None)
    cluster = inspect_cluster(host, cluster)
    cluster = attrs.evolve(cluster, recovery_remedies=recovery_remedies(host, cluster, supervisor))
    yield from check_resources(cluster, host.directory.path)
    yield from check_headroom(host.directory, cluster)
    yield from check_compression(cluster)
    yield from check_replication(cluster)
    yield from check_indexes(cluster)
    yield from check_replies(cluster)
    yield from check_users(cluster, partial(_configured_users, host.directory, host.config))
    yield from check_open_slots(cluster)
    yield from _check_settings(host, cluster.format_cmd)
    yield from check_cache_overrides(cluster.config, cluster.format_cmd)
    yield from _check_sockets(host.directory, cluster)
    yield from check_placement(host)
    yield from check_auto_placement(host, cluster.format_cmd)


def _check_sockets(directory: ClusterDirectory, cluster: CheckContext) -> list[Finding]:
    """Report ports whose Unix socket was deleted, for example by a /tmp cleaner."""
    if not socket_directory(directory.path).is_dir():
        return []
    format_cmd = cluster.format_cmd
    serving = [plan for plan in cluster.config.active_nodes if plan.node_id in cluster.replies]
    remedies = {plan.port: restart_node_remedy(plan.name, format_cmd) for plan in serving}
    remedies |= {plan.plain_port: restart_cluster_remedy(format_cmd) for plan in serving if plan.plain_port}
    return [
        Finding(
            kind="socket",
            where=f"port {port}",
            problem=f"the Unix socket {path} is missing, so clients can connect only over TCP",
            remedy=remedy,
            is_note=True,
        )
        for port, remedy in remedies.items()
        if not (path := socket_path(directory.path, port)).exists()
    ]


def _check_settings(host: HostState, format_cmd: CommandFormatter) -> list[Finding]:
    """Report lagging hosts and nodes, and nodes that differ from a cluster-wide setting or in their number
    of databases. Nodes behind plain ports may override settings.
    """
    if host.saved is None:
        return []
    config, cluster_map = host.config, host.saved.committed_map
    names = [
        each.name for each in cluster_map.settings.entries if not each.name.startswith(USER_SETTING_PREFIX)
    ]
    if len(cluster_map.hosts) > 1:
        names.append("cluster-databases")
    progress = query_settings_progress(host.directory, cluster_map)
    lagging = {
        member_display_name(member, config): each
        for member in cluster_map.members
        if (each := progress.nodes.get(member.node_id)) and each.problem
    }
    local_ids = {plan.node_id for plan in config.nodes}
    remote = {name: each.problem for name, each in lagging.items() if each.node_id not in local_ids}
    findings = [*check_settings_lag(progress.hosts, remote)]
    if not names:
        return findings
    observed, _unreachable = query_settings(config, cluster_map, names)
    plain = [
        member_display_name(member, config)
        for member in cluster_map.members
        if cluster_map.shards_by_id[member.shard_id].plain_port
    ]
    drift = check_setting_drift(observed, plain, lagging, format_cmd)
    return [*findings, *check_database_counts(observed), *drift]


def _configured_users(directory: ClusterDirectory, config: ClusterConfig, name: str) -> Users:
    """Return the users that a node would have after a restart; empty if its settings would prevent it from
    starting.
    """
    plan = config.find_node(name)
    try:
        with trial_engine(settings_at_startup(directory, config, plan).values) as engine:
            return frozenset(split_lines(engine.users_text().decode("utf-8", "replace")))
    except (InputError, ConfigFileError, OSError):
        return frozenset()


def read_cluster_files(host: HostState) -> ClusterFiles:
    """Read the files in the cluster directory, recording any that are damaged or inaccessible."""
    directory, config = host.directory, host.config
    folders = {plan.name: directory.node_directory(plan) for plan in config.active_nodes}
    files = ClusterFiles(
        config=config,
        state_path=directory.path / STATE_FILE_NAME,
        is_up=adoption.is_up(directory, config),
        saved_views={
            name: load_view(folder) for name, folder in folders.items() if (folder / VIEW_FILE_NAME).exists()
        },
    )
    try:
        problem = state_file_problem(directory, config)
    except OSError as exc:
        return attrs.evolve(
            files, state_problem=f"cannot be accessed: {exc.strerror}", is_state_accessible=False
        )
    if problem or (state := host.saved) is None:
        # Only a new host with nodes may lack the file. A witness writes it when it joins.
        return attrs.evolve(files, state_problem=problem or ("" if config.nodes else "is missing"))
    cluster_map = state.committed_map
    return attrs.evolve(
        files,
        committed_view=build_view(cluster_map, {}, version=cluster_map.version, host_id=state.host_id),
        local_ids=frozenset(each.node_id for each in cluster_map.members if each.host_id == state.host_id),
    )
