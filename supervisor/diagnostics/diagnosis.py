"""Builds the one list of findings for `up`, `status`, `doctor`, `/ready`, the console and the metrics.

Each host checks its own processes. The host that builds the list fetches those findings over the bus, adds
what it observes from outside, and drops the symptoms of known causes.
"""

from collections.abc import Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor

import attrs
import trio

from pycluster.bus.requests.findings_handler import query_supervisor_findings
from pycluster.cluster.messages.findings import Finding, Remedy, format_findings
from pycluster.cluster.view import ClusterView, NodeRecord
from pycluster.runtime import clock
from pycluster.runtime.reporting.escaping import escape_line
from pycluster.supervisor.configuration.cgroups import usable_cores_count
from pycluster.supervisor.diagnostics.checks.cluster_checks import (
    check_indexes,
    check_lock_delay,
    check_shards,
)
from pycluster.supervisor.diagnostics.checks.context import CheckContext
from pycluster.supervisor.diagnostics.checks.delay_checks import check_cpu_quota, check_delays
from pycluster.supervisor.diagnostics.checks.duty_checks import check_backups, check_duties, check_followers
from pycluster.supervisor.diagnostics.checks.file_checks import (
    check_damaged_files,
    check_files,
    read_cluster_files,
)
from pycluster.supervisor.diagnostics.checks.host_checks import (
    check_hosts,
    check_lease_expiries,
    check_membership,
)
from pycluster.supervisor.diagnostics.checks.pause_checks import check_client_pauses
from pycluster.supervisor.diagnostics.checks.persistence_checks import check_aof_space
from pycluster.supervisor.diagnostics.checks.process_checks import (
    check_exits,
    check_processes,
    check_supervisor,
)
from pycluster.supervisor.diagnostics.checks.proxy_checks import check_proxy_ports
from pycluster.supervisor.diagnostics.checks.replication_checks import check_replication
from pycluster.supervisor.diagnostics.checks.resource_checks import (
    check_disk_and_certificate,
    check_resources,
)
from pycluster.supervisor.diagnostics.checks.runner import run_check
from pycluster.supervisor.diagnostics.checks.setting_checks import check_settings_lag
from pycluster.supervisor.directory.isolation import Shared, find_isolation
from pycluster.supervisor.duties.follower_lag import followed_databases
from pycluster.supervisor.errors import SupervisorError
from pycluster.supervisor.monitoring.collector import query_nodes
from pycluster.supervisor.monitoring.connections.exchange import Query
from pycluster.supervisor.monitoring.host import HostState
from pycluster.supervisor.monitoring.node_info import NodeInfo
from pycluster.supervisor.monitoring.queries import HEALTH_QUERY
from pycluster.supervisor.monitoring.report.report import ClusterReport
from pycluster.supervisor.monitoring.sample import locate_node

_CAUSES_FIRST = (
    *("state", "damaged-file", "disk", "stalled-disk", "slow-disk", "cpu-quota", "slow-cpu"),
    *("secret", "certificate", "second-cluster", "replaced", "supervisor"),
    *("bus-port", "host-away", "bus-link", "trouble", "silent", "quorum", "proxy", "proxy-crash"),
    *("client-limit", "paused", "no-owner", "waits", "replication", "min-replicas"),
)
_OUTAGES = ("quorum", "waits", "import")
"""The symptoms that remain in the list, with the remedy of their cause."""


def diagnose(host: HostState) -> list[Finding]:
    """Return the findings about a running cluster. `doctor` adds slower checks of consistency. Blocks."""
    if conclusive := check_membership(host):
        return [conclusive]
    if (view := host.view) is None:
        return [*check_files(read_cluster_files(host), host.format_cmd)]
    return rank(check_cluster(host, query_cluster(host, view, HEALTH_QUERY)))


def own_findings(host: HostState, report: ClusterReport) -> list[Finding]:
    """Return the findings that the supervisor, which has built `report`, sends to other hosts. Blocks."""
    if host.view is None:
        raise SupervisorError("its bus.state cannot be read")
    local = [node for plan in host.config.nodes if (node := host.view.get(plan.node_id))]
    cluster = _query(host, host.view, local, HEALTH_QUERY)
    findings = (each for each in _check_own_host(host, cluster, None) if not each.is_note)
    return [*check_exits(cluster, report), *findings]


def query_cluster(host: HostState, view: ClusterView, query: Query[NodeInfo]) -> CheckContext:
    """Query the supervisor, the other hosts and all nodes concurrently, because each may hang. Blocks."""
    with ThreadPoolExecutor() as pool:
        pool.submit(lambda: host.report)
        status = pool.submit(lambda: host.cluster_status)
        return attrs.evolve(_query(host, view, view.nodes, query), bus=status.result())


def check_cluster(host: HostState, cluster: CheckContext) -> Iterator[Finding]:
    """Yield the unranked findings for the result of `query_cluster`. Blocks."""
    yield from _check_this_host(host, cluster)
    yield from run_check(check_delays, cluster, host.peers)
    yield from run_check(check_shards, cluster)
    yield from run_check(check_lock_delay, cluster, clock.unix_ms())
    yield from run_check(check_replication, cluster)
    yield from run_check(check_indexes, cluster)
    yield from run_check(check_settings_lag, host, cluster)
    yield from run_check(check_duties, host.state.committed_map, cluster.format_cmd) if host.state else ()
    yield from run_check(_check_followers, host, cluster)
    yield from run_check(check_hosts, host, cluster)


def rank(findings: Iterable[Finding]) -> list[Finding]:
    """Put causes first, drop their symptoms, and start a supervisor in the remedies that need one."""
    order = {kind: index for index, kind in enumerate(_CAUSES_FIRST)}
    found = sorted(findings, key=lambda each: (each.is_note, order.get(each.kind, len(order))))
    start = next((each.remedy for each in found if "supervisor" in each.explains), None)
    if start:
        # `up` refuses to start without a valid state.
        start = next((each.remedy for each in found if each.kind == "state"), start)
    causes, ranked = {key: each for each in reversed(found) for key in each.explains}, []
    for each in found:
        cause = next((causes[key] for key in each.symptom_of if key in causes), each)
        if cause is each or each.kind in _OUTAGES:
            remedy = (
                cause.remedy.preceded_by(start) if start and cause.remedy.needs_supervisor else cause.remedy
            )
            symptoms = [one for one in found if {*one.symptom_of} & {*each.explains}]
            effects = (one.affects for one in symptoms if one.affects)
            affects = each.affects or ", ".join(
                sorted({*effects}, key=lambda one: ("writes" not in one, one))
            )
            is_fault = any(one.is_fault for one in (each, *symptoms))
            ranked.append(attrs.evolve(each, remedy=remedy, affects=affects, is_fault=is_fault))
    return ranked


def outage_warnings(host: HostState) -> list[str]:
    """Return the findings that affect clients, for `up` on one of several hosts. Blocks."""
    try:
        findings = diagnose(host) if host.config.bus_port else []
    except (SupervisorError, OSError) as exc:
        return [f"warning: cannot check the cluster: {exc}"]
    lines = format_findings(each for each in findings if each.affects)
    return [escape_line(f"warning: {line}") for line in lines]


def _query(
    host: HostState, view: ClusterView, nodes: Iterable[NodeRecord], query: Query[NodeInfo]
) -> CheckContext:
    answers = query_nodes((locate_node(host.config, each, each.plain_port) for each in nodes), query)
    return CheckContext(
        config=host.config,
        view=view,
        format_cmd=host.format_cmd,
        bus=host.bus_status,
        replies={
            each.reply.myself: each.reply
            for each in answers
            if each.reply and each.reply.myself == each.plan.node_id
        },
        errors={each.plan.node_id: each.problem for each in answers if each.problem},
        has_auto_placement=bool(host.state and host.state.committed_map.placement.is_auto),
    )


def _check_this_host(host: HostState, cluster: CheckContext) -> Iterator[Finding]:
    if find_isolation(host.directory, Shared.PROCESSES | Shared.PATH):
        # Only the supervisor can see the host's processes and files.
        reply = trio.run(query_supervisor_findings, host.directory.path)
        yield from reply.findings
        if reply.problem and not reply.findings:
            remedy = Remedy("run the command in its container")
            yield Finding("unchecked", "this host", f"cannot be checked: {reply.problem}", remedy)
        return
    findings = [*run_check(check_supervisor, host)]
    supervisor = next((each.remedy for each in findings if each.kind == "supervisor"), None)
    yield from findings
    yield from run_check(check_exits, cluster, host.report) if isinstance(host.report, ClusterReport) else ()
    yield from _check_own_host(host, cluster, supervisor)


def _check_followers(host: HostState, cluster: CheckContext) -> Iterable[Finding]:
    return check_followers(followed_databases(host, cluster.errors), cluster.format_cmd)


def _check_own_host(host: HostState, cluster: CheckContext, supervisor: Remedy | None) -> Iterator[Finding]:
    yield from run_check(check_disk_and_certificate, host.directory, host.config, cluster.format_cmd)
    yield from run_check(check_damaged_files, host.directory, cluster)
    yield from run_check(check_aof_space, host.directory, cluster)
    yield from run_check(check_processes, host, cluster, supervisor)
    yield from run_check(check_cpu_quota, host, cluster)
    yield from run_check(check_lease_expiries, host.directory.path, cluster.format_cmd)
    yield from run_check(check_proxy_ports, cluster, host.proxy_stats, usable_cores_count())
    yield from run_check(check_resources, cluster, host.directory.path)
    yield from run_check(check_client_pauses, cluster)
    yield from run_check(check_backups, host.directory.path, host.config.cluster_id, cluster.format_cmd)
