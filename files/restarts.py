"""``restarts.jsonl``: the restarts of a host's processes, written by the supervisor, and its hung nodes,
written by the bus."""

import json
from collections.abc import Iterable
from typing import TypeVar

import attrs

RESTARTS_NAME = "restarts.jsonl"
KILLED, SPARED, RESUMED = "killed", "spared", "resumed"


@attrs.frozen(kw_only=True)
class Restart:
    """One line of the file.

    Attributes:
        unix_ms: When the process ended.
        process: Its name: a node's port, or ``bus``.
        reason: Why it ended, such as ``SIGKILL`` or ``as asked for``.
    """

    unix_ms: int
    process: str
    reason: str


@attrs.frozen(kw_only=True)
class Hang:
    """A line about a node without a heartbeat. Earlier releases skip it, because it has no `reason`.

    Attributes:
        unix_ms: When the bus noticed the change.
        process: The node's port.
        outcome: `KILLED`, `SPARED` (it may hold the only copy of data) or `RESUMED` (after being spared).
    """

    unix_ms: int
    process: str
    outcome: str


Entry = TypeVar("Entry", Restart, Hang)


def restarts_of(lines: Iterable[str]) -> list[Restart]:
    """The entries among lines, which may also be those of a host's history."""
    return _entries(lines, Restart)


def hangs_of(lines: Iterable[str]) -> list[Hang]:
    """The `Hang` entries among lines of any kind."""
    return _entries(lines, Hang)


def _entries(lines: Iterable[str], kind: type[Entry]) -> list[Entry]:
    found: list[Entry] = []
    for line in lines:
        try:
            fields = json.loads(line)
            found.append(kind(**{name: fields[name] for name in attrs.fields_dict(kind)}))
        except (ValueError, KeyError, TypeError):
            # Another kind of line, or one that was cut off by a crash.
            continue
    return found
