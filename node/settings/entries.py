"""A node's settings and users in the form of cluster map entries, and the rollback of uncommitted changes.

An entry is a setting by its name, or a user's rules under `user NAME`. Empty rules mean that there is no such
user. Inside MULTI, the engine applies a change before it is committed, so that the following commands see it.
"""

import logging
from collections.abc import Collection, Mapping
from typing import NamedTuple

from pycluster.node._engine import Engine, EngineError
from pycluster.node.acl_file import replace_users
from pycluster.node.setting_facts import facts_by_name
from pycluster.runtime.user_lines import DEFAULT_USER, USER_SETTING_PREFIX, join_args

log = logging.getLogger(__name__)

_PASSWORD = "requirepass"


class EarlyChange(NamedTuple):
    """An entry that the engine has changed before the commit. `before` is None if it is unknown."""

    name: str
    before: str | None
    after: str


def rules_of(line: bytes) -> str:
    """Convert an ACL file line to the value of the user's entry."""
    return join_args(line.decode("utf-8", "surrogateescape").split(" ")[2:])


class NodeEntries:
    """Reads and changes the entries of one engine.

    Args:
        engine: The engine that holds the settings and users.
        committed_users: A live view of the users in the cluster map.
    """

    def __init__(self, engine: Engine, committed_users: Mapping[str, str]) -> None:
        self._engine = engine
        self._committed_users = committed_users
        self._superseded: dict[str, EarlyChange] = {}
        """Failed changes that a later uncommitted change had already overwritten."""
        self._recorded: dict[str, str] = {}
        self.record_settings()

    def record_settings(self) -> None:
        """Record the current settings. Call this after the requests of an engine turn have changed them."""
        self._recorded = self._engine.config_get("*")
        for hidden in facts_by_name().keys() - self._recorded.keys():
            self._recorded |= self._engine.config_get(hidden)

    def previous(self, name: str) -> str | None:
        """Return a setting's value before this turn, or a user's committed rules. None if it is unknown."""
        return (self._committed_users if name.startswith(USER_SETTING_PREFIX) else self._recorded).get(name)

    def current(self, name: str) -> str:
        """Return an entry's value in the engine."""
        return self.current_values([name])[name]

    def current_values(self, names: Collection[str]) -> dict[str, str]:
        """Return the values of several entries. This lists the engine's users at most once."""
        users = {
            name.encode("utf-8", "surrogateescape"): name
            for name in names
            if name.startswith(USER_SETTING_PREFIX)
        }
        values = dict.fromkeys(users.values(), "")
        for line in self._engine.users_text().split(b"\n") if users else ():
            if name := users.get(line[: line.find(b" ", len(USER_SETTING_PREFIX))]):
                values[name] = rules_of(line)
        return values | {
            name: self._engine.config_get(name).get(name, "") for name in names if name not in values
        }

    def early_changes(self, changes: list[EarlyChange]) -> list[EarlyChange]:
        """Return those of a command's changes that the engine has already applied."""
        early = [each for each in changes if self.current(each.name) != each.before]
        # Restoring `requirepass` would also reset the default user's passwords, possibly to `nopass`.
        default = USER_SETTING_PREFIX + DEFAULT_USER
        return [
            EarlyChange(default, self.previous(default), self.current(default))
            if each.name == _PASSWORD
            else each
            for each in early
        ]

    def apply(self, entries: Mapping[str, str]) -> None:
        """Change entries. Raises `EngineError`."""
        settings = {name: each for name, each in entries.items() if not name.startswith(USER_SETTING_PREFIX)}
        if settings:
            self._engine.config_set(settings)
            self.record_settings()
        if users := entries.keys() - settings.keys():
            rules = {name.removeprefix(USER_SETTING_PREFIX): entries[name] for name in users}
            replace_users(self._engine, rules)

    def keep(self, changes: list[EarlyChange]) -> None:
        """Record that these changes are committed."""
        for each in changes:
            self._superseded.pop(each.name, None)

    def roll_back(self, changes: list[EarlyChange]) -> list[str]:
        """Undo changes whose commit has failed. Return the names of the entries that cannot be restored."""
        kept = []
        for name, previous, after in changes:
            earlier = self._superseded.pop(name, None)
            before = earlier.before if earlier and earlier.after == previous else previous
            if self.current(name) != after:
                self._superseded[name] = EarlyChange(name, before, after)
            elif before is None:
                kept.append(name)
            else:
                try:
                    self.apply({name: before})
                except EngineError as exc:
                    log.error("cannot restore %r after a failed commit: %s", name, exc)
                    kept.append(name)
        return kept
