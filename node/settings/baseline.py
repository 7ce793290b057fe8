"""Finds the settings of a node that differ from the values assigned by the cluster."""

from collections.abc import Iterable, Mapping

from pycluster.node._engine import Engine
from pycluster.node.setting_facts import facts_by_name
from pycluster.runtime.shard_kind import PERSISTENCE_DEFAULT_SETTING, PERSISTENCE_SETTINGS, PersistenceDefault
from pycluster.runtime.user_lines import USERS, lines_of_file


def current_settings(engine: Engine) -> dict[str, str]:
    """Return a node's current settings, including its users unless they are in an ACL file."""
    settings = engine.config_get("*") | engine.config_get(PERSISTENCE_DEFAULT_SETTING)
    users = "" if settings["aclfile"] else lines_of_file(engine.users_text())
    return {**settings, USERS: users}


class SettingsBaseline:
    """The settings that the cluster assigned to a node, as a baseline for detecting runtime changes.

    Args:
        assigned: All settings of an engine configured with only the cluster's settings.
        configured: All settings of an engine that also has the overrides saved by CONFIG REWRITE.
    """

    def __init__(self, assigned: Mapping[str, str], configured: Mapping[str, str]) -> None:
        self._assigned, self._configured = assigned, configured
        self._adjusted: dict[str, tuple[str, str]] = {}
        self._reassigned: set[str] = set()
        self._assigned_save = assigned.get("save", "")

    def record_reassignment(self, names: Iterable[str], settings: Mapping[str, str]) -> None:
        """Record settings that the cluster has changed since the start. Any value of theirs may be an
        override, including the value at the start. `settings` is the new assignment.
        """
        self._assigned_save = settings.get("save", "")
        facts = facts_by_name()
        self._reassigned.update(facts[name]["name"] for name in names if name in facts)

    def record_startup_adjustments(self, actual: Mapping[str, str]) -> None:
        """Record the settings that the node adjusted itself at startup, such as ``maxclients`` under a low
        open-file limit.
        """
        self._adjusted = {
            name: (value, self._configured[name])
            for name, value in actual.items()
            if value != self._configured[name]
        }

    def changed_settings(self, current: Mapping[str, str]) -> dict[str, str]:
        """Return the changed settings under their canonical names."""
        changed = {}
        for name, info in facts_by_name().items():
            if name != info["name"] or name not in current:
                continue
            value = current[name]
            actual, configured = self._adjusted.get(name, (None, value))
            if value == actual:
                value = configured
            if value != self._assigned[name] or name in self._reassigned:
                changed[name] = value
        changed.pop(PERSISTENCE_DEFAULT_SETTING, None)
        if _has_persistence_default(current):
            # As overrides, the values of a default would become the user's own.
            defaults = PERSISTENCE_SETTINGS if current["save"] == self._assigned_save else ("appendonly",)
            return {name: value for name, value in changed.items() if name not in defaults}
        if _has_persistence_default(self._assigned):
            return changed | {name: current[name] for name in PERSISTENCE_SETTINGS}
        return changed


def _has_persistence_default(settings: Mapping[str, str]) -> bool:
    return settings.get(PERSISTENCE_DEFAULT_SETTING, PersistenceDefault.NONE) != PersistenceDefault.NONE
