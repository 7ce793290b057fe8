"""The messages in which `up` reports applied changes and ignored options."""

from collections.abc import Mapping, Sequence

import click

from pycluster.bus.spec import spec_fields_from_settings
from pycluster.runtime.user_lines import (
    USERS,
    each_line,
    user_name,
    users_in_setting_names,
)
from pycluster.supervisor.advice import command_words, memcached_address, plain_url, program
from pycluster.supervisor.directory import adoption
from pycluster.supervisor.directory.cluster_config import ClusterConfig, ClusterWideValue
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.directory.node_settings import describe_share, settings_of
from pycluster.supervisor.directory.state import (
    has_other_hosts,
)
from pycluster.supervisor.links.probe import Target, ask_all
from pycluster.supervisor.plan.live_settings import (
    default_of,
)
from pycluster.supervisor.plan.policies import describe_policies
from pycluster.supervisor.plan.up_options import UpOptions
from pycluster.supervisor.report.limits import NodeLimit, describe_limits
from pycluster.supervisor.settings.settings import describe_changes


def describe_config_changes(before: ClusterConfig, after: ClusterConfig) -> list[str]:
    served, closed = plain_addresses(after), plain_addresses(before)
    gone = [port for port in closed if port not in served]
    own = tuple(f"port {port}: " for port in gone)
    old, new = (
        {name: value for name, value in _named(each).items() if not name.startswith(own)}
        for each in (before, after)
    )
    # TLS settings are only removed when a cluster stops generating its own certificates.
    lost = {name: default_of(name) if name.startswith("tls-") else "" for name in old if name not in new}
    new = lost | _taken_back(before, after) | new
    added = [f"now serving {address}" for port, address in served.items() if closed.get(port) != address]
    ends = [
        f"closed port {port}{' and deleted its data' if port in before.plain_ports else ''}" for port in gone
    ]
    return [
        *describe_changes(old, new),
        *describe_policies(before, after),
        *added,
        *ends,
        *describe_share(before, after),
    ]


def describe_running_limits(config: ClusterConfig) -> list[str]:
    """Query this host's nodes, and describe each port's memory limit and eviction policy."""
    plans = config.staying_nodes
    replies = zip(plans, ask_all([Target.to(config, plan) for plan in plans]), strict=True)
    limits = (
        NodeLimit(plan.name, plan.plain_port, reply.maxmemory_bytes, reply.maxmemory_policy)
        for plan, reply in replies
        if reply is not None
    )
    return describe_limits(limits, config.memcached_ports)


def plain_addresses(config: ClusterConfig) -> dict[int, str]:
    """Map each plain or memcached port to the address that non-cluster clients connect to."""
    has_tls = "tls-cert-file" in config.settings
    memcached = {each.port: memcached_address(config.host, each) for each in config.open_to_memcached}
    plain = {port: plain_url(config.host, port, tls=has_tls) for port in config.open_plain_ports}
    return plain | memcached


def advice_for_others(directory: ClusterDirectory, before: ClusterConfig, after: ClusterConfig) -> list[str]:
    """Return a warning if this change can make this host's failover settings differ from those of the other
    hosts.
    """
    if spec_fields_from_settings(before.settings) == spec_fields_from_settings(
        after.settings
    ) or not has_other_hosts(directory):
        return []
    return [
        "apply the same settings on all hosts: a primary uses its own host's settings, and a failover "
        "can move it to another host"
    ]


def describe_overruled(
    config: ClusterConfig, up_options: UpOptions, common_before: Mapping[str, ClusterWideValue]
) -> list[str]:
    """Return a line for each option that is ignored because a cluster-wide setting overrides it.

    `common_before` holds the cluster-wide settings from when this `up` started.
    """
    kept = {name: each for name, each in config.common.items() if common_before.get(name) == each}
    given = {**up_options.settings, **({} if up_options.cache is None else {"maxmemory": up_options.cache})}
    stay = {name: config.common[name].value for name in given if name in config.common}
    named = {user_name(line) for line in each_line(up_options.settings.get(USERS, ""))}
    return [
        f"{name} remains {value}, because it is set cluster-wide; remove that override with "
        f"`{program()} config unset {name}`"
        for name, value in stay.items()
        if value != given[name]
    ] + [
        f"user {name} is unchanged, because it is defined cluster-wide; change it with `{program()} "
        f"acl set {name}`"
        for name in sorted(named & users_in_setting_names(kept))
    ]


def describe_dropped(names: Mapping[str, str]) -> list[str]:
    return [f"removed the per-node override of {name} on {nodes}" for name, nodes in names.items()]


def what_is_up(directory: ClusterDirectory) -> str:
    supervisor = adoption.living_supervisor(directory)
    who = f" (supervisor pid {supervisor.pid})" if supervisor else ""
    look, stop = (command_words(command, directory.path) for command in ("status", "down"))
    return f"this cluster is already running{who}; inspect it with `{look}` or stop it with `{stop}`"


def say(lines: Sequence[str]) -> None:
    for line in lines:
        click.echo(line, err=True)


def _named(config: ClusterConfig) -> dict[str, str]:
    """Return every value that a later `up` can change, keyed by option name."""
    places = {"bind": config.bind, "announce-host": config.announce_host}
    ports = {"bus-port": config.bus_port, "metrics-port": config.metrics_port}
    ports["console-port"] = config.console_port
    named = {name: str(port) if port else "" for name, port in ports.items()}
    places["tls-name"] = " ".join(config.tls_names)
    memory = {"cache": config.cache}
    for port, settings in config.port_settings.items():
        memory |= {f"port {port}: {name}": value for name, value in settings.items()}
    return {**config.settings, **memory, "log-format": config.log_format, **places, **named}


def _taken_back(before: ClusterConfig, after: ClusterConfig) -> dict[str, str]:
    """Return the values that the nodes of plain ports fall back to where a per-port setting was removed."""
    values = {}
    for plan in after.staying_nodes:
        port, settings = plan.plain_port, settings_of(after, plan)
        for name in before.port_settings.get(port, {}).keys() - after.port_settings.get(port, {}).keys():
            value = settings.get(name) or default_of(name)
            values[f"port {port}: {name}"] = "" if (name, value) == ("maxmemory", "0") else value
    return values
