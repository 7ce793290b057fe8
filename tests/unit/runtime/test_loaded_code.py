"""Detection of an upgrade that replaces the files of loaded modules."""

import sys
from pathlib import Path
from types import ModuleType

import pytest
from support.waiting import wait_until

from pycluster.runtime.lifecycle.loaded_code import loaded_code_fingerprint


def test_fingerprint_changes_when_a_loaded_file_is_replaced(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    file, module = tmp_path / "example.py", ModuleType("pycluster.example")
    file.write_text("old")
    module.__file__ = str(file)
    monkeypatch.setitem(sys.modules, module.__name__, module)
    before = loaded_code_fingerprint()
    assert before is not None

    def is_rewrite_detected() -> bool:
        file.write_text("new")
        return loaded_code_fingerprint() != before

    # File times advance only once per clock tick.
    wait_until(is_rewrite_detected, "a different fingerprint")
    file.unlink()
    assert loaded_code_fingerprint() is None
