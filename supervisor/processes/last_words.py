"""Finds the last message of a process in its log."""

import os
import re
from pathlib import Path

from pycluster.runtime.text import lines_of

READ_BYTES = 64 * 1024
_REFUSAL = re.compile(r"([^:]+) \(os error \d+\)")
_STAMP = re.compile(r"^\d{4}-\S+Z [A-Z]+ \S+ ")


def last_words(path: Path, *, since_bytes: int = 0) -> str:
    """The last meaningful line of a log, without the frame of a traceback; empty if there is none.

    Lines from before the file had ``since_bytes`` are those of earlier processes, and ignored.
    """
    said = (_STAMP.sub("", line.strip(" |+-")) for line in reversed(_last_lines(path, since_bytes)))
    return next(filter(None, said), "")


def last_refusal(path: Path) -> str:
    """The last error of the system in a log, such as ``No space left on device``; empty if there is none."""
    found = (_REFUSAL.search(line) for line in reversed(_last_lines(path)))
    return next((match[1].strip() for match in found if match), "")


def _last_lines(path: Path, since_bytes: int = 0) -> list[str]:
    try:
        with path.open("rb") as file:
            size = file.seek(0, os.SEEK_END)
            # If the file has become shorter, it is another one.
            file.seek(max(since_bytes if since_bytes <= size else 0, size - READ_BYTES))
            return lines_of(file.read().decode(errors="replace"))
    except OSError:
        return []


def size_of(path: Path) -> int:
    """The size of a log in bytes, 0 if there is none."""
    try:
        return path.stat().st_size
    except OSError:
        return 0
