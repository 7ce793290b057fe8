"""Decides which options of `up` on a running host apply to all hosts. No I/O.

Settings that name files or addresses stay local, as do settings that the bus also uses. A setting also stays
local if it already differs between hosts (for example because one host has more memory), as the difference is
presumably intended. The exception is `value-compression`: a replica needs it to hold its primary's data.
"""

from collections.abc import Iterable, Mapping

from pycluster.bus.spec import spec_fields_from_settings
from pycluster.node.settings.layers import Source
from pycluster.runtime.redis_conf import split_args
from pycluster.runtime.setting_scopes import FAILOVER_SETTINGS, UNIFORM_SETTINGS
from pycluster.runtime.user_lines import DEFAULT_USER, USER_SETTING_PREFIX, USERS, each_line
from pycluster.supervisor.changes.checks.settings_validation import cluster_wide_restriction
from pycluster.supervisor.changes.observation import Observation
from pycluster.supervisor.changes.options.up_options import UpOptions
from pycluster.supervisor.configuration.cluster_config import ClusterConfig
from pycluster.supervisor.configuration.compression import COMPRESSION_SETTING, is_compression_on
from pycluster.supervisor.configuration.port_entries import PortEntry, entries_for_settings, port_entries
from pycluster.supervisor.configuration.settings import merge_partial_settings
from pycluster.supervisor.configuration.swaps import Swap, swaps_for
from pycluster.supervisor.configuration.user_history import USER_OPTIONS, declarations
from pycluster.supervisor.configuration.user_rules import merged_rules
from pycluster.supervisor.configuration.users import default_user_rules, lines_by_name, login_rule

BUS_SETTINGS = frozenset({*UNIFORM_SETTINGS, *FAILOVER_SETTINGS})
"""Settings that may also affect the bus, which only reads them at startup."""


def cluster_wide_swaps(options: UpOptions, config: ClusterConfig, seen: Observation) -> dict[str, Swap]:
    """Return the swaps of the settings, the users and the `CONFIG SET` overrides that `options` change."""
    given = {name: value for name, value in options.settings.items() if name not in USER_OPTIONS}
    settings = {name: given[name] for name in sorted(_cluster_wide_names(config, seen, given))}
    has_hosts = seen.has_other_hosts and not config.settings.get("aclfile")
    values = {
        **dict.fromkeys(each.name for each in _obsolete_port_entries(seen, config, options)),
        **options.client_settings,
        **merge_partial_settings(config.settings, settings),
        **_changed_users(config, options.settings, has_hosts=has_hosts),
    }
    users = (USER_SETTING_PREFIX + name for name in declarations(options.settings, config.settings))
    return swaps_for(config, values, assumed=[*given, *users])


def _obsolete_port_entries(
    seen: Observation, config: ClusterConfig, up_options: UpOptions
) -> list[PortEntry]:
    """Return the settings that clients have changed at ports, if `up` changes them too or their port no
    longer exists.
    """
    open_ports = {0, *config.plain_ports, *seen.remote_primaries}

    def is_obsolete(entry: PortEntry) -> bool:
        port, name = entry
        if port not in open_ports:
            return port in up_options.opened_shard_ports
        if name in up_options.port_settings.get(port, {}):
            return up_options.port_settings[port][name] != config.port_settings.get(port, {}).get(name)
        if name == COMPRESSION_SETTING and is_compression_on({name: config.common[entry.name].value}):
            # A reset would decompress the values at once. The new setting replaces the entry atomically.
            return False
        return name in up_options.settings and up_options.settings[name] != config.settings.get(name)

    return list(filter(is_obsolete, port_entries(config.common)))


def _changed_users(config: ClusterConfig, given: Mapping[str, str], *, has_hosts: bool) -> dict[str, str]:
    """Return the rules of the users to change cluster-wide, keyed by their names in the cluster map. Empty
    rules delete the user.
    """
    rules = {name: ["reset", *each] for name, *each in _parse_users(given.get(USERS, ""))}
    if given.get(USERS) == "":
        rules[DEFAULT_USER] = ["reset", *default_user_rules(config.settings.get("requirepass", ""))]
    # Nodes that join by password need the password in plaintext, but ACL users store only its hash.
    if "requirepass" in given and not (
        config.takes_guests and USER_SETTING_PREFIX + DEFAULT_USER not in config.common
    ):
        rules.setdefault(DEFAULT_USER, []).extend(["resetpass", login_rule(given["requirepass"])])
    if not has_hosts:
        rules = {name: each for name, each in rules.items() if USER_SETTING_PREFIX + name in config.common}
    lines = lines_by_name(config.settings)
    existing = {*lines}

    def merged(name: str, added: list[str]) -> str:
        return merged_rules({**config.settings, USERS: lines.get(name, "")}, name, added)

    users = {name: merged(name, each) for name, each in rules.items()}
    changed = {
        name: each
        for name, each in users.items()
        if not (name in existing or name == DEFAULT_USER) or each != merged(name, [])
    }
    if USERS in given:
        # `up --user` lists all users that `up` manages, so omitted users are deleted. The default user
        # changes only if it is listed.
        before = {name for name, *_rules in _parse_users(config.given.get(USERS, ""))}
        omitted = before & existing - users.keys() - {DEFAULT_USER}
        changed |= {name: "" for name in omitted if has_hosts or USER_SETTING_PREFIX + name in config.common}
    return {USER_SETTING_PREFIX + name: each for name, each in changed.items()}


def _parse_users(lines: str) -> Iterable[list[str]]:
    return map(split_args, each_line(lines))


def _cluster_wide_names(config: ClusterConfig, seen: Observation, given: Mapping[str, str]) -> set[str]:
    """Return the names of the changed settings that should be applied cluster-wide."""
    changed = {name for name, value in given.items() if config.settings.get(name) != value}
    if "save" in given and config.resolved.source("save") is Source.DEFAULT:
        # Even Redis's own save points differ from those of the default persistence.
        changed.add("save")
    common = changed & config.common.keys()
    if COMPRESSION_SETTING in changed and (
        seen.has_other_hosts or entries_for_settings(config.common, [COMPRESSION_SETTING])
    ):
        common.add(COMPRESSION_SETTING)
    if not seen.has_other_hosts:
        return common
    others = {name for name in changed - common if not cluster_wide_restriction(name)}
    if _affects_bus(config, {name: given[name] for name in others}):
        others -= BUS_SETTINGS
    return common | others.difference(seen.host_settings)


def _affects_bus(config: ClusterConfig, settings: Mapping[str, str]) -> bool:
    after = config.with_cluster_wide_change(settings)
    return spec_fields_from_settings(after.settings) != spec_fields_from_settings(config.settings)
