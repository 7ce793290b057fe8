"""A restart requested by another host runs outside the bus and reports its progress."""

import os
import sys
from pathlib import Path

from support.waiting import wait_until

from pycluster.bus.requests.host_restart import HostRestarter, RestartRecord, read_restart_progress
from pycluster.cluster.messages.host_requests import RestartStatus
from pycluster.runtime.processes import ProcessIdentity


def test_who_asks_while_it_is_under_way_joins(tmp_path: Path) -> None:
    identity = ProcessIdentity.of(os.getpid())
    assert identity is not None
    record = RestartRecord(tmp_path, identity)
    record.add_line("bus restarted")
    restarts = HostRestarter(tmp_path, ["false"])
    assert restarts.begin() == restarts.state() == RestartStatus(lines=("bus restarted",))
    record.finish()
    assert restarts.state() == RestartStatus(lines=("bus restarted",), is_done=True)


def test_one_that_ends_early_is_told_with_its_last_words(tmp_path: Path) -> None:
    restarts = HostRestarter(tmp_path, [sys.executable, "-c", "raise SystemExit('no such module')"])
    assert restarts.begin() == RestartStatus()
    wait_until(lambda: restarts.state().is_done, "its end")
    assert restarts.state().problem == "the restart has ended early: no such module"


def test_a_host_that_nobody_has_told_to_restart_says_so(tmp_path: Path) -> None:
    assert read_restart_progress(tmp_path) is None
    assert HostRestarter(tmp_path).state().is_done
