"""Generate runtime/setting_scopes.py from the engine's settings. Part of ``scripts/generate settings``.

The module lets short commands select settings without loading the engine.
"""

import sys
from pathlib import Path
from typing import TYPE_CHECKING, Final

from pycluster.node._engine import settings

if TYPE_CHECKING:
    from pycluster.node._engine import SettingFacts

MODULE_PATH: Final = Path(__file__).parents[2] / "runtime/setting_scopes.py"
HEADER: Final = '''\
# Generated from the engine's settings table by scripts/generate settings. Do not edit.
"""The names and aliases of the settings by scope and by tag; see `crates/config/src/table/scope.rs`."""
'''
DESCRIPTIONS: Final = {
    "per-port": "The settings that a plain port can override.",
    "per-host": "The settings that refer to one host's addresses, files or certificates.",
    "per-node": "The settings that the cluster assigns to each node.",
    "secret": "The settings whose values are never shown.",
    "backed-up": "The settings that a backup from a server's URL stores.",
    "cumulative": "The settings whose repeated lines accumulate. For all others, the last line wins.",
    "failover": "The settings that each bus reads at startup, which `CONFIG SET` at a port cannot change.",
    "host-link": "The settings that also configure TLS between hosts.",
    "multi-value": "The settings that take multiple values. All others take exactly one.",
    "password": "The settings that can also be read from a file: ``--NAME-file FILE``.",
    "path": "The paths that are relative to the directory in which the user runs the command.",
    "uniform": "The settings that failover requires to match on all hosts, with their defaults.",
    "unique": "The settings that differ on every node.",
}
"""The docstring of each group. The group's name in upper case starts the name of its constant."""


def generate() -> str:
    """Return the module's source."""
    members: dict[str, dict[str, str]] = {group: {} for group in DESCRIPTIONS}
    for facts in settings():
        for group in _groups_of(facts):
            members[group] |= dict.fromkeys((facts["name"], *facts["aliases"]), facts["default"])
    return HEADER + "".join(_format_group(group, defaults) for group, defaults in members.items())


def _groups_of(facts: SettingFacts) -> list[str]:
    scope = [] if facts["scope"] == "cluster" else [f"per-{facts['scope']}"]
    return [*scope, *(["secret"] if facts["is_secret"] else []), *facts["tags"]]


def _format_group(group: str, defaults: dict[str, str]) -> str:
    if group == "uniform":
        value = "{\n" + "".join(f'    "{name}": "{defaults[name]}",\n' for name in sorted(defaults)) + "}"
    else:
        value = "(\n" + "".join(f'    "{name}",\n' for name in sorted(defaults)) + ")"
    return f'\n{group.upper().replace("-", "_")}_SETTINGS = {value}\n"""{DESCRIPTIONS[group]}"""\n'


def main(*, check: bool) -> int:
    """Update the module, or with ``check`` only verify it. Return the exit status."""
    source = generate()
    if source == MODULE_PATH.read_text():
        return 0
    if check:
        print(f"{MODULE_PATH.name} is out of date: run scripts/generate settings", file=sys.stderr)
        return 1
    MODULE_PATH.write_text(source)
    print(f"updated {MODULE_PATH.name}")
    return 0


if __name__ == "__main__":
    sys.exit(main(check="--check" in sys.argv[1:]))
