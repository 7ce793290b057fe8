"""Process records are valid only in the directory that they were written for."""

import os
import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest

from pycluster.runtime.lifecycle.processes import ProcessIdentity
from pycluster.supervisor.changes.options.up_options import UpOptions
from pycluster.supervisor.directory import adoption
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.directory.records import FileLock

CONFIG = UpOptions(nodes=1, replicas=0).new_config()
(NODE,) = CONFIG.nodes


@pytest.fixture
def directory(tmp_path: Path) -> Iterator[ClusterDirectory]:
    """A cluster directory that records this process as its supervisor, bus and only node."""
    directory, myself = ClusterDirectory(tmp_path / "data"), ProcessIdentity.from_pid(os.getpid())
    assert myself is not None
    directory.make_directory()
    directory.create_cluster_files(CONFIG)
    records = (directory.supervisor_lock_path, directory.bus_pid_file, directory.node_record_file(NODE))
    locks = [FileLock(path) for path in records]
    for lock in locks:
        assert lock.acquire()
        lock.write({**myself.to_record(), "node_id": NODE.node_id, "run_id": "run"})
    yield directory
    for lock in locks:
        lock.release()


def _pids(directory: ClusterDirectory) -> list[int]:
    nodes = adoption.running_nodes(directory, CONFIG).values()
    found = (
        adoption.running_supervisor(directory),
        adoption.running_bus(directory),
        *(each.identity for each in nodes),
    )
    return [identity.pid for identity in found if identity is not None]


def test_processes_are_found_after_directory_is_moved(directory: ClusterDirectory) -> None:
    assert _pids(directory) == [os.getpid()] * 3
    moved = directory.path.rename(directory.path.with_name("moved"))
    assert _pids(ClusterDirectory(moved)) == [os.getpid()] * 3


def test_copied_directory_has_no_processes(directory: ClusterDirectory) -> None:
    copy = ClusterDirectory(Path(shutil.copytree(directory.path, directory.path.with_name("copy"))))
    assert _pids(copy) == []
    assert adoption.processes_in_other_namespace(copy, CONFIG) == []


def test_lock_holder_without_a_local_pid_is_treated_as_another_namespace(directory: ClusterDirectory) -> None:
    assert adoption.processes_in_other_namespace(directory, CONFIG) == []
    directory.node_record_file(NODE).write_text('{"pid": 1, "start_ticks": 0}')
    assert adoption.processes_in_other_namespace(directory, CONFIG) == [NODE.name]
