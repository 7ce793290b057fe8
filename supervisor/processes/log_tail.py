"""Extracts a process's last message from its log."""

import contextlib
import json
import os
import re
from pathlib import Path

from pycluster.runtime.parsing.text import split_lines

READ_BYTES = 64 * 1024
_OS_ERROR_PATTERN = re.compile(r"([^:]+) \(os error \d+\)")
_LOG_PREFIX = re.compile(r"^\d{4}-\S+Z [A-Z]+ \S+ ")
_ERROR_RECORD = re.compile(r"\d{4}-\S+Z ERROR \S+ (.*)")


def last_log_message(path: Path, *, since_bytes: int = 0) -> str:
    """Return the last non-empty log line without traceback decoration, or an empty string.

    Lines before offset `since_bytes` come from earlier processes and are ignored.
    """
    messages = (_LOG_PREFIX.sub("", line.strip(" |+-")) for line in reversed(_last_lines(path, since_bytes)))
    return next(filter(None, messages), "")


def logged_errors(path: Path, *, since_bytes: int) -> str:
    """Return the messages of the error records after an offset, one per line. The log is text or JSON."""
    messages = []
    for line in _last_lines(path, since_bytes):
        if match := _ERROR_RECORD.fullmatch(line):
            messages.append(match[1])
        elif line.startswith('{"'):
            with contextlib.suppress(ValueError, KeyError):  # not a complete record
                if (record := json.loads(line))["level"] == "error":
                    messages.append(record["message"])
    return "\n".join(messages).strip()


def last_os_error(path: Path) -> str:
    """Return the last OS error in a log, such as `No space left on device`, or an empty string."""
    found = (_OS_ERROR_PATTERN.search(line) for line in reversed(_last_lines(path)))
    return next((match[1].strip() for match in found if match), "")


def _last_lines(path: Path, since_bytes: int = 0) -> list[str]:
    try:
        with path.open("rb") as file:
            size = file.seek(0, os.SEEK_END)
            # If the file has shrunk, it has been replaced, so ignore the offset.
            file.seek(max(since_bytes if since_bytes <= size else 0, size - READ_BYTES))
            return split_lines(file.read().decode(errors="replace"))
    except OSError:
        return []


def log_size(path: Path) -> int:
    """Return the size of a log in bytes, or 0 if it does not exist."""
    try:
        return path.stat().st_size
    except OSError:
        return 0
