"""`pycluster status`: shows the state of a cluster, with or without its supervisor."""

import json
import sys
from collections.abc import Sequence
from pathlib import Path

import attrs
import click

from pycluster.cli.options.common import directory_option
from pycluster.cluster.messages.findings import Finding, format_findings
from pycluster.node.proxy.spec import ProxyPort
from pycluster.runtime.lifecycle.processes import ProcessIdentity
from pycluster.runtime.reporting.escaping import escape_line
from pycluster.runtime.sockets.client_sockets import listeners_match_pids, socket_directory
from pycluster.supervisor.changes.checks.exposure import exposure_warnings
from pycluster.supervisor.diagnostics.auto_placement import placement_report
from pycluster.supervisor.diagnostics.checks.duty_checks import check_backups
from pycluster.supervisor.diagnostics.checks.resource_checks import check_disk_and_certificate
from pycluster.supervisor.diagnostics.checks.setting_checks import host_settings
from pycluster.supervisor.diagnostics.diagnosis import diagnose
from pycluster.supervisor.diagnostics.fault_tolerance import describe_placement
from pycluster.supervisor.diagnostics.history import (
    describe_crash,
    describe_emptied_shards,
    describe_loss,
    describe_removed_shard_losses,
    with_history,
)
from pycluster.supervisor.diagnostics.history_gaps import collect_recent_history
from pycluster.supervisor.diagnostics.hosts import describe_hosts, is_removed
from pycluster.supervisor.diagnostics.keyspace_gaps import KeyspaceGaps
from pycluster.supervisor.diagnostics.outage import REMOVAL, Outage, find_outage
from pycluster.supervisor.diagnostics.versions import known_versions, mixed_version_notes
from pycluster.supervisor.diagnostics.write_safety import describe_recovered_changes, describe_replicated_mode
from pycluster.supervisor.directory import adoption
from pycluster.supervisor.directory.bus_state import min_replica_count
from pycluster.supervisor.directory.duties import ended_duties
from pycluster.supervisor.directory.isolation import Shared, check_shared
from pycluster.supervisor.directory.opening import open_cluster
from pycluster.supervisor.duties.backup_schedule import last_backup_error
from pycluster.supervisor.duties.follower_lag import followed_databases
from pycluster.supervisor.errors import NoAnswerError, NotRunningError
from pycluster.supervisor.hints import ack_replicas_warnings, format_command, memcached_address, proxy_address
from pycluster.supervisor.monitoring.collector import probe_nodes
from pycluster.supervisor.monitoring.host import HostState
from pycluster.supervisor.monitoring.meters import UsageMeter
from pycluster.supervisor.monitoring.report.capacity import describe_capacities, port_capacities
from pycluster.supervisor.monitoring.report.crash_loss import describe_crash_losses
from pycluster.supervisor.monitoring.report.report import (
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
from pycluster.supervisor.monitoring.report.table import (
    COLUMNS,
    COMPRESSION_COLUMNS,
    FAILOVER_COLUMNS,
    LIMIT_COLUMNS,
    REPLICATION_COLUMNS,
    USAGE_COLUMNS,
    table_lines,
    terminal_width,
)
from pycluster.supervisor.monitoring.report_builder import build_report, with_remote_nodes
from pycluster.supervisor.wording import pluralize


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
    check_shared(directory, Shared.NETWORK | Shared.LEASE)
    host = HostState(directory, config)
    findings = (
        diagnose(host)
        if adoption.is_up(directory, config)
        else [
            *check_disk_and_certificate(directory, config, host.format_cmd),
            *check_backups(directory.path, config.cluster_id, host.format_cmd),
        ]
    )
    has_fault = any(each.degrades for each in findings)
    report = attrs.evolve(cluster_report(host), has_process_fault=has_fault)
    placement = placement_report(host)
    databases = followed_databases(host) if report.state != "down" else []
    # Check last, because the queries above can take seconds.
    if outage := _find_outage(host, report):
        report = outage.with_recover_command(host, host.format_cmd).applied_to(report)
    if as_json:
        extra: dict[str, object] = {} if placement is None else {"placement": attrs.asdict(placement)}
        extra["findings"] = [each.to_plain() for each in findings if not each.is_note]
        extra["notes"] = [each.to_plain() for each in findings if each.is_note]
        if capacities := port_capacities(report):
            extra["capacities"] = [attrs.asdict(each) for each in capacities]
        if databases:
            extra["followed_databases"] = [attrs.asdict(each) for each in databases]
        click.echo(json.dumps(report.to_plain() | extra, indent=2))
    else:
        up = format_command("witness" if host.config.is_witness else "up", path)
        notes = [
            *(line for each in databases for line in each.lines()),
            *(_describe_write_safety(host) if report.state != "down" else ()),
            *ack_replicas_warnings(config, min_replica_count(directory, config)),
            *exposure_warnings(directory, config),
            *(placement.lines() if placement else ()),
            *describe_hosts(host, is_up=report.bus.pid is not None),
            *(describe_placement(host) if report.bus.pid is not None and not outage else ()),
        ]
        has_tls = bool(config.settings.get("tls-cert-file"))
        click.echo(
            status_text(report, up=up, width=terminal_width(), findings=findings, notes=notes, tls=has_tls)
        )
    sys.exit(0 if report.state == "ok" else 1)


def _describe_write_safety(host: HostState) -> list[str]:
    if not host.saved:
        return []
    cluster_map = host.saved.committed_map
    return [*describe_replicated_mode(cluster_map), *describe_recovered_changes(host, cluster_map)]


def _find_outage(host: HostState, report: ClusterReport) -> Outage | None:
    """Return this host's outage. A stopped host is not expected to have a lease."""
    if not host.config.bus_port:
        return None
    if report.bus.pid is not None or any(node.state == SERVING for node in report.nodes):
        return find_outage(host.directory)
    return REMOVAL if is_removed(host.directory) else None


def _ports_without_shard(host: HostState) -> list[UnavailableShardReport]:
    if not host.config.relayed_ports or host.state is None:
        return []
    waits_for = f"a new shard; recreate it empty with `{format_command('recover', host.directory.path)}`"
    ports = KeyspaceGaps.find(host.config, host.state.committed_map.shards).ports
    return [UnavailableShardReport(slots="", plain_port=port, waits_for=waits_for) for port in ports]


def cluster_report(host: HostState) -> ClusterReport:
    """Collect the cluster's current state, its unavailable shards and its failover history."""
    directory, config = host.directory, host.config
    if isinstance(report := host.report, NotRunningError | NoAnswerError):
        hung = host.supervisor if isinstance(report, NoAnswerError) else None
        report = _report_without_supervisor(host, hung_supervisor=hung)
    elif isinstance(report, Exception):
        raise report
    bus = host.cluster_status if report.bus.pid is not None else None
    if bus is not None and config.bus_port:
        leaving = {plan.node_id for plan in config.nodes if plan.is_leaving}
        records = [each.record for each in bus.nodes if each.record.node_id not in leaving]
        report = with_remote_nodes(report, records)
    history, cluster_map = collect_recent_history(directory)
    has_progress = bus is not None and report.supervisor_answers
    progress = host.node_settings if has_progress else {}
    known = tuple(
        attrs.evolve(node, settings_version=each.version, settings_problem=each.problem)
        if (each := progress.get(node.node_id))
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
        host_settings=tuple(host_settings(host)) if has_progress else (),
        versions=known_versions(host),
        backup_problem=last_backup_error(directory.path, config.cluster_id),
        ended_duties=tuple(each.ended_problem for each in ended_duties(cluster_map)) if cluster_map else (),
        hosts_away=tuple(each.display_name for each in host.hosts if each.is_fenced),
        unix_sockets=str(socket_directory(directory.path)) if has_sockets else "",
        proxy=_proxy_process(host) if config.proxy_ports else None,
        proxy_stats={str(port): stats for port, stats in host.proxy_stats.items()},
    )


def _proxy_process(host: HostState) -> ProcessReport:
    state = SERVING if not host.unserved_proxy_ports else SILENT if host.proxy else STOPPED
    return _process_report(host.proxy, state)


def _process_report(identity: ProcessIdentity | None, state: str) -> ProcessReport:
    pid = identity.pid if identity else None
    return ProcessReport(pid=pid, state=state, usage=UsageMeter().read(pid) if pid else None)


def status_text(
    report: ClusterReport,
    *,
    up: str,
    width: int | None = None,
    findings: Sequence[Finding] = (),
    notes: Sequence[str] = (),
    tls: bool = False,
) -> str:
    """Format the report as text.

    Args:
        report: The state of the cluster.
        up: The command that starts the cluster.
        width: The terminal width, or None for no limit.
        findings: The problems, with causes first.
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
    lines += describe_crash_losses(report.nodes)
    # Omit the replication columns if there are no replicas.
    replication = REPLICATION_COLUMNS if any(node.primary for node in report.nodes) else ()
    # Omit the failover column if there has never been a failover.
    history = FAILOVER_COLUMNS if any(map(_was_promoted, report.all_nodes)) else ()
    limits = LIMIT_COLUMNS if any(node.maxmemory_bytes for node in report.nodes) else ()
    compression = COMPRESSION_COLUMNS if any(node.compressed_stored_bytes for node in report.nodes) else ()
    columns = (*COLUMNS, *replication, *history, *limits, *compression, *USAGE_COLUMNS)
    problems = [*format_findings(findings)]
    if report.outage and not any(each.kind in ("quorum", "removed") for each in findings):
        # `recover` would split a cluster whose hosts only appear unreachable to a throttled bus.
        is_throttled = any(each.kind == "cpu-quota" and each.where == "CPU" for each in findings)
        problems.append(report.outage.partition(". ")[0] if is_throttled else report.outage)
    if not any(each.kind in ("waits", "no-owner") for each in findings):
        # The bus reports these even if the checks cannot read the cluster map.
        problems += map(str, report.waits)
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
    problems += [describe_crash(node) for node in report.nodes if node.died_in]
    problems += [describe_loss(node) for node in report.all_nodes if node.lost_bytes or node.unknown_losses]
    problems += report.removed_shard_losses
    problems += report.emptied_shards
    problems += [f"lost writes may be unreported, because {each}" for each in report.missing_history]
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
    config = host.config
    hidden = adoption.processes_in_other_namespace(host.directory, config)
    plans = [plan for plan in config.nodes if plan.node_id in host.nodes or plan.name in hidden]
    answers = zip(plans, probe_nodes(config, plans), strict=True)
    replies = {plan.node_id: reply for plan, reply in answers if reply and reply.myself == plan.node_id}
    processes = {}
    for plan in config.nodes:
        node, reply = host.nodes.get(plan.node_id), replies.get(plan.node_id)
        state = (SERVING if reply.state_ok else STARTING) if reply else SILENT if plan in plans else STOPPED
        processes[plan.node_id] = _process_report(node.identity if node else None, state)
    bus_state = SERVING if "bus" in hidden else STOPPED
    if host.bus is not None:
        bus_state = SILENT if host.bus.is_suspended() else SERVING
    report = build_report(
        host.directory.path,
        config,
        supervisor_pid=hung_supervisor.pid if hung_supervisor else None,
        bus=_process_report(host.bus, bus_state),
        processes=processes,
        node_replies=replies,
    )
    return attrs.evolve(report, supervisor_answers=hung_supervisor is None)
