"""Reconciles a host's own users with a map that drops tombstones (`cluster.map.deleted_users`). No I/O."""

from collections.abc import Collection, Mapping

from pycluster.cluster.map.fact_names import HORIZON_ENTRY, LOCAL_USER_PREFIX, REGISTERED_HOST_PREFIX
from pycluster.runtime.user_lines import DEFAULT_USER, USER_SETTING_PREFIX, USERS, with_rules
from pycluster.supervisor.configuration.cluster_wide_value import ClusterWideValue
from pycluster.supervisor.configuration.users import lines_by_name

Entries = Mapping[str, ClusterWideValue]


def horizon(entries: Entries) -> int:
    """Return the version of the newest tombstone that the map has dropped, or 0."""
    return int(entries[HORIZON_ENTRY].value) if HORIZON_ENTRY in entries else 0


def newest_version(entries: Entries) -> int:
    """Return the version of the newest entry. The entries include all deletions up to that version."""
    return max((each.version for each in entries.values()), default=0)


def has_missed_deletions(before: Entries, after: Entries) -> bool:
    """Return whether tombstones were added and dropped again between two versions of the entries."""
    return horizon(after) > newest_version(before)


def is_listed(entries: Entries, user: str) -> bool:
    """Return whether the entries show that a user exists or was deleted, whatever tombstones were dropped."""
    return (
        user == DEFAULT_USER or USER_SETTING_PREFIX + user in entries or LOCAL_USER_PREFIX + user in entries
    )


def registered_users(entries: Entries) -> set[str]:
    """Return the users that only the options of individual hosts define, including unreachable hosts."""
    return {name.removeprefix(LOCAL_USER_PREFIX) for name in entries if name.startswith(LOCAL_USER_PREFIX)}


def without_deleted_users(given: dict[str, str], before: Entries, after: Entries) -> dict[str, str]:
    """Return a host's `given` settings without the users whose tombstones are, or may be, dropped."""
    if not (given.get(USERS) and (dropped_version := horizon(after))):
        return given
    has_missed = has_missed_deletions(before, after)

    def is_deleted(user: str) -> bool:
        # An entry that is newer than the horizon can only be missing because `after` is an older version.
        entry = before.get(USER_SETTING_PREFIX + user)
        return entry.version <= dropped_version if entry else has_missed

    deleted = [user for user in lines_by_name(given) if not is_listed(after, user) and is_deleted(user)]
    return {**given, USERS: with_rules(given[USERS], dict.fromkeys(deleted, ""))} if deleted else given


def user_versions(given: Mapping[str, str], entries: Entries) -> dict[str, int]:
    """Return the settings version at which each user, by its entry's name, had its current rules."""
    own = (USER_SETTING_PREFIX + user for user in lines_by_name(given) if user != DEFAULT_USER)
    versions = {name: each.version for name, each in entries.items() if name.startswith(USER_SETTING_PREFIX)}
    return dict.fromkeys(own, newest_version(entries)) | versions


def registrations(
    given: Mapping[str, str],
    entries: Entries,
    host_id: str,
    pending_users: Collection[str],
    *,
    has_hosts: bool,
) -> tuple[dict[str, str], tuple[str, ...]]:
    """Return the entries that register this host's local users, and the names of the obsolete entries."""
    if not (has_hosts or any(name.startswith(USER_SETTING_PREFIX) for name in entries) or horizon(entries)):
        return {}, ()
    own, pending = lines_by_name(given), {*pending_users}
    names = [LOCAL_USER_PREFIX + user for user in own if not (is_listed(entries, user) or user in pending)]
    if not horizon(entries) and REGISTERED_HOST_PREFIX + host_id not in entries:
        names.append(REGISTERED_HOST_PREFIX + host_id)
    # On several hosts, another host may define a user that this host does not.
    obsolete = () if has_hosts else sorted(registered_users(entries) - own.keys())
    return dict.fromkeys(names, ""), tuple(LOCAL_USER_PREFIX + user for user in obsolete)
