"""Stored process IDs and boot-clock times are valid only while a process of the host is running."""

import os
import shutil
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest

from pycluster.bus.requests.host_restart import RestartRecord, read_restart_progress
from pycluster.runtime import clock
from pycluster.runtime.lifecycle.processes import ProcessIdentity
from pycluster.runtime.lifecycle.shutdown_marker import create_shutdown_marker, is_cluster_shutdown
from pycluster.shared_state.lease_page import PAGE_FILE_NAME, LeasePage
from pycluster.supervisor.directory.bus_state import lease_error
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.directory.records import FileLock, read_record
from pycluster.supervisor.directory.rolling_restart_lock import rolling_restart_lock
from pycluster.supervisor.directory.volatile_state import discard_volatile_state

SNAPSHOT = f"nodes/7000/temp-{os.getpid()}.rdb"


@pytest.fixture(params=["bus.pid", "proxy.pid", "nodes/7000/node.json"])
def record(tmp_path: Path, request: pytest.FixtureRequest) -> Iterator[str]:
    """The only locked pid record of the directory `original`, whose files all refer to this process."""
    path = tmp_path / "original"
    (path / SNAPSHOT).parent.mkdir(parents=True)
    (path / SNAPSHOT).touch()
    create_shutdown_marker(path)
    RestartRecord(path, ProcessIdentity.current()).write()
    with closing(LeasePage(path / PAGE_FILE_NAME)) as page:
        page.write(clock.boottime_ms() + 3_600_000)
    lock = FileLock(path / request.param)
    assert lock.acquire()
    lock.write(ProcessIdentity.current().to_record())
    yield request.param
    lock.release()


@pytest.mark.parametrize("name", ["original", "copy"])
def test_state_is_kept_only_where_a_process_is_running(tmp_path: Path, record: str, name: str) -> None:
    shutil.copytree(tmp_path / "original", tmp_path / "copy", symlinks=True)
    path = tmp_path / name
    discard_volatile_state(ClusterDirectory(path))
    is_kept = {
        "lease": lease_error(ClusterDirectory(path)) is None,
        "pid record": bool(read_record(path / record)),
        "restart": read_restart_progress(path) is not None,
        "shutdown marker": is_cluster_shutdown(path),
        "partial snapshot": (path / SNAPSHOT).exists(),
    }
    assert is_kept == dict.fromkeys(is_kept, name == "original")


def test_single_host_gets_no_lease_page(tmp_path: Path) -> None:
    discard_volatile_state(ClusterDirectory(tmp_path))
    assert not any(tmp_path.iterdir())


def test_witness_keeps_the_progress_of_its_rolling_restart(tmp_path: Path) -> None:
    directory = ClusterDirectory(tmp_path)
    RestartRecord(tmp_path, ProcessIdentity.current()).write()
    with rolling_restart_lock(directory):
        discard_volatile_state(directory)
    assert read_restart_progress(tmp_path) is not None
