"""The cluster map change that updates the cluster-wide settings."""

from collections.abc import Mapping

import attrs

from pycluster.cluster.map.changes import ChangeRejectedError
from pycluster.cluster.map.closed_ports import close_ports
from pycluster.cluster.map.cluster_map import ClusterMap, HostId, HostRecord
from pycluster.cluster.map.cluster_settings import ClusterSetting, ClusterSettings
from pycluster.cluster.map.deleted_users import (
    Entries,
    compact,
    unregistered_hosts,
    without_replaced_local_users,
)
from pycluster.cluster.map.fact_names import (
    DUTY_PREFIX,
    HORIZON_ENTRY,
    REGISTERED_HOST_PREFIX,
    TOMBSTONE_PREFIX,
)
from pycluster.cluster.map.memory_limits import without_replaced_limits
from pycluster.cluster.map.setting_limits import check_limits, check_previous_release_limit
from pycluster.cluster.view import is_counter
from pycluster.cluster.wire import LATER

SETTINGS_CONFLICT_ERROR = "somebody else has changed settings just now: look at them, and try again"
"""The rejection of a change that is based on outdated settings. This is a wire name: other hosts
match the exact text. Commands replace it with their own message.
"""


COMPACTING_RELEASE = "0.9.0"
"""The first release that accepts settings for which `needs_upgraded_hosts` is true."""


@attrs.frozen(kw_only=True)
class ChangeSettings:
    """Set or unset cluster-wide settings, and remove the shards of the ports that they close.

    Attributes:
        since: The settings version that the change was computed and validated against.
        given: The values to set, by Redis name.
        taken_back: The names of the settings to unset.
        is_forced: A client has confirmed that switching compression off at its port may evict keys.
        is_restore: The entries are the users of a backup.
    """

    since: int = attrs.field(validator=is_counter)
    given: Mapping[str, str] = attrs.field(factory=dict)
    taken_back: tuple[str, ...] = ()
    is_forced: bool = attrs.field(default=False, metadata={LATER: True})
    is_restore: bool = attrs.field(default=False, metadata={LATER: True})

    def apply(self, draft: ClusterMap) -> ClusterMap:
        is_upgraded = {host.host_id: True for host in draft.hosts if len(draft.hosts) == 1}
        return CommitSettings(self, is_upgraded).apply(draft)


@attrs.frozen
class CommitSettings:
    """A `ChangeSettings` with the coordinator's knowledge of the hosts' releases.

    Attributes:
        is_upgraded: Whether each host runs a release after 0.8.0. A host is missing if that is unknown.
    """

    change: ChangeSettings
    is_upgraded: Mapping[HostId, bool]

    def apply(self, draft: ClusterMap) -> ClusterMap:
        change, before = self.change, draft.settings
        if before.version != change.since:
            raise ChangeRejectedError(SETTINGS_CONFLICT_ERROR)
        entries = before.by_name()
        if missing := [name for name in change.taken_back if name not in entries]:
            raise ChangeRejectedError(f"{missing[0]} is not set as a cluster-wide setting")
        draft, tombstones = close_ports(draft, change.given)
        entries |= {
            name: ClusterSetting(name=name, value=value, version=draft.version)
            for name, value in {**change.given, **tombstones}.items()
        }
        for name in change.taken_back:
            entries.pop(name, None)
        remaining: Entries = without_replaced_local_users(entries)
        outdated = self._outdated_hosts(draft, remaining)
        if not outdated:
            remaining = _without_removed_hosts(draft, remaining)
        if not (outdated or unregistered_hosts(draft, remaining)):
            remaining = compact(remaining, draft.version)
        try:
            after = ClusterSettings.of(remaining, draft.version)
        except ValueError as exc:
            raise ChangeRejectedError(str(exc)) from exc
        check_limits(before, after, change.given, is_restore=change.is_restore)
        if not before.is_large:
            check_previous_release_limit(after, outdated)
        return attrs.evolve(without_replaced_limits(draft, change.given), settings=after)

    def _outdated_hosts(self, draft: ClusterMap, entries: Entries) -> list[HostRecord]:
        """Return the hosts that may run 0.8.0. The map has the evidence for a host that is down."""
        were_all_upgraded = needs_upgraded_hosts(draft.settings)
        return [
            host
            for host in draft.hosts
            if not self.is_upgraded.get(
                host.host_id, were_all_upgraded or REGISTERED_HOST_PREFIX + host.host_id in entries
            )
        ]


def needs_upgraded_hosts(settings: ClusterSettings) -> bool:
    """Return whether a host of release 0.8.0 would reject the settings, or could revive a deleted user."""
    return settings.is_large or settings.find(HORIZON_ENTRY) is not None


def _without_removed_hosts(draft: ClusterMap, entries: Entries) -> Entries:
    """Remove the entries about hosts that have left, except the duties that no other host has taken over."""

    def is_obsolete(entry: ClusterSetting) -> bool:
        prefixes = (TOMBSTONE_PREFIX,) if entry.value else (DUTY_PREFIX, REGISTERED_HOST_PREFIX)
        return entry.name.startswith(prefixes) and draft.hosts_by_id.keys().isdisjoint(entry.name.split(" "))

    return {name: each for name, each in entries.items() if not is_obsolete(each)}
