"""Finds the settings that differ from those that the cluster assigned to a node."""

from collections.abc import Mapping
from typing import Protocol

from pycluster.node.setting_facts import facts_by_name
from pycluster.runtime.user_lines import USERS, lines_of_file


class SettingsEngine(Protocol):
    """The subset of the engine API that exposes settings and users."""

    def config_get(self, pattern: str) -> dict[str, str]:
        """See ``Engine.config_get``."""

    def users_text(self) -> bytes:
        """See ``Engine.users_text``."""


def present_settings(engine: SettingsEngine) -> dict[str, str]:
    """Return a node's current settings, including its users unless they are in an ACL file."""
    settings = engine.config_get("*")
    users = "" if settings["aclfile"] else lines_of_file(engine.users_text())
    return {**settings, USERS: users}


class Baseline:
    """The settings that the cluster assigned to a node, as a baseline for detecting runtime changes.

    Args:
        given: All settings of an engine configured with only the cluster's settings.
        wanted: All settings of an engine that also has the overrides saved by CONFIG REWRITE.
    """

    def __init__(self, given: Mapping[str, str], wanted: Mapping[str, str]) -> None:
        self._given, self._wanted = given, wanted
        self._adjusted: dict[str, tuple[str, str]] = {}

    def started(self, actual: Mapping[str, str]) -> None:
        """Record the settings that the node adjusted itself at startup, such as ``maxclients`` under a low
        open-file limit.
        """
        self._adjusted = {
            name: (value, self._wanted[name]) for name, value in actual.items() if value != self._wanted[name]
        }

    def differences(self, present: Mapping[str, str]) -> dict[str, str]:
        """Return the changed settings under their canonical names."""
        changed = {}
        for name, facts in facts_by_name().items():
            if name != facts["name"] or name not in present:
                continue
            value = present[name]
            actual, wanted = self._adjusted.get(name, (None, value))
            if value == actual:
                value = wanted
            if value != self._given[name]:
                changed[name] = value
        return changed
