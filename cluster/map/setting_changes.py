"""The cluster map change that updates the cluster-wide settings."""

from collections.abc import Mapping

import attrs

from pycluster.cluster.map.changes import ChangeRejectedError
from pycluster.cluster.map.closed_ports import close_ports
from pycluster.cluster.map.cluster_map import ClusterMap
from pycluster.cluster.map.cluster_settings import ClusterSetting, ClusterSettings
from pycluster.cluster.map.memory_limits import without_replaced_limits
from pycluster.cluster.view import is_counter
from pycluster.cluster.wire import LATER

SETTINGS_CONFLICT_ERROR = "somebody else has changed settings just now: look at them, and try again"
"""The rejection of a change that is based on outdated settings. This is a wire name: hosts of release 0.6.0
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
    """

    since: int = attrs.field(validator=is_counter)
    given: Mapping[str, str] = attrs.field(factory=dict)
    taken_back: tuple[str, ...] = ()
    is_forced: bool = attrs.field(default=False, metadata={LATER: True})

    def apply(self, draft: ClusterMap) -> ClusterMap:
        if draft.settings.version != self.since:
            raise ChangeRejectedError(SETTINGS_CONFLICT_ERROR)
        entries = {each.name: each for each in draft.settings.entries}
        if missing := [name for name in self.taken_back if name not in entries]:
            raise ChangeRejectedError(f"{missing[0]} is not set as a cluster-wide setting")
        draft, tombstones = close_ports(draft, self.given)
        entries |= {
            name: ClusterSetting(name=name, value=value, version=draft.version)
            for name, value in {**self.given, **tombstones}.items()
        }
        remaining = tuple(entries[name] for name in sorted(entries) if name not in self.taken_back)
        draft = without_replaced_limits(draft, self.given)
        try:
            return attrs.evolve(draft, settings=ClusterSettings(version=draft.version, entries=remaining))
        except ValueError as exc:
            raise ChangeRejectedError(str(exc)) from exc
