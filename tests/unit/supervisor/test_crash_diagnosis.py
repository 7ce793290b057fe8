"""Diagnosis of nodes that crash and may crash again."""

from pathlib import Path

import pytest

from pycluster.supervisor.processes import crash_diagnosis
from pycluster.supervisor.processes.crash_diagnosis import CrashDiagnoser


def test_crash_loop_is_reported_with_last_log_message(tmp_path: Path) -> None:
    log, diagnoser = tmp_path / "node.log", CrashDiagnoser()
    log.write_text("started\n2026-12-24T08:40:30.554Z CRITICAL node:7000 cannot run: dump.rdb is damaged\n")
    assert [diagnoser.diagnose(1, failures, log) for failures in (1, 2)] == ["", ""]
    assert diagnoser.diagnose(1, 3, log) == f"crashing repeatedly: cannot run: dump.rdb is damaged ({log})"
    assert "SIGSEGV" in diagnoser.diagnose(-11, 3, tmp_path / "none")


def test_oom_kill_is_reported_on_first_crash(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    vmstat = tmp_path / "vmstat"
    monkeypatch.setattr(crash_diagnosis, "VMSTAT", vmstat)
    vmstat.write_text("pgfault 7\noom_kill 2\n")
    diagnoser = CrashDiagnoser()
    assert diagnoser.diagnose(-9, 1, tmp_path) == ""
    vmstat.write_text("pgfault 8\noom_kill 3\n")
    assert diagnoser.diagnose(-9, 1, tmp_path).startswith("killed by the OOM killer")
    assert diagnoser.diagnose(-9, 1, tmp_path) == ""
