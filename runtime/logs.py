"""The logs of every process: one line for each event, as text for people or as JSON for machines.

Each process calls :func:`setup` once, with its kind (``bus``, ``supervisor``, ``node``) and, for a node, its
port.
"""

import json
import logging
import os
import sys
from collections.abc import Callable, Sequence
from datetime import UTC, datetime
from pathlib import Path
from typing import IO, Literal

from pycluster.runtime.escaping import escape_line
from pycluster.runtime.log_file import LogFileHandler
from pycluster.runtime.text import lines_of

# Standard output and standard error.
OUTPUT = (1, 2)

LogFormat = Literal["text", "json", "redis"]
# The formats to choose from; the third is for a server that replaces redis-server.
LOG_FORMATS: tuple[LogFormat, ...] = ("text", "json")

# Redis's names for ``loglevel``, which `pycluster node` takes as well, and Python's.
LEVELS = {
    "debug": logging.DEBUG,
    "verbose": logging.DEBUG,
    "notice": logging.INFO,
    "info": logging.INFO,
    "warning": logging.WARNING,
    "nothing": logging.CRITICAL + 1,
}

# The fields that `logging` puts into every record; all others came in by ``extra=`` and belong into the JSON
# line.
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
    """Send all log records of this process to ``stream`` (standard error), replacing an earlier set-up.

    Args:
        process: what the process is: ``node``, ``bus``, ``supervisor``.
        port: client port, for a node.
        log_format: ``text``, ``json`` (one object a line: time, level, process, node, port, logger,
            message, and the fields that were given as ``extra=``), or ``redis``, as redis-server writes it.
        level: a key of ``LEVELS``; raises KeyError otherwise.
        file: gets the records in place of ``stream``, and goes on under its name when it is renamed; raises
            OSError if it cannot be written.
        output: descriptors that are to lead to the same file, for what does not come from here.
    """
    handler: logging.Handler
    if file is not None:
        handler = LogFileHandler(file, output)
    else:
        handler = logging.StreamHandler(stream if stream is not None else sys.stderr)
    handler.setFormatter(_FORMATTERS[log_format](process, port))
    logging.basicConfig(handlers=[handler], level=LEVELS[level], force=True)
    logging.captureWarnings(True)


def set_level(level: str) -> None:
    """Log messages of this level and above; a key of ``LEVELS``, raises KeyError otherwise."""
    logging.getLogger().setLevel(LEVELS[level])


def set_role(*, is_replica: bool) -> None:
    """Set whether this process serves as a replica or as a primary, which Redis's format shows."""
    _RedisFormatter.role = "S" if is_replica else "M"


def indent_traceback(traceback: str) -> str:
    """Escape and indent a traceback for a log, in which only entries start in the first column."""
    return "\n".join(f"  {escape_line(line)}" for line in lines_of(traceback))


class _TextFormatter(logging.Formatter):
    def __init__(self, process: str, port: int | None) -> None:
        super().__init__()
        self._source = process if port is None else f"{process}:{port}"

    def format(self, record: logging.LogRecord) -> str:
        line = f"{_timestamp(record)} {record.levelname} {self._source} {record.getMessage()}"
        extra = _extra_fields(record)
        if extra:
            line += "".join(f" {name}={value}" for name, value in extra.items())
        return _safe_entry(line, self.formatException(record.exc_info) if record.exc_info else "")


class _JsonFormatter(logging.Formatter):
    def __init__(self, process: str, port: int | None) -> None:
        super().__init__()
        self._source: dict[str, object] = {"process": process}
        if port is not None:
            self._source["port"] = port

    def format(self, record: logging.LogRecord) -> str:
        fields: dict[str, object] = {
            "time": _timestamp(record),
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
    """``PID:M 21 Dec 2026 03:56:53.298 * text``, in local time.

    M is a primary, S a replica, and C a process that is no server, or not yet.
    """

    role = "C"

    def __init__(self, _process: str, _port: int | None) -> None:
        super().__init__()

    def format(self, record: logging.LogRecord) -> str:
        moment = datetime.fromtimestamp(record.created)
        time = f"{moment:%d %b %Y %H:%M:%S}.{moment.microsecond // 1000:03d}"
        sign = "#" if record.levelno >= logging.WARNING else "*" if record.levelno >= logging.INFO else "-"
        line = f"{os.getpid()}:{self.role} {time} {sign} {record.getMessage()}"
        return _safe_entry(line, self.formatException(record.exc_info) if record.exc_info else "")


_FORMATTERS: dict[LogFormat, Callable[[str, int | None], logging.Formatter]] = {
    "text": _TextFormatter,
    "json": _JsonFormatter,
    "redis": _RedisFormatter,
}


def _safe_entry(line: str, traceback: str) -> str:
    """Escape a log line and append its traceback, so that no text in either can pass for another entry."""
    return f"{escape_line(line)}\n{indent_traceback(traceback)}" if traceback else escape_line(line)


def _timestamp(record: logging.LogRecord) -> str:
    moment = datetime.fromtimestamp(record.created, UTC)
    return f"{moment:%Y-%m-%dT%H:%M:%S}.{moment.microsecond // 1000:03d}Z"


def _extra_fields(record: logging.LogRecord) -> dict[str, object]:
    return {name: value for name, value in vars(record).items() if name not in _RECORD_FIELDS}
