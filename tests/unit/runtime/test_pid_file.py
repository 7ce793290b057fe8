"""The pid file of a process."""

import logging
import os
from pathlib import Path

import pytest

from pycluster.runtime.lifecycle.pid_file import pid_file


def test_pid_file_exists_only_inside_context(tmp_path: Path) -> None:
    path = tmp_path / "node.pid"
    with pid_file(str(path)):
        assert path.read_text() == f"{os.getpid()}\n"
    assert not path.exists()


def test_pid_file_overwritten_by_another_process_is_kept(tmp_path: Path) -> None:
    path = tmp_path / "node.pid"
    with pid_file(str(path)):
        path.write_text("1\n")
    assert path.read_text() == "1\n"


def test_unwritable_pid_file_only_logs_warning(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    with caplog.at_level(logging.WARNING), pid_file(str(tmp_path / "nowhere" / "node.pid")):
        assert "No such file or directory" in caplog.text
