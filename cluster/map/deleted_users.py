"""Compacts the tombstones of deleted users, so that the cluster map does not grow with history.

A deletion is an entry with empty rules. The map retains the newest `TOMBSTONES_MAX` of them, and records the
version of the newest one that it has dropped as the *horizon*. A host that has not applied that version
cannot know which users were deleted. It therefore keeps only the users that the map lists: those with an
entry, and the *local users*. A local user is defined by a host's options and has never had an entry.

Each supervisor registers its local users together with a marker for its host. The first compaction waits for
all markers, so no host loses a user that nobody has deleted.
"""

from collections.abc import Collection, Iterable, Mapping

from pycluster.cluster.map.cluster_map import ClusterMap, HostId
from pycluster.cluster.map.cluster_settings import ClusterSetting, ClusterSettings
from pycluster.cluster.map.fact_names import (
    HORIZON_ENTRY,
    LOCAL_USER_PREFIX,
    REGISTERED_HOST_PREFIX,
    START_MARK_PREFIX,
)
from pycluster.runtime.user_lines import USER_SETTING_PREFIX

TOMBSTONES_MAX = 256
"""The number of retained tombstones. Those of a single version may exceed it until the next change."""

Entries = Mapping[str, ClusterSetting]


def horizon_of(settings: ClusterSettings) -> int:
    """Return the version of the newest dropped tombstone, or 0 if none has been dropped."""
    return int(entry.value) if (entry := settings.find(HORIZON_ENTRY)) else 0


def local_users(names: Iterable[str]) -> tuple[str, ...]:
    """Return the name that each local user among these entries would have as an entry of its own."""
    return tuple(_user_entry(name) for name in names if name.startswith(LOCAL_USER_PREFIX))


def unregistered_hosts(draft: ClusterMap, entries: Entries) -> set[HostId]:
    """Return the hosts with nodes whose registration the first compaction still awaits."""
    hosts = set() if HORIZON_ENTRY in entries else {member.host_id for member in draft.members}
    return {host_id for host_id in hosts if REGISTERED_HOST_PREFIX + host_id not in entries}


def without_replaced_local_users(entries: Entries) -> dict[str, ClusterSetting]:
    """Remove the registration of each local user that has an entry or a tombstone."""
    return {
        name: each
        for name, each in entries.items()
        if not (name.startswith(LOCAL_USER_PREFIX) and _user_entry(name) in entries)
    }


def compact(entries: Entries, version: int) -> Entries:
    """Drop the oldest tombstones of the map version `version`, and advance the horizon."""
    tombstones = [
        each for each in entries.values() if not each.value and each.name.startswith(USER_SETTING_PREFIX)
    ]
    excess = sorted(each.version for each in tombstones)[:-TOMBSTONES_MAX]
    horizon = max((each for each in excess if each < version), default=0)
    if not horizon:
        return entries
    dropped = [each.name for each in tombstones if each.version <= horizon]
    remaining = _without(entries, {*dropped, *(START_MARK_PREFIX + name for name in dropped)})
    return remaining | {
        HORIZON_ENTRY: ClusterSetting(name=HORIZON_ENTRY, value=str(horizon), version=version)
    }


def _without(entries: Entries, names: Collection[str]) -> dict[str, ClusterSetting]:
    """Remove `names`, and the hosts' markers, which the horizon makes obsolete."""
    return {
        name: each
        for name, each in entries.items()
        if name not in names and not name.startswith(REGISTERED_HOST_PREFIX)
    }


def _user_entry(registration: str) -> str:
    return USER_SETTING_PREFIX + registration.removeprefix(LOCAL_USER_PREFIX)
