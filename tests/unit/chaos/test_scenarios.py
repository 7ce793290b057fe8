"""Expectations and skip conditions of chaos scenarios."""

import signal
import time
from pathlib import Path
from typing import Any

import pytest
from unit.supervisor.monitoring.test_table import PRIMARY

from pycluster.chaos import scenarios
from pycluster.chaos.scenarios import ScenarioContext, SkippedError, UnexpectedBehaviorError, disk_full
from pycluster.client import ClusterError
from pycluster.cluster.slots import key_slot
from pycluster.supervisor.changes.options.up_options import UpOptions
from pycluster.supervisor.directory.layout import ClusterDirectory


class FakeClient:
    """A client whose writes after the fault fail `failures` times, each after a short delay."""

    def __init__(self, failures: int) -> None:
        self._failures = failures
        self.keys: set[str] = set()

    def __enter__(self) -> FakeClient:
        return self

    def __exit__(self, *_exc_info: object) -> None:
        pass

    def execute(self, _command: str, key: str, value: str) -> None:
        self.keys.add(key)
        if value == "after" and self._failures:
            self._failures -= 1
            time.sleep(0.002)
            raise ClusterError("the slot has no primary")


class FakeFaults:
    """Records the notes that a scenario logs."""

    def __init__(self) -> None:
        self.texts: list[str] = []

    def record(self, text: str, *, is_fault: bool) -> None:
        self.texts.append(f"{text}!" if is_fault else text)


class FakeProcess:
    """Accepts and ignores any signal."""

    def send_signal(self, _number: signal.Signals) -> bool:
        return True


def _context(path: Path, client: FakeClient, faults: Any) -> ScenarioContext:
    config = UpOptions(nodes=2, replicas=1).new_config()
    return ScenarioContext(
        directory=ClusterDirectory(path),
        config=config,
        replicas=1,
        faults=faults,
        connect=lambda: client,  # type: ignore[arg-type, return-value]
    )


def test_failover_slower_than_limit_fails_scenario(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(scenarios, "process_of", lambda _node: FakeProcess())
    faults, client = FakeFaults(), FakeClient(failures=2)
    context = _context(tmp_path, client, faults)
    context.signal_and_check_failover(PRIMARY, signal.SIGKILL, within_ms=60_000)
    assert faults.texts[0] == "sent SIGKILL to the primary 7000!"
    assert all(a <= key_slot(key.encode()) <= b for key in client.keys for a, b in PRIMARY.slots)
    with pytest.raises(UnexpectedBehaviorError, match="slots of 7000 were unavailable for"):
        _context(tmp_path, FakeClient(failures=1), faults).signal_and_check_failover(
            PRIMARY, signal.SIGKILL, within_ms=1
        )


def test_disk_full_scenario_is_skipped_on_shared_file_system(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(scenarios, "DISK_BYTES_MAX", 0)
    with pytest.raises(SkippedError, match="not on a small, dedicated file system"):
        disk_full(_context(tmp_path, FakeClient(0), FakeFaults()))
    assert list(tmp_path.iterdir()) == []
