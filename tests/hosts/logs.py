"""Excerpts from the hosts' logs, for the report of a failed test."""

import re
from pathlib import Path

LINES_PER_LOG_MAX = 15
LINE_LENGTH_MAX = 240
_NOTABLE_LINE = re.compile(
    r" (WARNING|ERROR|CRITICAL) |closing|resuming without|new primary of|serving as|stopping on|exited"
)
_ROUTINE_LINE = re.compile(
    r"fatal alert: CloseNotify|is now the (primary|replica) of|supervisor \d+ is serving"
)


def log_excerpt(folder: Path) -> str:
    """Return the last warnings, closed clients and role changes of each log below `folder`, in time order."""
    entries = []
    for path in folder.rglob("*.log"):
        lines = path.read_text(errors="replace").splitlines()
        notable = [line for line in lines if _NOTABLE_LINE.search(line) and not _ROUTINE_LINE.search(line)]
        host = path.relative_to(folder).parts[0]
        entries += [(line[:LINE_LENGTH_MAX], host) for line in notable[-LINES_PER_LOG_MAX:]]
    return "\n".join(f"{host} {line}" for line, host in sorted(entries))
