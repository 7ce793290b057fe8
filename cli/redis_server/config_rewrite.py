"""CONFIG REWRITE: updates the configuration file where it differs from the running settings."""

import contextlib
from collections.abc import Collection, Mapping
from pathlib import Path

from pycluster.cli.redis_server.configuration import Configuration
from pycluster.node._engine import read_setting
from pycluster.node.setting_facts import facts_by_name
from pycluster.node.settings.baseline import SettingsBaseline
from pycluster.runtime.files import replace_file
from pycluster.runtime.redis_conf import decode, parse, rewrite

UNITS = {"gb": 1 << 30, "mb": 1 << 20, "kb": 1 << 10}


class ConfigFile:
    """The configuration file that the server was started with.

    A rewrite preserves comments and lines that are still accurate, and adds settings that came from
    command-line options or CONFIG SET.

    Args:
        path: The path of the file.
        defaults: The settings of a server started without options.
        start: The configuration at startup.
    """

    def __init__(self, path: Path, defaults: Mapping[str, str], start: Configuration) -> None:
        self._path = path
        self._included = start.included
        self._default_directory = defaults["dir"]
        names = facts_by_name()
        given = {name: facts["default"] for name, facts in names.items()} | dict(defaults)
        self._baseline = SettingsBaseline(
            given, given | {"dir": str(start.directory)} | start.as_config_get()
        )

    def record_startup_adjustments(self, actual: Mapping[str, str]) -> None:
        """Record the actual settings once the server is listening, since it adjusts some of them at
        startup.
        """
        self._baseline.record_startup_adjustments(actual)

    def save(self, current: Mapping[str, str]) -> Collection[str]:
        """Write the current settings to the file and return the names of those that changed.

        Raises:
            ConfigFileError: the file now contains an invalid line.
            OSError: the file cannot be read or replaced.
        """
        old = self._path.read_bytes()
        names = {name: facts["name"] for name, facts in facts_by_name().items()}
        file_config = Configuration(self._path.parent)
        for each in parse(decode(old)):
            if each.name == "dir":
                # Leave the ``dir`` line alone: clients cannot change it, and it may be a relative path.
                current = {**current, "dir": self._default_directory}
            elif each.name in names:
                file_config.apply_directive(each)
        in_file = file_config.as_config_get()
        wanted = self._baseline.changed_settings(current)
        changed = {name: value for name, value in wanted.items() if self._included.get(name) != value}
        # A setting that was reset to its default keeps its line, with the new value.
        changed |= {name: current[name] for name in map(names.__getitem__, in_file) if name in current}
        changed = {name: value for name, value in changed.items() if in_file.get(name) != value}
        stated = {*self._included, *map(names.__getitem__, in_file), *changed}
        if "appendonly" not in stated and (current["appendonly"] == "yes") == ("save" in stated):
            # Without this line, the next start would have an AOF only if `save` is not stated.
            changed["appendonly"] = current["appendonly"]
        is_promoted = changed.get("replicaof") == ""
        if is_promoted:
            del changed["replicaof"]
        if changed or is_promoted:
            new_values = {name: _with_size_unit(name, value) for name, value in changed.items()}
            new = rewrite(old, new_values, removed={"replicaof"} if is_promoted else (), names=names)
            replace_file(self._path, new, mode=self._path.stat().st_mode & 0o777)
        return changed


def _with_size_unit(name: str, value: str) -> str:
    """Format a byte count with a unit, such as ``300mb``. Return any other value unchanged."""
    for unit, size in UNITS.items():
        if value.isdecimal() and int(value) and int(value) % size == 0:
            shorter = f"{int(value) // size}{unit}"
            # Only size settings accept a unit, so only sizes parse back to the same value.
            with contextlib.suppress(ValueError):
                return shorter if read_setting(name, shorter) == value else value
    return value
