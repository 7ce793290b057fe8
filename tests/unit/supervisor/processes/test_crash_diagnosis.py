"""Diagnosis of nodes that crash and may crash again."""

from pathlib import Path

import pytest

from pycluster.supervisor.configuration import cgroups
from pycluster.supervisor.processes.crash_diagnosis import CrashDiagnoser


def test_crash_loop_is_reported_with_last_log_message(tmp_path: Path) -> None:
    log, diagnoser = tmp_path / "node.log", CrashDiagnoser()
    log.write_text("started\n2026-12-24T08:40:30.554Z CRITICAL node:7000 cannot run: dump.rdb is damaged\n")
    assert [diagnoser.diagnose(1, failures, log) for failures in (1, 2)] == ["", ""]
    assert diagnoser.diagnose(1, 3, log) == f"crashing repeatedly: cannot run: dump.rdb is damaged ({log})"
    assert "SIGSEGV" in diagnoser.diagnose(-11, 3, tmp_path / "none")


def test_crash_loop_on_a_full_disk_names_the_disk(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("pycluster.supervisor.processes.shutdown.nodes.DISK_FREE_BYTES_MIN", 1 << 62)
    diagnosis = CrashDiagnoser().diagnose(1, 3, tmp_path / "node.log")
    assert diagnosis == f"crashing repeatedly: no space left in {tmp_path}"


@pytest.mark.parametrize("name", ["memory.events", "memory.oom_control"])
def test_oom_killer_is_suspected_only_after_a_kill_in_the_same_cgroup(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, name: str
) -> None:
    monkeypatch.setattr(cgroups, "memory_cgroup_directories", lambda: [tmp_path / "own"])
    for group in ("own", "other"):
        (tmp_path / group).mkdir()
        (tmp_path / group / name).write_text("oom_kill_disable 0\noom_kill 2\n")
    diagnoser = CrashDiagnoser()
    (tmp_path / "other" / name).write_text("oom_kill 3\n")
    assert diagnoser.diagnose(-9, 1, tmp_path) == ""
    (tmp_path / "own" / name).write_text("oom_kill 3\n")
    assert diagnoser.diagnose(-9, 1, tmp_path).startswith("probably killed by the OOM killer")
    assert diagnoser.diagnose(-9, 1, tmp_path) == ""
