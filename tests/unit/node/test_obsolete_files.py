"""Moving obsolete data files aside, and migrating the markers of release 0.7.0."""

import errno
import os
import shutil
from pathlib import Path

import pytest
from unit.node.test_loading import DUMP, FakeEngine

from pycluster.node.data_files import obsolete
from pycluster.node.data_files.apply import prepare_files
from pycluster.node.data_files.scan import scan

AOF = "appendonlydir"
SAVED_S = 1_700_000_000


def write_files(directory: Path, created_s: int = SAVED_S, field: bytes = b"") -> None:
    (directory / AOF).mkdir(parents=True)
    (directory / AOF / "1.incr.aof").touch()
    header = b"REDIS0010\xfa\x05ctime\xc2" + created_s.to_bytes(4, "little")
    (directory / DUMP).write_bytes(header + field + b"\xff" + bytes(8))
    os.utime(directory / DUMP, (created_s, created_s))


def mark_disabled(directory: Path) -> None:
    (directory / "persistence.off").touch()
    os.utime(directory / "persistence.off", (SAVED_S, SAVED_S))


def names(directory: Path) -> list[str]:
    return sorted(path.name for path in directory.iterdir())


@pytest.mark.parametrize("event", ["none", "copy", "crash"])
def test_marked_files_are_not_loaded_with_persistence(tmp_path: Path, event: str) -> None:
    node = tmp_path / "7000"
    write_files(node)
    mark_disabled(node)
    if event == "copy":
        node = shutil.copytree(node, tmp_path / "7001", copy_function=shutil.copyfile)
        copied_s = (node / "persistence.off").stat().st_mtime + 1
        os.utime(node / DUMP, (copied_s, copied_s))
    if event == "crash":
        (node / AOF).rename(node / f"{AOF}.obsolete-0-0")
    assert prepare_files(FakeEngine(save="60 1"), node, is_member=True).load is None
    assert names(node) == [f"{AOF}.obsolete-0-0", f"{DUMP}.obsolete-0-0"]
    assert not scan(node, {}).loadable


def test_save_after_the_marker_is_kept(tmp_path: Path) -> None:
    write_files(tmp_path, SAVED_S + 1)
    mark_disabled(tmp_path)
    assert prepare_files(FakeEngine(), tmp_path, is_member=True).load
    assert names(tmp_path) == [f"{AOF}.obsolete-0-0", DUMP]


def test_standalone_node_loads_marked_files(tmp_path: Path) -> None:
    write_files(tmp_path)
    mark_disabled(tmp_path)
    assert prepare_files(FakeEngine(), tmp_path, is_member=False).load


@pytest.mark.parametrize("field", [b"", b"\xfa\x13pycluster-persisted\x03yes"], ids=["0.7.0", "current"])
def test_enabled_marker_stays_until_the_snapshot_replaces_it(tmp_path: Path, field: bytes) -> None:
    write_files(tmp_path, field=field)
    (tmp_path / "persistence.on").touch()
    assert prepare_files(FakeEngine(), tmp_path, is_member=True).load
    assert obsolete.is_written_with_persistence(tmp_path / DUMP)
    assert (tmp_path / "persistence.on").exists() is not bool(field)


def test_only_the_latest_obsolete_files_are_kept(tmp_path: Path) -> None:
    for offset in (9, 10, 10):
        write_files(tmp_path)
        obsolete.delete_predecessors(obsolete.move_aside(tmp_path, (AOF, DUMP), (3, offset)))
    obsolete.delete_predecessors(obsolete.move_aside(tmp_path, (AOF, DUMP), (4, 11)))
    assert names(tmp_path) == [f"{AOF}.obsolete-3-10", f"{DUMP}.obsolete-3-10", "unsaved.obsolete-4-11"]
    assert obsolete.latest_cutoff(tmp_path) == (4, 11)


def test_files_are_moved_on_a_full_disk(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def fail(*_args: object, **_options: object) -> None:
        raise OSError(errno.ENOSPC, "No space left on device")

    write_files(tmp_path)
    for method in ("touch", "mkdir", "write_text", "write_bytes"):
        monkeypatch.setattr(Path, method, fail)
    for _ in range(2):
        obsolete.move_aside(tmp_path, (AOF, DUMP), (3, 9))
    assert names(tmp_path) == [f"{AOF}.obsolete-3-9", f"{DUMP}.obsolete-3-9"]
