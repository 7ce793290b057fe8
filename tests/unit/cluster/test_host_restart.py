"""A restart requested by another host runs outside the bus and reports its progress."""

import os
import sys
from pathlib import Path

import pytest
from support.waiting import wait_until

from pycluster.bus.requests.host_restart import HostRestarter, RestartRecord, read_restart_progress
from pycluster.cluster.messages.host_requests import RestartStatus
from pycluster.runtime.lifecycle.processes import ProcessIdentity


def test_concurrent_restart_request_joins_the_running_restart(tmp_path: Path) -> None:
    identity = ProcessIdentity.from_pid(os.getpid())
    assert identity is not None
    record = RestartRecord(tmp_path, identity)
    record.add_line("bus restarted")
    restarts = HostRestarter(tmp_path, ["false"])
    assert restarts.begin() == restarts.state() == RestartStatus(lines=("bus restarted",))
    record.finish()
    assert restarts.state() == RestartStatus(lines=("bus restarted",), is_done=True)


def test_restart_that_exits_early_reports_its_last_output(tmp_path: Path) -> None:
    restarts = HostRestarter(tmp_path, [sys.executable, "-c", "raise SystemExit('no such module')"])
    assert restarts.begin() == RestartStatus()
    wait_until(lambda: restarts.state().is_done, "the restart process to exit")
    assert restarts.state().problem == "the restart process exited early: no such module"


def test_restart_state_defaults_to_done(tmp_path: Path) -> None:
    assert read_restart_progress(tmp_path) is None
    assert HostRestarter(tmp_path).state().is_done


def test_restart_that_finishes_while_its_progress_is_read_is_not_a_failure(tmp_path, monkeypatch):
    record = RestartRecord(tmp_path, ProcessIdentity.current())
    record.write()
    monkeypatch.setattr(ProcessIdentity, "from_record", lambda _fields: record.finish())
    assert read_restart_progress(tmp_path) == RestartStatus(is_done=True)


@pytest.mark.parametrize("content", [b"", b'{"pid": 1', bytes(80)], ids=["empty", "truncated", "zeroed"])
def test_record_damaged_by_a_power_failure_is_ignored(tmp_path: Path, content: bytes) -> None:
    (tmp_path / "restart.json").write_bytes(content)
    restarts = HostRestarter(tmp_path, ["cat"])
    assert restarts.state().is_done
    assert restarts.begin() == RestartStatus()
    wait_until(lambda: restarts.state().is_done, "the restart process to exit")
    (tmp_path / "restart.log").unlink()
    assert "exited early" in restarts.state().problem
