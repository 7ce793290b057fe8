"""`restarts.jsonl`: a host's process restarts (written by the supervisor) and hung nodes (written by the
bus).
"""

import json
from collections.abc import Iterable

import attrs

RESTARTS_FILE_NAME = "restarts.jsonl"
RESTART_PROGRESS_FILE_NAME = "restart.json"
"""The progress of a rolling restart that another host has requested."""
KILLED, SPARED, RESUMED = "killed", "spared", "resumed"


@attrs.frozen(kw_only=True)
class RestartRecord:
    """The record of one process restart.

    Attributes:
        unix_ms: When the process exited.
        process: The process name: a node's port, or `bus`.
        reason: Why it exited, such as `SIGKILL` or `as requested`.
    """

    unix_ms: int
    process: str
    reason: str


@attrs.frozen(kw_only=True)
class HangRecord:
    """A line about a node without a heartbeat. Earlier releases skip it, because it has no `reason`.

    Attributes:
        unix_ms: When the bus noticed the change.
        process: The node's port.
        outcome: `KILLED`, `SPARED` (it may hold the only copy of data) or `RESUMED` (after being spared).
    """

    unix_ms: int
    process: str
    outcome: str


def parse_restarts(lines: Iterable[str]) -> list[RestartRecord]:
    """Parse the `RestartRecord` records in `lines`, skipping other kinds, such as failover records."""
    return _parse_entries(lines, RestartRecord)


def parse_hangs(lines: Iterable[str]) -> list[HangRecord]:
    """Parse the `HangRecord` records in `lines`, skipping other kinds."""
    return _parse_entries(lines, HangRecord)


def _parse_entries[Entry: (RestartRecord, HangRecord)](
    lines: Iterable[str], kind: type[Entry]
) -> list[Entry]:
    found: list[Entry] = []
    for line in lines:
        try:
            fields = json.loads(line)
            found.append(kind(**{name: fields[name] for name in attrs.fields_dict(kind)}))
        except ValueError, KeyError, TypeError:
            # Skip other kinds of record, and lines that were truncated by a crash.
            continue
    return found
