"""The file in which CONFIG REWRITE saves a node's overrides of the cluster's settings.

The file is in the node's directory, uses redis.conf syntax and applies from the next start. When ``up`` gives
the cluster new settings, overrides with the same names are removed, so the most recent change wins.
"""

from collections.abc import Collection, Iterable, Mapping
from pathlib import Path
from typing import NamedTuple

from pycluster.node._engine import read_setting
from pycluster.node.setting_facts import facts_by_name
from pycluster.node.settings.baseline import SettingsBaseline
from pycluster.runtime.files import replace_file
from pycluster.runtime.redis_conf import KEPT_NAME, Directive, decode, parse, rewrite, settings_of
from pycluster.runtime.user_lines import USERS, each_line, with_password, with_rules


def read_overrides(directory: Path) -> dict[str, str]:
    """Read the overrides saved in a node's directory.

    Raises:
        ConfigFileError: a line is invalid.
        OSError: the file exists but cannot be read.
    """
    directives = list(parse(decode(_read(directory / KEPT_NAME))))
    overrides = settings_of(directives)
    check(directives)
    return overrides


def save(directory: Path, overrides: Mapping[str, str]) -> None:
    """Replace the saved overrides, preserving comments in the file. Raises `ConfigFileError` or `OSError`."""
    path = directory / KEPT_NAME
    old = _read(path)
    removed = {each.name for each in parse(decode(old))} - set(overrides)
    if old or overrides:
        # The settings may include a password.
        replace_file(path, rewrite(old, overrides, removed=removed), mode=0o600)


def drop_overrides(directory: Path, names: Iterable[str], *, dry_run: bool = False) -> list[str]:
    """Remove the overrides with these names or their aliases, and return the names that were present.

    Raises `ConfigFileError` or `OSError`.
    """
    path = directory / KEPT_NAME
    old = _read(path)
    dropped = {other for name in names for other in _name_and_aliases(name.lower())}
    found = sorted({each.name for each in parse(decode(old))} & dropped)
    if found and not dry_run:
        replace_file(path, rewrite(old, {}, removed=dropped), mode=0o600)
    return found


def update_password(directory: Path, password: str, *, dry_run: bool = False) -> bool:
    """Update the default user's password in the file, if the file stores users. Return whether the file
    changed.

    Without this update, the next start would restore the old password, regardless of ``requirepass``. Raises
    `ConfigFileError` or `OSError`.
    """
    path = directory / KEPT_NAME
    old = _read(path)
    lines = "\n".join(each_line(settings_of(parse(decode(old))).get(USERS, "")))
    new = with_password(lines, password)
    if new != lines and not dry_run:
        replace_file(path, rewrite(old, {USERS: new}), mode=0o600)
    return new != lines


def update_users(directory: Path, rules: Mapping[str, str]) -> bool:
    """Replace the rules of the given users in the file. Return False if the file does not store users.

    A user with empty rules is deleted. Raises `ConfigFileError` or `OSError`.
    """
    path = directory / KEPT_NAME
    old = _read(path)
    lines = settings_of(parse(decode(old))).get(USERS)
    if lines is None:
        return False
    replace_file(path, rewrite(old, {USERS: with_rules(lines, rules)}), mode=0o600)
    return True


def check(directives: Collection[Directive]) -> None:
    """Validate the names and values of settings. Raises `ConfigFileError` if the engine would reject any of
    them.
    """
    known = facts_by_name()
    for each in directives:
        if each.name not in known:
            raise each.error("Bad directive or wrong number of arguments")
        for name, value in settings_of([each]).items():
            try:
                read_setting(name, value)
            except ValueError as exc:
                raise each.error(str(exc)) from exc


class SettingOverrides(NamedTuple):
    """One node's override file, which holds the settings that differ from its baseline."""

    directory: Path
    baseline: SettingsBaseline

    def record_startup_adjustments(self, actual: Mapping[str, str]) -> None:
        """See :meth:`SettingsBaseline.record_startup_adjustments`."""
        self.baseline.record_startup_adjustments(actual)

    def save(self, current: Mapping[str, str]) -> Collection[str]:
        """Save the changed settings and return their names. Raises `ConfigFileError` or `OSError`."""
        # Never save `replicaof`: the cluster controls replication.
        overrides = self.baseline.changed_settings({**current, "replicaof": ""})
        save(self.directory, overrides)
        return overrides


def _name_and_aliases(name: str) -> set[str]:
    info = facts_by_name().get(name)
    return {info["name"], *info["aliases"]} if info else {name}


def _read(path: Path) -> bytes:
    try:
        return path.read_bytes()
    except FileNotFoundError:
        return b""
