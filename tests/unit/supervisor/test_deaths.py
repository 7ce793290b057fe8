"""Diagnosis of nodes that crash and may crash again."""

from pathlib import Path

import pytest

from pycluster.supervisor.processes import crash_diagnosis
from pycluster.supervisor.processes.crash_diagnosis import CrashDiagnoser


def test_a_node_that_keeps_ending_is_described_by_its_last_words(tmp_path: Path) -> None:
    log, seen = tmp_path / "node.log", CrashDiagnoser()
    log.write_text("started\n2026-12-24T08:40:30.554Z CRITICAL node:7000 cannot run: dump.rdb is damaged\n")
    assert [seen.reason(1, failures, log) for failures in (1, 2)] == ["", ""]
    assert seen.reason(1, 3, log) == f"it keeps ending: cannot run: dump.rdb is damaged ({log})"
    assert "SIGSEGV" in seen.reason(-11, 3, tmp_path / "none")


def test_want_of_memory_is_named_at_the_first_time(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    counts = tmp_path / "vmstat"
    monkeypatch.setattr(crash_diagnosis, "VMSTAT", counts)
    counts.write_text("pgfault 7\noom_kill 2\n")
    seen = CrashDiagnoser()
    assert seen.reason(-9, 1, tmp_path) == ""
    counts.write_text("pgfault 8\noom_kill 3\n")
    assert seen.reason(-9, 1, tmp_path).startswith("the system ended it for want of memory")
    assert seen.reason(-9, 1, tmp_path) == ""
