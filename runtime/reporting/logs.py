"""Logging setup for all processes: one line per event, as text or JSON.

Each process calls :func:`setup` once, with its kind (``bus``, ``supervisor``, ``node``) and, for a node, its
port.
"""

import io
import json
import logging
import os
import sys
from collections.abc import Callable, Sequence
from datetime import UTC, datetime
from pathlib import Path
from typing import IO, Literal

from pycluster.runtime.parsing.text import split_lines
from pycluster.runtime.reporting.escaping import escape_line
from pycluster.runtime.reporting.line_queue import flush_all
from pycluster.runtime.reporting.log_file import DescriptorHandler, LogFileHandler

# The file descriptors of stdout and stderr.
STDOUT_STDERR_FDS = (1, 2)

LogFormat = Literal["text", "json", "redis"]
# The user-selectable formats. "redis" is only used by the drop-in replacement for redis-server.
LOG_FORMATS: tuple[LogFormat, ...] = ("text", "json")

# Maps Redis's ``loglevel`` names, which `pycluster node` also accepts, to Python's levels.
LEVELS = {
    "debug": logging.DEBUG,
    "verbose": logging.DEBUG,
    "notice": logging.INFO,
    "info": logging.INFO,
    "warning": logging.WARNING,
    "nothing": logging.CRITICAL + 1,
}

# The standard attributes of a log record. All others come from ``extra=`` and are added to the log line.
_RECORD_FIELDS = frozenset(vars(logging.makeLogRecord({}))) | {"message", "asctime", "taskName"}


def setup(
    process: str,
    *,
    port: int | None = None,
    log_format: LogFormat = "text",
    level: str = "notice",
    stream: IO[str] | None = None,
    file: Path | None = None,
    output: Sequence[int] = (),
) -> None:
    """Send this process's log records to ``stream`` (default: stderr), replacing any earlier configuration.

    Args:
        process: the process kind: ``node``, ``bus`` or ``supervisor``.
        port: the client port, for a node.
        log_format: ``text``, ``json`` (one object per line with time, level, process, port, logger, message
            and the ``extra=`` fields), or ``redis`` (redis-server's format).
        level: a key of ``LEVELS``. Any other value raises KeyError.
        file: a log file to use instead of ``stream``, reopened after rotation. Raises OSError if it is not
            writable.
        output: descriptors to redirect to ``file``, to capture output that bypasses `logging`.
    """
    # The lines of the earlier configuration come first.
    flush_all()
    handler = _stream_handler(stream or sys.stderr) if file is None else LogFileHandler(file, output)
    handler.setFormatter(_FORMATTERS[log_format](process, port))
    logging.basicConfig(handlers=[handler], level=LEVELS[level], force=True)
    logging.captureWarnings(True)


def _stream_handler(stream: IO[str] | None) -> logging.Handler:
    if stream is None:
        # The process was started with this stream closed.
        return logging.NullHandler()
    try:
        return DescriptorHandler(stream.fileno(), getattr(stream, "encoding", "utf-8"))
    except io.UnsupportedOperation:
        # An in-memory stream cannot block.
        return logging.StreamHandler(stream)


def set_level(level: str) -> None:
    """Set the minimum log level. Raises KeyError unless `level` is a key of ``LEVELS``."""
    logging.getLogger().setLevel(LEVELS[level])


def set_role(*, is_replica: bool) -> None:
    """Set the role (replica or primary) that Redis's log format shows."""
    _RedisFormatter.role = "S" if is_replica else "M"


def indent_traceback(traceback: str) -> str:
    """Escape and indent a traceback for a log, in which only entries start in the first column."""
    return "\n".join(f"  {escape_line(line)}" for line in split_lines(traceback))


class _TextFormatter(logging.Formatter):
    def __init__(self, process: str, port: int | None) -> None:
        super().__init__()
        self._source = process if port is None else f"{process}:{port}"

    def format(self, record: logging.LogRecord) -> str:
        line = f"{_format_timestamp(record)} {record.levelname} {self._source} {record.getMessage()}"
        extra = _extra_fields(record)
        if extra:
            line += "".join(f" {name}={value}" for name, value in extra.items())
        return _format_escaped_entry(line, self.formatException(record.exc_info) if record.exc_info else "")


class _JsonFormatter(logging.Formatter):
    def __init__(self, process: str, port: int | None) -> None:
        super().__init__()
        self._source: dict[str, object] = {"process": process}
        if port is not None:
            self._source["port"] = port

    def format(self, record: logging.LogRecord) -> str:
        fields: dict[str, object] = {
            "time": _format_timestamp(record),
            "level": record.levelname.lower(),
            **self._source,
            "logger": record.name,
            "message": record.getMessage(),
            **_extra_fields(record),
        }
        if record.exc_info:
            fields["exception"] = self.formatException(record.exc_info)
        return escape_line(json.dumps(fields, default=str, ensure_ascii=False))


class _RedisFormatter(logging.Formatter):
    """Formats records as ``PID:M 21 Dec 2026 03:56:53.298 * text``, in local time.

    The role is M for a primary, S for a replica, and C for a process that is not (yet) a server.
    """

    role = "C"

    def __init__(self, _process: str, _port: int | None) -> None:
        super().__init__()

    def format(self, record: logging.LogRecord) -> str:
        created = datetime.fromtimestamp(record.created)
        time = f"{created:%d %b %Y %H:%M:%S}.{created.microsecond // 1000:03d}"
        marker = "#" if record.levelno >= logging.WARNING else "*" if record.levelno >= logging.INFO else "-"
        line = f"{os.getpid()}:{self.role} {time} {marker} {record.getMessage()}"
        return _format_escaped_entry(line, self.formatException(record.exc_info) if record.exc_info else "")


_FORMATTERS: dict[LogFormat, Callable[[str, int | None], logging.Formatter]] = {
    "text": _TextFormatter,
    "json": _JsonFormatter,
    "redis": _RedisFormatter,
}


def _format_escaped_entry(line: str, traceback: str) -> str:
    """Escape a log line and append its traceback, so that neither can contain text that looks like a separate
    log entry.
    """
    return f"{escape_line(line)}\n{indent_traceback(traceback)}" if traceback else escape_line(line)


def _format_timestamp(record: logging.LogRecord) -> str:
    created = datetime.fromtimestamp(record.created, UTC)
    return f"{created:%Y-%m-%dT%H:%M:%S}.{created.microsecond // 1000:03d}Z"


def _extra_fields(record: logging.LogRecord) -> dict[str, object]:
    return {name: value for name, value in vars(record).items() if name not in _RECORD_FIELDS}
