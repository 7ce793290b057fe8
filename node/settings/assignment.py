"""The settings that the supervisor has assigned to a node's process, and those that it still lacks. No I/O.

Settings are compared with the previous assignment and not with the engine, so a `CONFIG SET` at the node's
own port lasts until that setting is assigned again. Each user is a setting named `user NAME`.
"""

from collections.abc import Collection, Mapping

from pycluster.node.settings.layers import member_settings
from pycluster.runtime.user_lines import USER_SETTING_PREFIX, USERS, each_line, unquote_name, user_name


class Assignment:
    """Starts with the settings of the node's spec, which are those of cluster-wide version `version`."""

    def __init__(self, settings: Mapping[str, str], version: int) -> None:
        self._values: Mapping[str, str] = _by_name(settings)
        self._assigned_version = version
        self.applied_version = version
        """The version of the latest assignment that the node has applied completely."""
        self.pending: set[str] = set()

    def assign(self, settings: Mapping[str, str], version: int | None, stale: Collection[str]) -> None:
        """Mark the settings that differ from the previous assignment as pending, and also those in `stale`.

        Without a `version`, `settings` may predate the previous assignment, and only `stale` is assigned.
        """
        values = _by_name(settings)
        names = {*stale} if version is None else {*values, *self._values}
        self.pending.update(stale, (name for name in names if values.get(name) != self._values.get(name)))
        unassigned = {name: each for name, each in self._values.items() if name not in names}
        self._values = unassigned | {name: each for name, each in values.items() if name in names}
        self._assigned_version = self._assigned_version if version is None else version
        self.confirm(())

    def confirm(self, names: Collection[str]) -> None:
        """Record that the engine has the assigned values of these settings."""
        self.pending.difference_update(names)
        if not self.pending:
            self.applied_version = self._assigned_version


def _by_name(settings: Mapping[str, str]) -> dict[str, str]:
    values = member_settings(settings)
    lines = each_line(values.pop(USERS, ""))
    return values | {USER_SETTING_PREFIX + unquote_name(user_name(line)): line for line in lines}
