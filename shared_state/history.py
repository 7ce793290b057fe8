"""`history.jsonl`: a record of every change of primary, with its cause, possible data loss and timing."""

import logging
import os
from collections.abc import Iterable, Sequence
from contextlib import suppress
from pathlib import Path

import attrs

from pycluster.cluster.history.record import FailoverRecord, parse_record, to_json_line
from pycluster.runtime.files import sync_directory
from pycluster.runtime.parsing.text import split_lines
from pycluster.runtime.reporting.line_queue import LineQueue

log = logging.getLogger(__name__)

HISTORY_FILE_NAME = "history.jsonl"
LEGACY_HISTORY_FILE_NAME = "history.log"
"""The file's name in earlier releases. The file was renamed because log rotation tools deleted the
history.
"""
HISTORY_BYTES_MAX = 16 * 1024 * 1024
"""The file is rotated at this size, and one rotated file is kept."""


class HistoryFile:
    """Appends JSON lines to a file. A write error is logged and loses only that line.

    With `is_rotated`, this is the older file of a rotation, and is never rotated again.
    """

    def __init__(self, path: Path, *, is_rotated: bool = False) -> None:
        self.path = path
        self._is_rotated = is_rotated

    def append(self, line: attrs.AttrsInstance) -> bool:
        """Append one record, after rotating the file if it is full. Return whether that succeeded."""
        return self.append_text(to_json_line(line).encode())

    def append_text(self, text: bytes) -> bool:
        """Like `append`, for complete lines that are already encoded."""
        try:
            if not self._is_rotated and self.path.exists() and self.path.stat().st_size > HISTORY_BYTES_MAX:
                self.path.replace(rotated_path(self.path))
            with self.path.open("a+b") as file:
                # A power failure or a full disk may have left an incomplete line.
                is_torn = (size := file.tell()) > 0 and os.pread(file.fileno(), 1, size - 1) != b"\n"
                file.write(b"\n" + text if is_torn else text)
        except OSError as exc:
            log.error("cannot write %s: %s", self.path, exc)
            return False
        return True

    def sync(self) -> bool:
        """Make the appended lines durable, and return whether that succeeded. Blocks. A failure is logged."""
        try:
            for path in (rotated_path(self.path), self.path):
                with suppress(FileNotFoundError), path.open("rb") as file:
                    os.fdatasync(file.fileno())
            sync_directory(self.path.parent)
        except OSError as exc:
            log.error("cannot fsync %s: %s", self.path, exc)
            return False
        return True


class BackgroundHistoryFile:
    """Appends JSON lines to a file without waiting for the disk. As in a log, a long stall drops lines."""

    def __init__(self, path: Path) -> None:
        self._file = HistoryFile(path)
        self._queue = LineQueue(self._write)

    def append(self, line: attrs.AttrsInstance) -> None:
        """Queue one record."""
        self._queue.put(to_json_line(line).encode())

    def _write(self, lines: Sequence[bytes], dropped_count: int) -> None:
        if dropped_count:
            log.warning("dropped %d lines of %s, because the disk stalled", dropped_count, self._file.path)
        self._file.append_text(b"".join(lines))


def read_history(path: Path, *, bytes_max: int = HISTORY_BYTES_MAX) -> list[FailoverRecord]:
    """Read all valid records, oldest first. A line that was truncated by a crash is skipped.

    Args:
        path: The history file. Rotated and legacy files in the same directory are read too.
        bytes_max: The maximum number of bytes to read from the end of each file.
    """
    return parse_failover_records(
        line for file in _history_files(path) for line in read_last_lines(file, bytes_max)
    )


def read_recent_history_lines(path: Path, bytes_max: int) -> list[str]:
    """Return the last lines of a history file and its predecessors, up to `bytes_max` in total."""
    lines: list[str] = []
    for file in reversed(_history_files(path)):
        lines[:0] = read_last_lines(file, bytes_max)
        with suppress(FileNotFoundError):
            bytes_max -= file.stat().st_size
        if bytes_max <= 0:
            break
    return lines


def _history_files(path: Path) -> list[Path]:
    """Return a history file and its rotated and legacy predecessors, oldest first."""
    names = (LEGACY_HISTORY_FILE_NAME, path.name) if path.name == HISTORY_FILE_NAME else (path.name,)
    return [file for each in map(path.with_name, names) for file in (rotated_path(each), each)]


def rotated_path(path: Path) -> Path:
    """Return the path to which a full file is rotated."""
    return path.with_name(f"{path.name}.1")


def parse_failover_records(lines: Iterable[str]) -> list[FailoverRecord]:
    """Parse history lines into records, oldest first."""
    records: list[FailoverRecord] = []
    for line in lines:
        if (record := parse_record(line)) is None:
            log.warning("skipped a corrupt line in the failover history: %.80s", line)
        else:
            records.append(record)
    # Lines may be out of order, because a record is written only after waiting for the first write.
    return sorted(records, key=lambda each: each.unix_ms)


def merge_records(records: Iterable[FailoverRecord]) -> list[FailoverRecord]:
    """Return one record for each change, oldest first: the most complete record, or else the first."""
    best: dict[tuple[object, ...], FailoverRecord] = {}
    for each in records:
        best[each.key] = max(best.get(each.key, each), each, key=_completeness)
    return sorted(best.values(), key=lambda each: each.unix_ms)


def _completeness(record: FailoverRecord) -> tuple[bool, bool, bool]:
    return not record.is_unconfirmed, record.counted_ms is not None, record.first_write_ms is not None


def is_replicated_line(line: str) -> bool:
    """Return whether a history line has `is_replicated`, without parsing the line."""
    return '"is_replicated": true' in line


def read_last_lines(path: Path, bytes_max: int) -> list[str]:
    """Return the complete lines within the last `bytes_max` bytes of a file; empty if the file does not
    exist.
    """
    try:
        file = path.open("rb")
    except FileNotFoundError:
        return []
    with file:
        begin = max(file.seek(0, os.SEEK_END) - bytes_max, 0)
        file.seek(begin)
        lines = split_lines(file.read().decode("utf-8", "replace"))
    return lines[1:] if begin else lines
