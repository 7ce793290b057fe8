"""A host in another container counts as running, and its pid records name no local process."""

from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from pycluster.runtime.lifecycle.namespaces import RECORD_FIELD, current_namespaces
from pycluster.supervisor.directory.formats import pid_record
from pycluster.supervisor.directory.isolation import Shared, check_shared, find_isolation
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.directory.records import FileLock, is_running, lock_holder
from pycluster.supervisor.errors import SupervisorError

Start = Callable[..., ClusterDirectory]


@pytest.fixture
def start(tmp_path: Path) -> Iterator[Start]:
    """Record this process as a supervisor whose given namespaces differ."""
    directory = ClusterDirectory(tmp_path)
    lock = FileLock(directory.supervisor_lock_path)
    assert lock.acquire()

    def write(*kinds: str, path: Path = tmp_path) -> ClusterDirectory:
        if not {*kinds} <= current_namespaces().keys():
            pytest.skip("this kernel lacks the namespace")
        lock.write(pid_record(path) | {RECORD_FIELD: current_namespaces() | dict.fromkeys(kinds, "other")})
        return directory

    yield write
    lock.release()


def lacking(directory: ClusterDirectory) -> set[Shared]:
    return {each for each in Shared if find_isolation(directory, each)}


def test_equal_pid_and_start_time_in_another_pid_namespace_is_another_process(start: Start) -> None:
    directory = start("pid")
    assert is_running(directory.supervisor_lock_path)
    assert lock_holder(directory.supervisor_lock_path) is None
    assert lacking(directory) == {Shared.PROCESSES}


def test_network_namespace_is_named_with_a_way_to_enter_it(start: Start) -> None:
    with pytest.raises(SupervisorError, match=r"another network namespace.*nsenter --all --target \d+"):
        check_shared(start("net"), Shared.STATE)


def test_mount_namespace_matters_only_with_another_path_or_lease(start: Start, tmp_path: Path) -> None:
    assert lacking(start("mnt")) == set()
    assert lacking(start("mnt", path=tmp_path / "elsewhere")) == {Shared.PATH}
    (tmp_path / "lease").symlink_to(tmp_path / "invisible")
    assert lacking(start("mnt")) == {Shared.LEASE}
    assert lacking(start(path=tmp_path / "before-a-move")) == set()


def test_lease_cannot_be_judged_by_another_clock(start: Start, tmp_path: Path) -> None:
    assert lacking(start("time")) == {Shared.PROCESSES}
    (tmp_path / "lease").touch()
    assert lacking(start("time")) == {Shared.PROCESSES, Shared.LEASE}


def test_copy_of_a_running_directory_is_not_isolated(start: Start, tmp_path: Path) -> None:
    (copy := tmp_path / "copy").mkdir()
    start("net", "pid").supervisor_lock_path.copy_into(copy)
    assert lacking(ClusterDirectory(copy)) == set()
