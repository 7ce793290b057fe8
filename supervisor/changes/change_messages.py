"""The messages in which `up` reports applied changes and ignored options."""

import re
from collections.abc import Mapping
from functools import partial

import attrs

from pycluster.bus.spec import spec_fields_from_settings
from pycluster.runtime.setting_scopes import SECRET_SETTINGS
from pycluster.runtime.user_lines import USER_SETTING_PREFIX
from pycluster.supervisor.changes.checks.eviction_policies import describe_policies
from pycluster.supervisor.changes.checks.ports import console_url
from pycluster.supervisor.changes.live_settings import drop_node_overrides, needs_restart
from pycluster.supervisor.changes.options.outdated_options import enforced_settings
from pycluster.supervisor.changes.plan import Plan
from pycluster.supervisor.configuration.cluster_config import ClusterConfig
from pycluster.supervisor.configuration.port_entries import port_entries
from pycluster.supervisor.configuration.port_records import memcached_records, proxy_records
from pycluster.supervisor.configuration.settings import describe_changes, setting_default
from pycluster.supervisor.configuration.tls_settings import client_files
from pycluster.supervisor.directory import adoption
from pycluster.supervisor.directory.bus_state import has_other_hosts
from pycluster.supervisor.directory.duties import BACKUPS
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.directory.node_settings import (
    describe_share_change,
    effective_settings,
    eviction_policy,
    maxmemory_bytes,
)
from pycluster.supervisor.hints import (
    format_command,
    memcached_address,
    plain_port_url,
    program_name,
    proxy_address,
)
from pycluster.supervisor.monitoring.collector import probe_nodes
from pycluster.supervisor.monitoring.report.capacity import describe_memory
from pycluster.supervisor.monitoring.report.connection_help import Credentials
from pycluster.supervisor.monitoring.report.limits import describe_limit, describe_size
from pycluster.supervisor.monitoring.report.report import SERVING, ProcessReport
from pycluster.supervisor.monitoring.report_builder import build_report
from pycluster.supervisor.wording import join_truncated, pluralize

# Rewrites the messages about applied changes for a dry run.
_CONDITIONAL_FORMS = {
    r" (is now|was(?= updated| deleted)|are(?= disabled)) ": " would be ",
    r"\(was ": "(currently ",
    r"^now serving ": "would serve ",
    r"^backing up ": "would back up ",
    r"^(close|delete|remove|discard)e?d ": r"would \1 ",
    r" and deleted ": " and delete ",
    r" (?:has|have) (change|reload)e?d\b": r" would \1",
    r"^nodes now ": "nodes would ",
}


def describe_dry_plan(directory: ClusterDirectory, plan: Plan) -> list[str]:
    """Return a line for each change that `plan` would make."""
    config = plan.config
    lines = describe_plan(plan) if plan.seen.config else describe_new_host(config)
    if plan.seen.is_running and not lines:
        lines = describe_reloads(plan)
    existing = {each.node_id for each in plan.before.nodes} if plan.seen.config else set()
    if added := [each.name for each in config.nodes if each.node_id not in existing]:
        lines.append(f"would add {pluralize(len(added), 'node')}: {join_truncated(added)}")
    alive = adoption.running_nodes(directory, config)
    running = (each for each in config.active_nodes if each.node_id in alive)
    if count := sum(needs_restart(plan.before, plan.result, each) for each in running):
        lines.append(f"would restart {pluralize(count, 'node')}; direct clients would have to reconnect")
    overrides = drop_node_overrides(directory, plan.before, partial(enforced_settings, plan), dry_run=True)
    lines += describe_overrides(directory, plan, overrides)
    lines += [*describe_backups(plan), *_describe_follower(plan), *describe_placement_change(plan)]
    for pattern, replacement in _CONDITIONAL_FORMS.items():
        lines = [re.sub(pattern, replacement, line) for line in lines]
    return lines


def _describe_follower(plan: Plan) -> list[str]:
    if plan.follower is None:
        return []
    lines = [f"{name}: {value}" for name, value in plan.follower.facts.items() if value]
    if (database := plan.follower.subject) is not None:
        lines.append(f"this host would follow {database}" if database else "this host would run no follower")
    return lines


def describe_plan(plan: Plan) -> list[str]:
    """Return a line for each change of a setting, a user or a port. Secrets are omitted."""
    change = plan.settings_change
    lines = [
        f"discarded CONFIG SET {each.setting} of {each.scope}" for each in port_entries(change.taken_back)
    ]
    for name, value in change.given.items():
        if name.startswith(USER_SETTING_PREFIX):
            lines.append(f"{name} was {'updated' if value else 'deleted'} on all hosts")
        elif entries := port_entries([name]):
            lines.append(f"{entries[0].scope}: {entries[0].setting} is now {value or 'none'}")
        else:
            lines.append(f"{name} is now {value or 'none'} on all hosts")
    before, after = (
        each.with_cluster_wide_change(change.given, change.taken_back) for each in (plan.before, plan.config)
    )
    return [*lines, *describe_config_changes(before, after), *(plan.follower.notes if plan.follower else ())]


def describe_new_host(config: ClusterConfig) -> list[str]:
    """Return a line for each option, memory limit and port of a planned host. Secrets are omitted."""
    hidden = {*config.defaulted, "log-format", "proxy-workers"}
    options = {name: each for name, each in _options_by_name(config).items() if each and name not in hidden}
    lines = [f"{name}: {'set' if name in SECRET_SETTINGS else value}" for name, value in options.items()]
    for port in sorted({each.plain_port for each in config.nodes}):
        limit, label = maxmemory_bytes(config, port), f"port {port}" if port else "sharded nodes"
        total = sum(limit for each in config.nodes if each.plain_port == port and not each.replica_of)
        capacity = f", capacity {describe_size(total)}" if total else ""
        lines.append(f"{label}: {describe_limit(limit)}, {eviction_policy(config, port)}{capacity}")
    return [*lines, *(f"now serving {address}" for address in plain_port_addresses(config).values())]


def describe_reloads(plan: Plan) -> list[str]:
    """Return a line for each kind of file that the running nodes read again."""
    acl = "the nodes of this host have reloaded the ACL file"
    tls = "the nodes have reloaded their certificate"
    return sorted({acl if name == "aclfile" else tls for name in plan.reloaded_files})


def describe_backups(plan: Plan) -> list[str]:
    """Return the new backup schedule, if the plan has one."""
    if plan.backups is None:
        return []
    schedule = plan.backups.settings
    folders = {each.subject for each in plan.seen.duties(BACKUPS) if each.host_id != plan.seen.host_id}
    if folders and not schedule.folder:
        schedule = attrs.evolve(schedule, folder=f"{join_truncated(sorted(folders))} on other hosts")
    return [str(schedule)]


def describe_placement_change(plan: Plan) -> list[str]:
    """Return the new placement, if the plan has one."""
    if (options := plan.placement) is None:
        return []
    if not plan.seen.is_running:
        return [f"placement will be {options} once all hosts are up; check with `status`"]
    keeps_mode = plan.seen.placement is not None and options.is_auto == plan.seen.placement.is_auto
    return [f"--replicas is now {options.replicas}" if keeps_mode else f"placement is now {options}"]


def describe_config_changes(before: ClusterConfig, after: ClusterConfig) -> list[str]:
    served, closed = plain_port_addresses(after), plain_port_addresses(before)
    removed_ports = [port for port in closed if port not in served]
    port_prefixes = tuple(f"port {port}: " for port in removed_ports)
    old, new = (
        {name: value for name, value in _options_by_name(each).items() if not name.startswith(port_prefixes)}
        for each in (before, after)
    )
    # TLS settings are only removed when a cluster stops generating its own certificates.
    removed_settings = {
        name: setting_default(name) if name.startswith("tls-") else "" for name in old if name not in new
    }
    new = removed_settings | _reverted_port_settings(before, after) | new
    lines = [*describe_changes(old, new), *describe_policies(before, after)]
    lines += [f"now serving {address}" for port, address in served.items() if closed.get(port) != address]
    if (console := console_url(after)) not in ("", console_url(before)):
        lines.append(f"now serving the console at {console}")
    for port in removed_ports:
        effect = " and deleted its data" if port in before.plain_ports else ""
        lines.append(f"closed port {port}{effect}")
    return [*lines, *describe_share_change(before, after)]


def describe_running_limits(directory: ClusterDirectory, config: ClusterConfig) -> list[str]:
    """Query this host's nodes, and describe each port's memory limit, eviction policy and capacity."""
    plans = config.active_nodes
    replies = zip(plans, probe_nodes(config, plans), strict=True)
    process = ProcessReport(pid=None, state=SERVING)
    report = build_report(
        directory.path,
        config,
        supervisor_pid=None,
        bus=process,
        processes={plan.node_id: process for plan in plans},
        node_replies={plan.node_id: reply for plan, reply in replies if reply and reply.myself},
    )
    return describe_memory(report)


def client_credentials(config: ClusterConfig) -> Credentials:
    """Return what the connection instructions must include for this cluster."""
    return Credentials(
        needs_password=bool(config.settings.get("requirepass")),
        tls_files=client_files(config.settings),
        metrics_port=config.metrics_port,
    )


def plain_port_addresses(config: ClusterConfig) -> dict[int, str]:
    """Map each plain, memcached or proxy port to the address that non-cluster clients connect to."""
    has_tls, ports = bool(config.settings.get("tls-cert-file")), config.open_ports
    memcached = {each.port: memcached_address(config.host, each) for each in memcached_records(ports)}
    plain = {each.number: plain_port_url(config.host, each.number, tls=has_tls) for each in ports}
    proxy = {each.port: proxy_address(config.host, each, tls=has_tls) for each in proxy_records(ports)}
    return plain | memcached | proxy


def multi_host_advice(directory: ClusterDirectory, before: ClusterConfig, after: ClusterConfig) -> list[str]:
    """Return warnings if this change can make this host's failover settings or memory budget differ from
    those of the other hosts.
    """
    old, new = (spec_fields_from_settings(each.settings) for each in (before, after))
    advice = []
    if after.cache not in ("", before.cache):
        advice.append(
            "--cache applies only to this host; set it on the other hosts too, because a shard has the limit "
            "of its smallest node"
        )
    if old != new:
        advice.append(
            "apply the same settings on all hosts: a primary uses its own host's settings, and a failover "
            "can move it to another host"
        )
    return advice if advice and has_other_hosts(directory) else []


def describe_overridden_options(plan: Plan) -> list[str]:
    """Return a line for each option that is ignored because a cluster-wide setting overrides it."""
    config, up_options = plan.result, plan.options
    given = {**up_options.settings, **({} if up_options.cache is None else {"maxmemory": up_options.cache})}
    cluster_values = {name: config.common[name].value for name in given if name in config.common}
    overridden = [
        (each.setting, f"of {each.scope} keeps its value from CONFIG SET")
        for each in port_entries(config.common)
        if each.setting in given or each.setting in up_options.port_settings.get(each.port, {})
    ]
    for name, value in cluster_values.items():
        if value != given[name] and name not in plan.change.given:
            overridden.append((name, f"remains {value}, because it is set cluster-wide"))
    unset = f"{program_name()} config unset"
    return [f"{name} {state}; remove that override with `{unset} {name}`" for name, state in overridden]


def describe_overrides(directory: ClusterDirectory, plan: Plan, dropped: Mapping[str, str]) -> list[str]:
    """Return a line for each `dropped` per-node override, and for each that still overrides an option."""
    saved = drop_node_overrides(directory, plan.before, plan.options.settings_for, dry_run=True)
    remedy = "to replace it, repeat the command while the host is running"
    return [
        f"removed the per-node override of {name} on {nodes}"
        if name in dropped
        else f"warning: {name} keeps its value from CONFIG REWRITE on {nodes}; {remedy}"
        for name, nodes in {**saved, **dropped}.items()
        if name in dropped or not plan.seen.is_running
    ]


def already_running_message(directory: ClusterDirectory) -> str:
    supervisor = adoption.running_supervisor(directory)
    pid_note = f" (supervisor pid {supervisor.pid})" if supervisor else ""
    status_command, stop = (format_command(command, directory.path) for command in ("status", "down"))
    return (
        f"this cluster is already running{pid_note}; inspect it with `{status_command}` or stop it with "
        f"`{stop}`"
    )


def _options_by_name(config: ClusterConfig) -> dict[str, str]:
    """Return every value that a later `up` can change, keyed by option name."""
    options = {**config.settings, "cache": config.cache}
    for port, settings in config.port_settings.items():
        options |= {f"port {port}: {name}": value for name, value in settings.items()}
    for name in ("log-format", "bind", "announce-host", "bus-port", "metrics-port", "console-port"):
        options[name] = str(getattr(config, name.replace("-", "_")) or "")
    options["tls-name"] = " ".join(config.tls_names)
    return options | {"proxy-workers": str(config.proxy_workers or "the default")}


def _reverted_port_settings(before: ClusterConfig, after: ClusterConfig) -> dict[str, str]:
    """For each removed per-port setting, return the fallback value that the plain port's nodes now use."""
    values = {}
    for plan in after.active_nodes:
        port, settings = plan.plain_port, effective_settings(after, plan)
        for name in before.port_settings.get(port, {}).keys() - after.port_settings.get(port, {}).keys():
            value = settings.get(name) or setting_default(name)
            values[f"port {port}: {name}"] = "" if (name, value) == ("maxmemory", "0") else value
    return values
