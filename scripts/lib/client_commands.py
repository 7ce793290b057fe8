"""Generate the client's list of commands from the `COMMAND` reply of a temporary node.

Implements ``scripts/generate client-commands``.
"""

import sys
import textwrap
from collections import defaultdict
from collections.abc import Sequence
from pathlib import Path
from typing import Any, Final

from pycluster.client import Cluster
from pycluster.supervisor import LocalServer

MODULE_PATH: Final = Path(__file__).parents[2] / "client/protocol/engine_commands.py"
HEADER: Final = '''\
# Generated from the engine's command table by scripts/generate client-commands. Do not edit.
"""The engine's commands, grouped by the position of their first key and by whether they are read-only."""

from typing import Final

COMMAND_GROUPS: Final = {
    # (index of the first key, index of numkeys, is read-only). An index of 0 means that there is none.
'''
LINE_CHARS_MAX: Final = 106
"""Leaves space for the closing quotes and a comma."""
INDENT: Final = " " * 8


def generate() -> str:
    """Return the module's source."""
    with LocalServer() as server, Cluster.from_url(server.url, decode_responses=True, protocol=3) as client:
        entries = client.execute("COMMAND")
    groups: defaultdict[tuple[int, int, bool], list[str]] = defaultdict(list)
    containers = []
    for entry in entries:
        name, subcommands = entry[0].upper(), entry[9]
        if subcommands:
            containers.append(name)
        for each in subcommands or [entry]:
            position = _key_position(each)
            # The client assumes that an unlisted subcommand has no key.
            if position is not None and not _is_internal(name) and (any(position) or not subcommands):
                groups[*position, "readonly" in each[2]].append(each[0].upper())
    rows = "".join(f"    {group}: {_quote(names)},\n" for group, names in sorted(groups.items()))
    return f"{HEADER}{rows}}}\nCONTAINER_NAMES: Final = {_quote(containers)}\n"


def _key_position(entry: Sequence[Any]) -> tuple[int, int] | None:
    """Return the indexes of the first key and of numkeys, or None if the first key has no fixed position."""
    flags, key_index, key_specs = entry[2], entry[3], entry[8]
    # MIGRATE has a first key, but ignores it if there is a KEYS option.
    if entry[0] == "migrate":
        return None
    if key_index or "movablekeys" not in flags:
        return key_index, 0
    if key_specs and key_specs[0]["find_keys"]["type"] == "keynum":
        return 0, key_specs[0]["begin_search"]["spec"]["index"]
    return None


def _is_internal(name: str) -> bool:
    """Return whether only nodes send this command."""
    return "._" in name and name != "FT._LIST"


def _quote(names: list[str]) -> str:
    lines = textwrap.wrap(" ".join(sorted(names)), LINE_CHARS_MAX - len(INDENT), break_on_hyphens=False)
    return '"""' + "".join(f"\n{INDENT}{line}" for line in lines) + '"""'


def main(*, check: bool) -> int:
    """Update the module, or with ``check`` only verify it. Return the exit status."""
    source = generate()
    if source == MODULE_PATH.read_text():
        return 0
    if check:
        print(f"{MODULE_PATH.name} is out of date: run scripts/generate client-commands", file=sys.stderr)
        return 1
    MODULE_PATH.write_text(source)
    print(f"updated {MODULE_PATH.name}")
    return 0


if __name__ == "__main__":
    sys.exit(main(check="--check" in sys.argv[1:]))
