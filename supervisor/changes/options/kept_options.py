"""Finds the options that earlier start commands had and this one lacks. No I/O.

An option is named by its flag without dashes, by `port N`, or by `port N OPTION`.
"""

import shlex
from collections.abc import Collection

from pycluster.node.proxy.spec import TIMEOUT_MS_DEFAULT
from pycluster.runtime.setting_scopes import PASSWORD_SETTINGS
from pycluster.runtime.shard_kind import is_cache
from pycluster.runtime.user_lines import USERS
from pycluster.supervisor.changes.checks.databases import CLUSTER_DATABASES, DATABASES_DEFAULT
from pycluster.supervisor.changes.observation import Observation
from pycluster.supervisor.changes.options.start_users import previously_defined_users
from pycluster.supervisor.changes.options.up_options import LOG_FORMAT_DEFAULT, UpOptions
from pycluster.supervisor.configuration.cluster_config import TLS_AUTH_CLIENTS, ClusterConfig
from pycluster.supervisor.configuration.facts import CACHE_POLICY, received_facts
from pycluster.supervisor.configuration.memory import CACHE_POLICY_DEFAULT, POLICY_SETTING
from pycluster.supervisor.configuration.ports import TRANSACTIONS_DEFAULTS
from pycluster.supervisor.configuration.settings import snapshot_defaults, trial_engine
from pycluster.supervisor.configuration.tls_settings import TLS_FILE_SETTINGS
from pycluster.supervisor.duties.backup_schedule import (
    INTERVAL_DEFAULT,
    INTERVAL_S_DEFAULT,
    KEEP_COUNT_DEFAULT,
)
from pycluster.supervisor.hints import BIND_DEFAULT, format_command
from pycluster.supervisor.wording import join_with_and

_SECURITY_PREFIXES = (*PASSWORD_SETTINGS, USERS, "acl", "protected-mode", "rename-command", "tls")


def option_names(options: UpOptions) -> tuple[str, ...]:
    """Return the names of the options that a later command can remove."""
    flags = {
        "backup-dir": options.backups and options.backups.folder,
        "backup-every": options.backups and options.backups.every,
        "backup-keep": options.backups and options.backups.keep,
        "follow": options.follow,
        "announce-host": options.hosts.announce_host,
        "bind": options.bind,
        "bus-port": options.hosts.bus_port,
        "cache": options.cache,
        "console-port": options.console,
        "log-format": options.log_format,
        "metrics-port": options.metrics_port,
        "placement": options.placement.mode,
        "proxy-workers": options.proxy_workers,
        "tls": options.makes_certificates or None,
        "tls-name": options.tls_names,
    }
    names = [*options.settings, *(name for name, value in flags.items() if value is not None)]
    for port in options.ports:
        own = [*options.port_settings.get(port.number, ()), *(["timeout"] if port.timeout_ms else [])]
        if port.kind == "cache" and port.splits_transactions:
            own.append("transactions")
        names += [f"port {port.number}", *(f"port {port.number} {name}" for name in own)]
    return tuple(sorted(names))


def _is_start_command(options: UpOptions, config: ClusterConfig, seen: Observation) -> bool:
    """Return whether `options` are meant to be complete, unlike a bare `up` or a single change.

    On a running host, a start command has `--nodes` or `--port`, or repeats half of the previous one's flags.
    """
    names = option_names(options)
    if options.nodes or options.has_auto_nodes or options.port:
        return True
    if not seen.is_running:
        # The environment also gives passwords to a bare `up`.
        return bool({*names}.difference(PASSWORD_SETTINGS))
    flags = {name for name in seen.last_start.options if name.count(" ") < 2}
    repeated = flags.intersection(names)
    # The suggested command repeats many flags too, but only resets them or the options of their ports.
    whole = repeated - {name.rpartition(" ")[0] for name in names}
    stored = (name for name in whole if not name.startswith(("backup-", "follow", "placement")))
    is_reset = not (options.is_detached or any(_removal(name, config, seen, ()) for name in stored))
    return not is_reset and len(repeated) >= max(len(flags) / 2, 1 if options.is_detached else 2)


def review_kept_options(
    options: UpOptions, config: ClusterConfig, seen: Observation
) -> tuple[tuple[str, ...], list[str]]:
    """Return the option names to record, and messages about the omitted options that `config` still has.

    One command removes them together, because an intermediate state could be invalid or evict keys.
    """
    if not _is_start_command(options, config, seen):
        return seen.last_start.options, []
    names = option_names(options)
    omitted = sorted({*seen.last_start.options}.difference(names))
    kept = {name: removal for name in omitted if (removal := _removal(name, config, seen, omitted))}
    groups: dict[tuple[str, str], dict[str, str]] = {}
    for name, removal in kept.items():
        label, effect = f"--{name}", " after `down`" if name == "bind" else ""
        if name.startswith("port "):
            _, number, *option = name.split(" ")
            port = config.ports[int(number)]
            label = ",".join([f"{port.option} {port}", *option])
            effect = " and delete its data" if port.has_own_shard and not option else ""
        elif name.startswith(_SECURITY_PREFIXES):
            effect = ", which may lower security"
        groups.setdefault((effect, removal if effect else ""), {})[label] = removal.removeprefix("up ")
    lines = []
    for (effect, separate), removals in sorted(groups.items()):
        command = format_command(separate or " ".join(["up", *removals.values()]), seen.path)
        verb, pronoun = ("is", "it") if len(removals) == 1 else ("are", "them")
        advice = f"to remove {pronoun}{effect}, run `{command}`"
        lines.append(f"{join_with_and([*removals])} {verb} kept from an earlier start; {advice}")
    # The schedule has no effect without a folder, but applies again with one.
    return tuple(sorted({*names, *kept} | ({"backup-every", "backup-keep"} & {*omitted}))), lines


def _port_removal(config: ClusterConfig, omitted: Collection[str], number: str, option: str = "") -> str:
    port = config.ports.get(int(number))
    if port is None or port not in config.open_ports or (option and f"port {number}" in omitted):
        return ""
    if not option:
        return f"up {port.close_option}"
    if option == "timeout" and port.timeout_ms != TIMEOUT_MS_DEFAULT:
        return f"up {port.option} {port},timeout={TIMEOUT_MS_DEFAULT / 1_000:g}"
    if option == "transactions" and port.kind == "cache" and port.splits_transactions:
        return f"up {port.option} {port},transactions={TRANSACTIONS_DEFAULTS[port.kind]}"
    return f"up {port.option} {port},{option}=" if option in config.port_settings.get(port.number, ()) else ""


def _removal(name: str, config: ClusterConfig, seen: Observation, omitted: Collection[str]) -> str:
    """Return the command that restores an option's default; empty if it has no effect without `omitted`."""
    if name.startswith("port "):
        return _port_removal(config, omitted, *name.split(" ")[1:])
    if name == USERS:
        users = previously_defined_users(config)
        return shlex.join(["acl", "delete", *users]) if users else ""
    if name == "tls":
        return "up --tls-cert-file ''" if config.makes_certificates else ""
    if name in TLS_FILE_SETTINGS:
        files = [f"--{each} ''" for each in TLS_FILE_SETTINGS if config.settings.get(each)]
        return " ".join(["up", *files]) if files and not config.makes_certificates else ""
    schedule, has_backups = seen.schedule, seen.schedule.folder and "backup-dir" not in omitted
    flags: dict[str, tuple[object, object]] = {
        "backup-dir": (schedule.folder, ""),
        "backup-every": (has_backups and schedule.every_s != INTERVAL_S_DEFAULT, INTERVAL_DEFAULT),
        "backup-keep": (has_backups and schedule.keep != KEEP_COUNT_DEFAULT, KEEP_COUNT_DEFAULT),
        "follow": (seen.follower, ""),
        "ack-replicas": (config.ack_replicas > 1 and "consistency" not in omitted, 1),
        "announce-host": (config.announce_host, ""),
        "bind": (config.bind != BIND_DEFAULT and not seen.has_other_hosts, BIND_DEFAULT),
        "bus-port": (config.bus_port and not seen.has_other_hosts, 0),
        "cache": (config.cache, 0),
        "console-port": (config.console_port, 0),
        "log-format": (config.log_format != LOG_FORMAT_DEFAULT, LOG_FORMAT_DEFAULT),
        "metrics-port": (config.metrics_port, 0),
        "placement": (seen.placement and seen.placement.is_auto, "manual"),
        "proxy-workers": (config.proxy_workers, 0),
        "tls-name": (config.tls_names, ""),
    }
    if name in config.settings and name not in flags and not (name == "maxmemory" and config.cache):
        value = _default_of(name, config, omitted)
        flags[name] = (config.settings[name] != value, value)
    applies, default = flags.get(name, (False, ""))
    return shlex.join(["up", f"--{name}", str(default)]) if applies else ""


def _default_of(name: str, config: ClusterConfig, omitted: Collection[str]) -> str:
    """Return the value that a setting would have if this cluster had been created without `omitted`."""
    defaults = snapshot_defaults({})
    if "cache" not in omitted and (config.cache or received_facts(config).get(CACHE_POLICY)):
        defaults[POLICY_SETTING] = CACHE_POLICY_DEFAULT
    defaults["appendonly"] = "no" if is_cache({**defaults, **config.settings}) else "yes"
    if any(not each.plain_port for each in config.open_ports):
        defaults[CLUSTER_DATABASES] = str(DATABASES_DEFAULT)
    if config.makes_certificates:
        defaults[TLS_AUTH_CLIENTS] = "optional"
    with trial_engine(defaults, member=True) as engine:
        return engine.config_get(name).get(name, "")
