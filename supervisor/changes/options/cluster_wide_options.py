"""Applies the options of `up` on a running cluster to all hosts, like `config set` and `acl set`.

Settings that name files or addresses stay local, as do settings that the bus also uses. A setting also stays
local if it already differs between hosts (for example because one host has more memory), as the difference is
presumably intended. The exception is `value-compression`: a replica needs it to hold its primary's data.
"""

from collections import Counter
from collections.abc import Collection, Iterable, Mapping, Sequence

from pycluster.bus.spec import spec_fields_from_settings
from pycluster.cluster.map.cluster_map import ClusterMap
from pycluster.cluster.map.cluster_settings import ClusterSettings
from pycluster.cluster.map.setting_changes import ChangeSettings
from pycluster.runtime.redis_conf import split_args
from pycluster.runtime.setting_scopes import FAILOVER_SETTINGS, UNIFORM_SETTINGS
from pycluster.runtime.user_lines import DEFAULT_USER, USER_SETTING_PREFIX, USERS, each_line
from pycluster.supervisor.changes.checks.settings_validation import check_nodes, cluster_wide_restriction
from pycluster.supervisor.changes.cluster_wide_change import (
    PartiallyAppliedError,
    change_cluster_settings,
)
from pycluster.supervisor.changes.options.up_options import UpOptions
from pycluster.supervisor.configuration.cluster_config import ClusterConfig
from pycluster.supervisor.configuration.compression import COMPRESSION_SETTING, is_compression_on
from pycluster.supervisor.configuration.port_entries import PortEntry, entries_for_settings, port_entries
from pycluster.supervisor.configuration.settings import merge_partial_settings
from pycluster.supervisor.configuration.user_rules import apply_user_rules
from pycluster.supervisor.configuration.users import default_user_rules, login_rule
from pycluster.supervisor.diagnostics.cluster_settings import query_settings
from pycluster.supervisor.directory.bus_state import load_cluster_map
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.directory.member_names import member_display_name
from pycluster.supervisor.errors import NOTHING_CHANGED, InputError, SupervisorError
from pycluster.supervisor.wording import join_with_and

BUS_SETTINGS = frozenset({*UNIFORM_SETTINGS, *FAILOVER_SETTINGS})
"""Settings that may also affect the bus, which only reads them at startup."""


def apply_to_all_hosts(
    directory: ClusterDirectory, config: ClusterConfig, given: Mapping[str, str]
) -> list[str]:
    """Apply the eligible settings of an `up` on a running cluster to all hosts. Blocks.

    Returns messages for the user. Settings that are not applied here remain local to this host.

    Raises:
        SupervisorError: an existing cluster-wide value cannot be changed, a node of this host cannot apply
            a setting, or users cannot be changed on all hosts. Nothing has been changed.
    """
    cluster_map = load_cluster_map(directory)
    others = {name: value for name, value in given.items() if name not in (USERS, "requirepass")}
    settings = {
        name: others[name] for name in sorted(cluster_wide_setting_names(config, cluster_map, others))
    }
    users = _changed_users(config, given, has_hosts=len(cluster_map.hosts) > 1)
    if not settings and not users:
        return []

    def build_change(common: ClusterSettings) -> ChangeSettings:
        parts = merge_partial_settings(config.with_cluster_wide_settings(common).settings, settings)
        return ChangeSettings(since=common.version, given={**parts, **users})

    try:
        pending_notes = change_cluster_settings(directory, build_change)
    except PartiallyAppliedError:
        raise
    except SupervisorError as exc:
        # Do not fall back to a local change: a returning host would never receive the change and would accept
        # revoked credentials indefinitely.
        if config.common.keys() & {*settings, *users} or (users and not config.settings.get("aclfile")):
            raise
        if COMPRESSION_SETTING in settings:
            raise
        try:
            check_nodes(directory, config.with_cluster_wide_change(settings), list(settings))
        except InputError:
            raise exc from None
        reason = str(exc).removesuffix(NOTHING_CHANGED)
        return [
            f"applying {join_with_and([*settings, *users])} to this host only, because the "
            f"cluster-wide change failed: {reason}"
        ]
    return [
        *(f"{name} is now {value or 'none'} on all hosts" for name, value in settings.items()),
        *(f"{name} was {'updated' if rules else 'deleted'} on all hosts" for name, rules in users.items()),
        *pending_notes,
    ]


def obsolete_port_entries(
    directory: ClusterDirectory, config: ClusterConfig, up_options: UpOptions
) -> list[PortEntry]:
    """Return the settings that clients have changed at ports, if `up` changes them too or their port no
    longer exists.
    """
    if not port_entries(config.common):
        return []
    open_ports = {0, *(shard.plain_port for shard in load_cluster_map(directory).shards)}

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


def discard_port_entries(directory: ClusterDirectory, entries: Collection[PortEntry]) -> list[str]:
    """Remove those of `entries` that still exist, and return messages for the user. Blocks, and raises
    `SupervisorError`.
    """
    config = directory.load_config() if entries else None
    obsolete = {each.name: each for each in entries if config is not None and each.name in config.common}
    if not obsolete:
        return []

    def build_change(common: ClusterSettings) -> ChangeSettings:
        names = tuple(each.name for each in common.entries if each.name in obsolete)
        return ChangeSettings(since=common.version, taken_back=names)

    pending_notes = change_cluster_settings(directory, build_change)
    resets = (f"discarded CONFIG SET {each.setting} of {each.scope}" for each in obsolete.values())
    return [*resets, *pending_notes]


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
    users = {name: _merged_rules(config, name, each) for name, each in rules.items()}
    existing = {name for name, *_rules in _parse_users(config.settings.get(USERS, ""))}
    changed = {
        name: each
        for name, each in users.items()
        if name not in {*existing, DEFAULT_USER} or each != _merged_rules(config, name, [])
    }
    if USERS in given:
        # `up --user` lists all users that `up` manages, so omitted users are deleted. The default user
        # changes only if it is listed.
        before = {name for name, *_rules in _parse_users(config.given.get(USERS, ""))}
        omitted = before & existing - users.keys() - {DEFAULT_USER}
        changed |= {name: "" for name in omitted if has_hosts or USER_SETTING_PREFIX + name in config.common}
    return {USER_SETTING_PREFIX + name: each for name, each in changed.items()}


def _merged_rules(config: ClusterConfig, name: str, rules: Sequence[str]) -> str:
    """Return a user's complete rules after applying `rules`."""
    return apply_user_rules(config.settings, name, rules).partition(" ")[2]


def _parse_users(lines: str) -> Iterable[list[str]]:
    return map(split_args, each_line(lines))


def cluster_wide_setting_names(
    config: ClusterConfig, cluster_map: ClusterMap, given: Mapping[str, str]
) -> set[str]:
    """Return the names of the changed settings that should be applied cluster-wide."""
    changed = {name for name, value in given.items() if config.settings.get(name) != value}
    common = changed & config.common.keys()
    if COMPRESSION_SETTING in changed and (
        len(cluster_map.hosts) > 1 or entries_for_settings(config.common, [COMPRESSION_SETTING])
    ):
        common.add(COMPRESSION_SETTING)
    if len(cluster_map.hosts) == 1:
        return common
    others = {name for name in changed - common if not cluster_wide_restriction(name)}
    if _affects_bus(config, {name: given[name] for name in others}):
        others -= BUS_SETTINGS
    return common | (others - _settings_differing_by_host(config, cluster_map, others))


def _affects_bus(config: ClusterConfig, settings: Mapping[str, str]) -> bool:
    after = config.with_cluster_wide_change(settings)
    return spec_fields_from_settings(after.settings) != spec_fields_from_settings(config.settings)


def _settings_differing_by_host(
    config: ClusterConfig, cluster_map: ClusterMap, names: Collection[str]
) -> set[str]:
    """Return the settings whose values differ between hosts."""
    if not names:
        return set()
    reports, _unresponsive = query_settings(config, cluster_map, sorted(names))
    hosts = {
        member_display_name(member, config): member.host_id
        for member in cluster_map.members
        if not cluster_map.shards_by_id[member.shard_id].plain_port
    }
    differing = set()
    for each in reports:
        values: dict[str, Counter[str]] = {}
        for node, host_id in hosts.items():
            values.setdefault(host_id, Counter())[each.others.get(node, each.value)] += 1
        if len({counter.most_common(1)[0][0] for counter in values.values()}) > 1:
            differing.add(each.name)
    return differing
