"""Finds nodes whose settings differ from the rest of the cluster or from `--cache`."""

import shlex
from collections.abc import Collection, Iterable, Iterator

import attrs

from pycluster.cluster.messages.findings import Finding, Remedy
from pycluster.node.settings.layers import Source
from pycluster.supervisor.configuration.cluster_config import ClusterConfig
from pycluster.supervisor.configuration.port_entries import port_entries
from pycluster.supervisor.diagnostics.checks.context import CheckContext
from pycluster.supervisor.diagnostics.checks.remedies import CommandFormatter
from pycluster.supervisor.diagnostics.cluster_settings import ObservedSetting
from pycluster.supervisor.directory.node_settings import maxmemory_bytes, shard_settings
from pycluster.supervisor.monitoring.host import HostState
from pycluster.supervisor.monitoring.report.limits import describe_limit
from pycluster.supervisor.monitoring.report.report import ClusterReport, HostSettings


def host_settings(host: HostState) -> Iterator[HostSettings]:
    """Yield the progress of each host that has reported its cluster-wide settings. Blocks."""
    wanted = host.state.committed_map.settings.version if host.state else 0
    for each in host.hosts:
        if (reply := host.settings_replies.get(each.host_id)) is None or not (reply.report or reply.problem):
            continue
        name, report, problem = each.display_name, reply.report, ""
        if report is None:
            problem = f"may lag behind the cluster-wide settings: {reply.problem}"
        elif report.problem or report.version < wanted:
            reason = report.problem or "its supervisor is starting or busy with another change"
            problem = f"lags behind version {wanted} of the cluster-wide settings: {reason}"
        version = report.version if report and report.version >= 0 else None
        yield HostSettings(name=name, version=version, problem=problem, has_failed=reply.is_failure)


def check_settings_lag(host: HostState, cluster: CheckContext) -> Iterator[Finding]:
    """Report the hosts and the nodes that have not applied their settings. Blocks."""
    remedy = Remedy("fix the cause on that host; its supervisor then catches up")
    local = [one.display_name for one in host.hosts if host.state and one.host_id == host.state.host_id]
    for each in host_settings(host):
        if problem := each.problem:
            lag = Finding("settings-lag", f"host {each.name}", problem, remedy, is_note=not each.has_failed)
            yield attrs.evolve(lag, symptom_of=("supervisor" if each.name in local else lag.where,))
    problems = {key: each.problem for key, each in host.node_settings.items()}
    if isinstance(host.report, ClusterReport):
        problems = {each.node_id: each.settings_problem for each in host.report.nodes} | problems
    for node in cluster.view.nodes:
        if problem := problems.get(node.node_id, ""):
            restart = cluster.restart_remedy(node)
            remedy = attrs.evolve(restart, action=f"fix the cause and repeat the change, or {restart.action}")
            yield Finding("rejected-setting", cluster.node_name(node), problem, remedy)


def check_setting_drift(
    observed: Iterable[ObservedSetting],
    exempt: Collection[str],
    rejecting: Collection[str],
    format_cmd: CommandFormatter,
) -> Iterator[Finding]:
    """Find nodes whose value differs from the cluster-wide one.

    This is a problem on the nodes in `rejecting`, which failed to apply the value. On other nodes, the
    difference results from CONFIG SET and is only a note. The nodes in `exempt` may override settings and are
    skipped.
    """
    for each in observed:
        for node, value in each.others.items() if each.is_common else ():
            if node not in exempt:
                expected = each.value or "none"
                command = format_cmd(f"config set {each.name} {shlex.quote(each.value)}")
                action = "apply the cluster-wide value again"
                problem = f"{each.name} is {value or 'none'}, but the cluster-wide value is {expected}"
                remedy = Remedy(action, command, needs_supervisor=True)
                yield Finding("settings", node, problem, remedy, is_note=node not in rejecting)


def check_cache_overrides(config: ClusterConfig, format_cmd: CommandFormatter) -> Iterator[Finding]:
    """Find ports at which CONFIG SET has replaced the `maxmemory` that `--cache` allots to local nodes.

    A higher limit is a problem, because the nodes can exceed the budget. Any other limit is only a note.
    """
    local_ports = {plan.plain_port for plan in config.active_nodes}
    for entry in port_entries(config.common) if config.cache else ():
        if entry.setting != "maxmemory" or entry.port not in local_ports:
            continue
        without = config.with_cluster_wide_change({}, [entry.name])
        if shard_settings(without, entry.port).source("maxmemory") not in (Source.CACHE, Source.PORT):
            continue
        limit, share = (maxmemory_bytes(each, entry.port) for each in (config, without))
        problem = (
            f"CONFIG SET maxmemory overrides --cache {config.cache}: the limit is "
            f"{describe_limit(limit)} instead of {describe_limit(share)}"
        )
        remedy = Remedy("remove the override", format_cmd("config unset maxmemory"), needs_supervisor=True)
        yield Finding("cache-override", entry.scope, problem, remedy, is_note=not share or 0 < limit <= share)


def check_database_counts(observed: Iterable[ObservedSetting]) -> Iterator[Finding]:
    """Find hosts that disagree on `cluster-databases`, so that some nodes cannot hold all keys of a slot."""
    for each in observed:
        if each.name == "cluster-databases" and each.others:
            highest = max(int(value) for value in (each.value, *each.others.values()) if value)
            differing = ", ".join(f"{value} on {node}" for node, value in sorted(each.others.items()))
            problem = f"cluster-databases is {differing}, but {each.value} on the remaining nodes"
            remedy = Remedy(f"run `pycluster up --cluster-databases {highest}` on every host")
            yield Finding("settings", "all hosts", problem, remedy)
