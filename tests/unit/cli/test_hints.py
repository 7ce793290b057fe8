"""The commands that messages suggest can be pasted into a shell."""

import shlex
import subprocess
import sys
from pathlib import Path

import pytest


def test_hint_repeats_the_interpreter_and_module_as_separate_words(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.delenv("PYCLUSTER_PROGRAM", raising=False)
    (tmp_path / "my venv").symlink_to(sys.prefix)
    program = ["my venv/bin/python", "-m", "pycluster"]
    command = [*program, "status", "--dir", "no such"]
    result = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=False)
    assert shlex.split(result.stderr.split("`")[1]) == [*program, "up", "--dir", "no such"]
