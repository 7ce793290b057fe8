"""`pycluster status`: shows the state of a cluster, with or without its supervisor."""

import json
import sys
from collections.abc import Sequence
from pathlib import Path

import attrs
import click

from pycluster.cli.options.common import directory_option
from pycluster.cluster.slots import SlotRange
from pycluster.node.proxy.spec import ProxyPort
from pycluster.runtime.lifecycle.processes import ProcessIdentity
from pycluster.runtime.reporting.escaping import escape_line
from pycluster.runtime.sockets.client_sockets import listeners_match_pids, socket_directory
from pycluster.supervisor.backups.schedule import last_backup_error
from pycluster.supervisor.diagnostics.auto_placement import placement_report
from pycluster.supervisor.diagnostics.fault_tolerance import describe_placement
from pycluster.supervisor.diagnostics.history import (
    describe_crash,
    describe_emptied_shards,
    describe_loss,
    describe_removed_shard_losses,
    with_history,
)
from pycluster.supervisor.diagnostics.history_gaps import collect_recent_history
from pycluster.supervisor.diagnostics.hosts import describe_hosts, fenced_hosts, is_removed
from pycluster.supervisor.diagnostics.keyspace_gaps import KeyspaceGaps
from pycluster.supervisor.diagnostics.outage import REMOVAL, Outage, find_outage
from pycluster.supervisor.diagnostics.proxy_panics import describe_panics
from pycluster.supervisor.diagnostics.refused_clients import describe_refused_clients
from pycluster.supervisor.diagnostics.rejoining import check_addresses
from pycluster.supervisor.diagnostics.settings_lag import SettingsProgress, query_settings_progress
from pycluster.supervisor.diagnostics.slot_ranges import format_slots, unassigned_slots
from pycluster.supervisor.diagnostics.versions import known_versions, mixed_version_notes
from pycluster.supervisor.directory import adoption
from pycluster.supervisor.directory.bus_state import min_replica_count
from pycluster.supervisor.directory.cluster_config import ClusterConfig
from pycluster.supervisor.directory.duties import ended_duties
from pycluster.supervisor.directory.opening import open_cluster
from pycluster.supervisor.errors import NoAnswerError, NotRunningError
from pycluster.supervisor.following.lag import followed_databases
from pycluster.supervisor.hints import ack_replicas_warnings, format_command, memcached_address, proxy_address
from pycluster.supervisor.provisioning.exposure import exposure_warnings
from pycluster.supervisor.report.capacity import describe_capacities, port_capacities
from pycluster.supervisor.report.report import (
    SERVING,
    SILENT,
    STARTING,
    STOPPED,
    ClusterReport,
    DatabaseReport,
    NodeReport,
    ProcessReport,
    UnavailableShardReport,
    unavailable_shards,
)
from pycluster.supervisor.report.table import (
    COLUMNS,
    COMPRESSION_COLUMNS,
    FAILOVER_COLUMNS,
    LIMIT_COLUMNS,
    REPLICATION_COLUMNS,
    USAGE_COLUMNS,
    table_lines,
    terminal_width,
)
from pycluster.supervisor.settings.tls_settings import certificate_warnings
from pycluster.supervisor.state.collector import probe_nodes
from pycluster.supervisor.state.host import HostState
from pycluster.supervisor.state.meters import UsageMeter
from pycluster.supervisor.state.report_builder import build_report, with_remote_nodes
from pycluster.supervisor.wording import join_truncated, pluralize

BUS_TIMEOUT_S = 2.0


@click.command()
@directory_option
@click.option("--json", "as_json", is_flag=True, help="Print the report as JSON.")
def status(*, path: Path, as_json: bool) -> None:
    """Show cluster health and each node's role, slots and usage.

    Lists the nodes with their processes, replication state, CPU and memory, followed by any problems.

    Exit status: 0 if the cluster is healthy, 1 if it is degraded or down.

    \b
    Examples:
      pycluster status
      pycluster status --json
    """
    directory, config = open_cluster(path)
    host = HostState(directory, config)
    report = cluster_report(host)
    placement = placement_report(host)
    databases = followed_databases(host) if report.state != "down" else []
    # Check last, because the queries above can take seconds.
    if outage := _find_outage(host, report):
        report = outage.with_recover_command(host, lambda args: format_command(args, path)).applied_to(report)
    if as_json:
        extra: dict[str, object] = {} if placement is None else {"placement": attrs.asdict(placement)}
        if capacities := port_capacities(report):
            extra["capacities"] = [attrs.asdict(each) for each in capacities]
        if databases:
            extra["followed_databases"] = [attrs.asdict(each) for each in databases]
        click.echo(json.dumps(report.to_plain() | extra, indent=2))
    else:
        up = format_command("up", path)
        addresses = check_addresses(host, lambda args: format_command(args, path), is_cut_off=bool(outage))
        notes = [
            *(line for each in databases for line in each.lines()),
            *ack_replicas_warnings(config, min_replica_count(directory, config)),
            *unassigned_slot_warnings(report, path),
            *(() if placement else missing_replica_warnings(report, config, path)),
            *certificate_warnings(config.settings, has_hosts=bool(config.bus_port)),
            *exposure_warnings(directory, config),
            *(placement.lines() if placement else ()),
            *describe_hosts(host, is_up=report.bus.pid is not None),
            *(f"{each.where}: {each.problem}; {each.remedy}" for each in addresses),
            *(describe_placement(host) if report.bus.pid is not None and not outage else ()),
        ]
        has_tls = bool(config.settings.get("tls-cert-file"))
        click.echo(status_text(report, up=up, width=terminal_width(), notes=notes, tls=has_tls))
    sys.exit(0 if report.state == "ok" else 1)


def _find_outage(host: HostState, report: ClusterReport) -> Outage | None:
    """Return this host's outage. A stopped host is not expected to have a lease."""
    if not host.config.bus_port:
        return None
    if report.bus.pid is not None or any(node.state == SERVING for node in report.nodes):
        return find_outage(host.directory)
    return REMOVAL if is_removed(host.directory) else None


def unassigned_slot_warnings(report: ClusterReport, path: Path) -> list[str]:
    """Warn about unassigned slots, unless no slot is assigned at all."""
    owned = [SlotRange(start, end) for node in report.all_nodes for start, end in node.slots]
    if not owned or not (free := unassigned_slots(owned)):
        return []
    return [
        f"{format_slots(free)}: not assigned to any shard; run `{format_command('doctor', path)}` for a fix"
    ]


def missing_replica_warnings(report: ClusterReport, config: ClusterConfig, path: Path) -> list[str]:
    """Warn about primaries without a replica, in a cluster that was created with replicas."""
    replicated = {node.primary for node in report.all_nodes if node.role == "replica"}
    unreplicated = [
        node.name
        for node in report.nodes
        if node.role == "primary" and (node.slots or node.plain_port) and node.name not in replicated
    ]
    # An unresponsive node may be the missing replica, and is reported separately.
    if not unreplicated or not config.replicas or any(node.role is None for node in report.nodes):
        return []
    command = format_command("add-node", path)
    return [
        f"{join_truncated(unreplicated)}: no replica; add one with `{command} --replica-of {unreplicated[0]}`"
    ]


def _ports_without_shard(host: HostState) -> list[UnavailableShardReport]:
    if not host.config.relayed_ports or host.saved is None:
        return []
    waits_for = f"a new shard; recreate it empty with `{format_command('recover', host.directory.path)}`"
    ports = KeyspaceGaps.find(host.config, host.saved.committed_map.shards).ports
    return [UnavailableShardReport(slots="", plain_port=port, waits_for=waits_for) for port in ports]


def cluster_report(host: HostState) -> ClusterReport:
    """Collect the cluster's current state, its unavailable shards and its failover history."""
    directory, config = host.directory, host.config
    try:
        report = host.query_supervisor()
    except NotRunningError:
        report = _report_without_supervisor(host, hung_supervisor=None)
    except NoAnswerError:
        report = _report_without_supervisor(host, hung_supervisor=host.supervisor)
    bus = None
    if report.bus.pid is not None:
        bus = host.query_bus(with_nodes=bool(config.bus_port), timeout_s=BUS_TIMEOUT_S)
    if bus is not None and bus.nodes:
        leaving = {plan.node_id for plan in config.nodes if plan.is_leaving}
        records = [each.record for each in bus.nodes if each.record.node_id not in leaving]
        report = with_remote_nodes(report, records)
    history, cluster_map = collect_recent_history(directory)
    progress = SettingsProgress()
    if cluster_map and bus is not None and report.supervisor_answers:
        progress = query_settings_progress(directory, cluster_map)
    known = tuple(
        attrs.evolve(node, settings_version=each.version, settings_problem=each.problem)
        if (each := progress.nodes.get(node.node_id))
        else node
        for node in with_history(report.all_nodes, history.failovers, cluster_map)
    )
    backfills = bus.backfills if bus else ()
    has_sockets = listeners_match_pids(directory.path, {node.port: node.pid for node in report.nodes})
    return attrs.evolve(
        report,
        nodes=known[: len(report.nodes)],
        elsewhere=known[len(report.nodes) :],
        waits=(*unavailable_shards(bus), *_ports_without_shard(host)),
        replication_stalls=tuple(map(str, bus.stalls)) if bus else (),
        index_faults=tuple(str(each) for each in backfills if each.is_fault),
        new_indexes=tuple(str(each) for each in backfills if not each.is_fault),
        removed_shard_losses=describe_removed_shard_losses(history.failovers, cluster_map)
        if cluster_map
        else (),
        emptied_shards=describe_emptied_shards(history.failovers),
        missing_history=history.missing,
        settings_version=cluster_map.settings.version if cluster_map else 0,
        host_settings=progress.hosts,
        versions=known_versions(host),
        backup_problem=last_backup_error(directory.path, config.cluster_id),
        ended_duties=tuple(each.ended_problem for each in ended_duties(cluster_map)) if cluster_map else (),
        hosts_away=fenced_hosts(host) if config.bus_port else (),
        unix_sockets=str(socket_directory(directory.path)) if has_sockets else "",
        proxy=_proxy_process(host) if config.proxy_ports else None,
        proxy_stats={str(port): stats for port, stats in host.proxy_stats.items()},
    )


def _proxy_process(host: HostState) -> ProcessReport:
    pid = host.proxy.pid if host.proxy else None
    state = SERVING if not host.unserved_proxy_ports else SILENT if pid else STOPPED
    return ProcessReport(pid=pid, state=state, usage=UsageMeter().read(pid) if pid else None)


def status_text(
    report: ClusterReport, *, up: str, width: int | None = None, notes: Sequence[str] = (), tls: bool = False
) -> str:
    """Format the report as text.

    Args:
        report: The state of the cluster.
        up: The command that starts the cluster.
        width: The terminal width, or None for no limit.
        notes: Additional lines to print after the problems.
        tls: Whether URLs use TLS.
    """
    lines = [f"cluster {report.cluster_id:.8} is {report.state}: {report.host}, {report.directory}"]
    bus = f"bus {report.bus.state}" + (f", pid {report.bus.pid}" if report.bus.pid else "")
    if (proxy := report.proxy) is not None:
        bus += f", proxy {proxy.state}" + (f", pid {proxy.pid}" if proxy.pid else "")
    if report.supervisor_pid is not None and not report.supervisor_answers:
        lines.append(f"supervisor pid {report.supervisor_pid} is not responding (suspended or hung), {bus}")
    elif report.supervisor_pid is not None:
        lines.append(f"supervisor pid {report.supervisor_pid}, {bus}")
    elif not report.nodes and report.bus.pid is not None:
        lines.append(f"witness, pid {report.bus.pid}: a voter without nodes")
    elif report.outage == REMOVAL.reason:
        lines.append(f"no supervisor, {bus}")
    else:
        purpose = (
            "to start the cluster"
            if report.state == "down" and not report.outage
            else "to adopt the running processes and restart the dead ones"
        )
        lines.append(f"no supervisor, {bus}; run `{up}` {purpose}")
    if report.unix_sockets:
        lines.append(f"Unix sockets for local clients: redis-cli -s {report.unix_sockets}/PORT.sock")
    # Omit the replication columns if there are no replicas.
    replication = REPLICATION_COLUMNS if any(node.primary for node in report.nodes) else ()
    # Omit the failover column if there has never been a failover.
    history = FAILOVER_COLUMNS if any(map(_was_promoted, report.all_nodes)) else ()
    limits = LIMIT_COLUMNS if any(node.maxmemory_bytes for node in report.nodes) else ()
    compression = COMPRESSION_COLUMNS if any(node.compressed_stored_bytes for node in report.nodes) else ()
    columns = (*COLUMNS, *replication, *history, *limits, *compression, *USAGE_COLUMNS)
    problems = [
        *([report.outage] if report.outage else []),
        *map(str, report.waits),
        *report.replication_stalls,
        *report.index_faults,
        *report.new_indexes,
    ]
    problems += [
        f"{node.name} {node.disk_problem}; `doctor` shows the fix"
        for node in report.nodes
        if node.disk_problem
    ]
    problems += [f"{node.name} {node.memory_problem}" for node in report.nodes if node.memory_problem]
    problems += [
        f"{node.name} {node.memory_warning}; `doctor` shows the fix"
        for node in report.nodes
        if node.memory_warning
    ]
    problems += [
        f"{f'port {node.plain_port}' if node.plain_port else node.name} {node.memory_advice}"
        for node in report.nodes
        if node.memory_advice
    ]
    problems += [
        f"port {node.plain_port} is read-only while an import is in progress; a failover would abort it"
        for node in report.nodes
        if node.plain_port and node.role == "replica" and node.primary is None and node.link in ("up", "sync")
    ]
    problems += [f"{node.name} {node.link_problem}" for node in report.nodes if node.link_problem]
    problems += [f"{node.name} {node.settings_problem}" for node in report.all_nodes if node.settings_problem]
    problems += [f"host {each.name} {each.problem}" for each in report.host_settings if each.problem]
    problems += [f"{node.name}: {node.trouble}" for node in report.nodes if node.trouble]
    problems += [describe_crash(node) for node in report.nodes if node.died_in]
    problems += [describe_loss(node) for node in report.all_nodes if node.lost_bytes or node.unknown_losses]
    problems += report.removed_shard_losses
    problems += report.emptied_shards
    problems += [f"lost writes may be unreported, because {each}" for each in report.missing_history]
    problems += [
        f"port {port} {problem}"
        for port, stats in report.proxy_stats.items()
        if (problem := describe_panics(stats))
    ]
    problems += [
        f"cache port {port} {problem}"
        for port, stats in report.proxy_stats.items()
        if (problem := describe_refused_clients(stats))
    ]
    problems += filter(None, (report.backup_problem, report.password_problem))
    if report.description_problem and not any(report.description_problem in each for each in problems):
        problems.append(report.description_problem)
    problems += report.ended_duties
    problems += mixed_version_notes(report.versions)
    problems += notes
    if report.all_nodes:
        lines += ["", *table_lines(report.all_nodes, columns, width=width)]
    databases = [describe_database(node.plain_port, each) for node in report.nodes for each in node.databases]
    databases += [memcached_address(report.host, each) for each in report.memcached_ports]
    databases += [describe_proxy_port(report, each, tls=tls) for each in report.proxy_ports]
    for section in (databases, describe_capacities(report), problems):
        lines += ["", *section] if section else []
    return "\n".join(map(escape_line, lines))


def describe_proxy_port(report: ClusterReport, port: ProxyPort, *, tls: bool) -> str:
    """Format a proxy port's line for `status`."""
    label = "proxy" if port.purpose == "general" else f"{port.kind} port"
    address = f"{label} {proxy_address(report.host, port, tls=tls)}"
    if (stats := report.proxy_stats.get(str(port.port))) is None:
        return f"{address}: not served"
    counts = [pluralize(stats["connected_clients"], "client"), pluralize(stats["requests"], "request")]
    return f"{address}: {', '.join(counts)}, {stats['retries']} retried, {stats['timeouts']} timed out"


def describe_database(plain_port: int, database: DatabaseReport) -> str:
    """Format a database's line for `status`."""
    keys = pluralize(database.keys_count, "key")
    expires = f" ({database.expires_count} with an expiry)" if database.expires_count else ""
    load = f"{database.commands_per_s:.0f} commands/s"
    return f"port {plain_port}, database {database.number}: {keys}{expires}, {load}"


def _was_promoted(node: NodeReport) -> bool:
    return node.leads_because not in ("", "started")


def _report_without_supervisor(host: HostState, *, hung_supervisor: ProcessIdentity | None) -> ClusterReport:
    """Build the report by querying the nodes directly."""
    config, meter = host.config, UsageMeter()

    def process_report(identity: ProcessIdentity | None, state: str) -> ProcessReport:
        pid = identity.pid if identity else None
        return ProcessReport(pid=pid, state=state, usage=meter.read(pid) if pid else None)

    hidden = adoption.processes_in_other_namespace(host.directory, config)
    plans = [plan for plan in config.nodes if plan.node_id in host.nodes or plan.name in hidden]
    answers = zip(plans, probe_nodes(config, plans), strict=True)
    replies = {plan.node_id: reply for plan, reply in answers if reply and reply.myself == plan.node_id}
    processes = {}
    for plan in config.nodes:
        node, reply = host.nodes.get(plan.node_id), replies.get(plan.node_id)
        state = (SERVING if reply.state_ok else STARTING) if reply else SILENT if plan in plans else STOPPED
        processes[plan.node_id] = process_report(node.identity if node else None, state)
    bus_state = STOPPED
    if host.bus is not None:
        bus_state = SILENT if host.bus.is_suspended() else SERVING
    report = build_report(
        host.directory.path,
        config,
        supervisor_pid=hung_supervisor.pid if hung_supervisor else None,
        bus=process_report(host.bus, bus_state),
        processes=processes,
        node_replies=replies,
    )
    return attrs.evolve(report, supervisor_answers=hung_supervisor is None)
