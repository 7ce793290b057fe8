"""Concurrent `down` commands."""

from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from support.waiting import wait_until

from pycluster.supervisor.changes.options.up_options import UpOptions
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.directory.records import FileLock
from pycluster.supervisor.processes.shutdown import host
from pycluster.supervisor.processes.shutdown.host import stop_cluster


def test_second_down_command_waits_for_the_first(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    reads: list[Path] = []

    def read_record(path: Path) -> dict[str, object]:
        reads.append(path)
        return {}

    monkeypatch.setattr(host, "read_record", read_record)
    directory, config = ClusterDirectory(tmp_path), UpOptions(nodes=1, replicas=0).new_config()
    other = FileLock(directory.supervisor_lock_path)
    assert other.acquire()
    with ThreadPoolExecutor(1) as pool:
        stopped = pool.submit(stop_cluster, directory, config)
        wait_until(lambda: bool(reads), "down has read the lock holder's record")
        assert not stopped.done()
        other.release()
        assert stopped.result() is None
