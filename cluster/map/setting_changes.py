"""The cluster map change that updates the cluster-wide settings."""

from collections.abc import Mapping

import attrs

from pycluster.cluster.map.changes import ChangeRejectedError
from pycluster.cluster.map.closed_ports import close_ports
from pycluster.cluster.map.cluster_map import ClusterMap
from pycluster.cluster.map.cluster_settings import ClusterSetting, ClusterSettings
from pycluster.cluster.map.deleted_users import (
    Entries,
    compact,
    unregistered_hosts,
    without_replaced_local_users,
)
from pycluster.cluster.map.fact_names import (
    DUTY_PREFIX,
    REGISTERED_HOST_PREFIX,
    TOMBSTONE_PREFIX,
)
from pycluster.cluster.map.memory_limits import without_replaced_limits
from pycluster.cluster.map.setting_limits import check_limits
from pycluster.cluster.view import is_counter
from pycluster.cluster.wire import LATER

SETTINGS_CONFLICT_ERROR = "somebody else has changed settings just now: look at them, and try again"
"""The rejection of a change that is based on outdated settings. This is a wire name: other hosts
match the exact text. Commands replace it with their own message.
"""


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
        before = draft.settings
        if before.version != self.since:
            raise ChangeRejectedError(SETTINGS_CONFLICT_ERROR)
        entries = before.by_name()
        if missing := [name for name in self.taken_back if name not in entries]:
            raise ChangeRejectedError(f"{missing[0]} is not set as a cluster-wide setting")
        draft, tombstones = close_ports(draft, self.given)
        entries |= {
            name: ClusterSetting(name=name, value=value, version=draft.version)
            for name, value in {**self.given, **tombstones}.items()
        }
        for name in self.taken_back:
            entries.pop(name, None)
        remaining = _without_removed_hosts(draft, without_replaced_local_users(entries))
        if not unregistered_hosts(draft, remaining):
            remaining = compact(remaining, draft.version)
        try:
            after = ClusterSettings.of(remaining, draft.version)
        except ValueError as exc:
            raise ChangeRejectedError(str(exc)) from exc
        check_limits(before, after, self.given, is_restore=self.is_restore)
        return attrs.evolve(without_replaced_limits(draft, self.given), settings=after)


def _without_removed_hosts(draft: ClusterMap, entries: Entries) -> Entries:
    """Remove the entries about hosts that have left, except the duties that no other host has taken over."""

    def is_obsolete(entry: ClusterSetting) -> bool:
        prefixes = (TOMBSTONE_PREFIX,) if entry.value else (DUTY_PREFIX, REGISTERED_HOST_PREFIX)
        return entry.name.startswith(prefixes) and draft.hosts_by_id.keys().isdisjoint(entry.name.split(" "))

    return {name: each for name, each in entries.items() if not is_obsolete(each)}
