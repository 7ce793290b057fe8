"""Finds nodes whose settings differ from the rest of the cluster or from `--cache`, for `doctor`. No I/O."""

import shlex
from collections.abc import Collection, Iterable, Iterator, Mapping

from pycluster.node.settings.layers import Source
from pycluster.supervisor.diagnostics.cluster_settings import ObservedSetting
from pycluster.supervisor.diagnostics.findings import Finding
from pycluster.supervisor.diagnostics.remedies import CommandFormatter, Remedy
from pycluster.supervisor.directory.cluster_config import ClusterConfig
from pycluster.supervisor.directory.node_settings import maxmemory_bytes, shard_settings
from pycluster.supervisor.report.limits import describe_limit
from pycluster.supervisor.report.report import HostSettings
from pycluster.supervisor.settings.port_entries import port_entries


def check_settings_lag(hosts: Iterable[HostSettings], remote_nodes: Mapping[str, str]) -> Iterator[Finding]:
    """Report the hosts that lag, and the nodes of other hosts, whose problems are given by node name."""
    for each in hosts:
        if each.problem:
            yield Finding(
                kind="settings-lag",
                where=f"host {each.name}",
                problem=each.problem,
                remedy=Remedy("fix the cause on that host; its supervisor then catches up"),
                is_note=not each.has_failed,
            )
    for name, problem in remote_nodes.items():
        remedy = Remedy("fix the cause and repeat the change, or restart the node on its host")
        yield Finding(kind="rejected-setting", where=name, problem=problem, remedy=remedy)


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
                yield Finding(
                    kind="settings",
                    where=node,
                    problem=f"{each.name} is {value or 'none'}, but the cluster-wide value is {expected}",
                    remedy=Remedy(action, command, needs_supervisor=True),
                    is_note=node not in rejecting,
                )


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
        yield Finding(
            kind="cache-override",
            where=entry.scope,
            problem=f"CONFIG SET maxmemory overrides --cache {config.cache}: the limit is "
            f"{describe_limit(limit)} instead of {describe_limit(share)}",
            remedy=Remedy("remove the override", format_cmd("config unset maxmemory"), needs_supervisor=True),
            is_note=not share or 0 < limit <= share,
        )


def check_database_counts(observed: Iterable[ObservedSetting]) -> Iterator[Finding]:
    """Find hosts that disagree on `cluster-databases`, so that some nodes cannot hold all keys of a slot."""
    for each in observed:
        if each.name == "cluster-databases" and each.others:
            highest = max(int(value) for value in (each.value, *each.others.values()) if value)
            differing = ", ".join(f"{value} on {node}" for node, value in sorted(each.others.items()))
            yield Finding(
                kind="settings",
                where="all hosts",
                problem=f"cluster-databases is {differing}, but {each.value} on the remaining nodes",
                remedy=Remedy(f"run `pycluster up --cluster-databases {highest}` on every host"),
            )
