"""Security warnings, such as for nodes that are open to the network without a password."""

from collections.abc import Mapping
from contextlib import suppress

from pycluster.runtime.member_login import secrets_of
from pycluster.runtime.parsing.text import split_on_spaces
from pycluster.runtime.redis_conf import ConfigFileError
from pycluster.runtime.user_lines import DEFAULT_USER, USER_SETTING_PREFIX, user_name
from pycluster.supervisor.configuration.cluster_config import ClusterConfig
from pycluster.supervisor.configuration.open_users import (
    PROTECTED_MODE,
    acl_lines,
    exposed_users,
    external_addresses,
    is_protected,
    open_access_warning,
    passwordless_users,
    requires_client_certificates,
    restricts_system_users,
)
from pycluster.supervisor.configuration.settings import hash_passwords
from pycluster.supervisor.configuration.users import accepts_password, find_default_user_line
from pycluster.supervisor.directory import adoption
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.directory.node_settings import host_settings, settings_at_startup
from pycluster.supervisor.hints import format_command
from pycluster.supervisor.monitoring.connections.probe import Target, execute, reply_to_dict
from pycluster.supervisor.wording import join_truncated, join_with_and

LEGACY_SECRET_WARNING = (
    "until all nodes run this version, anyone who knows the nodes' password can "
    "authenticate as a cluster node"
)


def password_warnings(config: ClusterConfig, options: Mapping[str, str]) -> list[str]:
    """Return a warning if the `requirepass` in `options` is overridden or is for a disabled default user."""
    password = options["requirepass"]
    if find_default_user_line(options) and not any(
        accepts_password(each, password) for each in (hash_passwords(options), config.settings)
    ):
        return ["the given password has no effect, because the `user default` line overrides it"]
    rules = [split_on_spaces(line) for line in acl_lines(config.settings) if user_name(line) == DEFAULT_USER]
    states = [rule for line in rules for rule in line if rule in ("on", "off")]
    return (
        ["the default user is disabled, so this password cannot be used to log in"]
        if states[-1:] == ["off"]
        else []
    )


def memcached_auth_notes(config: ClusterConfig) -> list[str]:
    """Return a note on how memcached clients authenticate, if they have to."""
    ports = [str(each.number) for each in config.open_ports if each.kind == "memcached"]
    if not ports or DEFAULT_USER in passwordless_users(config.settings):
        return []
    return [
        f"memcached clients on {join_with_and(ports)} must authenticate: binary clients with SASL, and "
        "text clients by first sending a `set` of the key `login` with the value USER PASSWORD, "
        "such as `default secret`"
    ]


def exposure_warnings(directory: ClusterDirectory, config: ClusterConfig) -> list[str]:
    """Return warnings about unintended access to the nodes or the console. Blocks."""
    return [*open_user_warnings(directory, config), *weak_secret_warnings(config)]


def protected_mode_notes(directory: ClusterDirectory, config: ClusterConfig) -> list[str]:
    """Return a note if the nodes listen on a network, but refuse its clients."""
    settings = host_settings(config).values
    is_refusing = is_protected(settings) and DEFAULT_USER in passwordless_users(settings)
    if not (is_refusing and external_addresses(config.bind)) or requires_client_certificates(settings):
        return []
    return [
        "protected mode refuses clients from other machines until you set a password with "
        f"{_set_password_command(directory, config)}; if they are all trusted, pass --{PROTECTED_MODE} no"
    ]


def open_user_warnings(directory: ClusterDirectory, config: ClusterConfig) -> list[str]:
    """Return warnings if other machines or system users need no password or certificate. Blocks."""
    nodes = external_addresses(config.bind)
    console = external_addresses(config.console_bind) if config.console_port and config.console_bind else []
    has_certificates = requires_client_certificates(config.settings)
    is_reachable = restricts_system_users(config.settings) if has_certificates else nodes or console
    if not (is_reachable and config.nodes):
        return []
    users, set_password = _exposed_users(directory, config), _set_password_command(directory, config)
    protect = format_command(f"config set {PROTECTED_MODE} yes", directory.path)
    reason = f"protected mode is off (turn it on with `{protect}`), so " if DEFAULT_USER in users else ""
    if has_certificates:
        return [f"{reason}every system user of this host can connect without a certificate"] if reason else []
    notes = []
    if nodes and (note := open_access_warning(nodes, users, set_password)):
        notes.append(reason + note)
    if console and users:
        remedy = f"require a password for {join_truncated(users)}"
        if users == [DEFAULT_USER]:
            remedy = f"set a password with {set_password}"
        loopback = format_command(f"up --console-port {config.console_port}", directory.path)
        notes.append(
            f"{'' if notes else reason}the console at {join_truncated(console)} port {config.console_port} "
            f"needs no password, and can show key names and command arguments: {remedy}, or bind it to "
            f"loopback with `{loopback}`"
        )
    return notes


def weak_secret_warnings(config: ClusterConfig) -> list[str]:
    """Return a warning while the nodes accept a secret that was derived from their password."""
    return [LEGACY_SECRET_WARNING] if len(secrets_of(config.secret)) > 1 else []


def _set_password_command(directory: ClusterDirectory, config: ClusterConfig) -> str:
    """Return the command that sets the default user's password, in backticks."""
    if USER_SETTING_PREFIX + DEFAULT_USER in config.common:
        return "`" + format_command("acl set default resetpass '>PASSWORD'", directory.path) + "`"
    return f"`{format_command('up', directory.path)} --requirepass-file FILE`"


def _exposed_users(directory: ClusterDirectory, config: ClusterConfig) -> list[str]:
    """Return `exposed_users` according to a running node or, failing that, the settings."""
    running = next((plan for plan in config.nodes if adoption.running_node(directory, plan)), None)
    if running is not None:
        try:
            reply, users = execute(
                Target.for_local_node(config, running), [("CONFIG", "GET", PROTECTED_MODE), ("ACL", "LIST")]
            )
        except OSError:
            pass
        else:
            lines = [split_on_spaces(str(line)) for line in users] if isinstance(users, list) else []
            passwordless = [rules[1] for rules in lines if {"on", "nopass"} <= {*rules[2:]}]
            return exposed_users(
                passwordless, {PROTECTED_MODE: str(reply_to_dict(reply).get(PROTECTED_MODE))}
            )

    settings = host_settings(config).values
    # The node itself reports errors in its saved settings when it starts.
    with suppress(ConfigFileError, OSError):
        settings = settings_at_startup(directory, config, config.nodes[0]).values
    return exposed_users(passwordless_users(settings), settings)
