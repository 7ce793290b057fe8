"""Reopening the log file after external rotation."""

import logging
import os
from collections.abc import Iterator
from pathlib import Path

import pytest

from pycluster.runtime.reporting.log_file import LogFileHandler


@pytest.fixture
def path(tmp_path: Path) -> Path:
    return tmp_path / "node.log"


@pytest.fixture
def handler(path: Path) -> Iterator[LogFileHandler]:
    handler = LogFileHandler(path)
    yield handler
    handler.close()


def _log(handler: logging.Handler, text: str) -> None:
    handler.handle(logging.LogRecord("test", logging.INFO, "", 0, text, None, None))
    handler.flush()


def test_log_is_reopened_after_rename_or_delete(path: Path, handler: LogFileHandler) -> None:
    _log(handler, "before")
    old = path.rename(path.with_suffix(".1"))
    _log(handler, "after")
    assert (old.read_text(), path.read_text()) == ("before\n", "after\n")
    path.unlink()
    _log(handler, "last")
    assert path.read_text() == "last\n"


def test_logging_continues_in_old_file_if_reopen_fails(path: Path, handler: LogFileHandler) -> None:
    old = path.rename(path.with_suffix(".1"))
    path.mkdir()
    _log(handler, "after")
    assert old.read_text() == "after\n"


def test_redirected_descriptors_follow_rotation(path: Path) -> None:
    descriptor = os.open(os.devnull, os.O_WRONLY)
    handler = LogFileHandler(path, [descriptor])
    try:
        path.rename(path.with_suffix(".1"))
        _log(handler, "after")
        os.write(descriptor, b"from elsewhere\n")
        assert path.read_text() == "after\nfrom elsewhere\n"
    finally:
        os.close(descriptor)
        handler.close()
