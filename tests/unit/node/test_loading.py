"""Scans real files and applies the plan. `test_data_file_plan.py` has the rules."""

from pathlib import Path
from typing import TYPE_CHECKING

import attrs
import pytest
from unit.node.fake_engine import EngineStandIn

from pycluster.node.data_files.apply import prepare_files
from pycluster.node.file_names import RESTART_FILE_NAME

if TYPE_CHECKING:
    from pycluster.node._engine import ReplicationPosition, StoredAof

SHARD, FORMER_SHARD = "5" * 40, "6" * 40
FIRST, SECOND = "a" * 40, "b" * 40
DUMP = "dump.rdb"


@attrs.define
class FakeEngine(EngineStandIn):
    """A fake engine with settings and an optional AOF."""

    appendonly: str = "no"
    stored: StoredAof | None = None
    save: str = ""

    def config_get(self, pattern: str) -> dict[str, str]:
        return {
            "appendonly": self.appendonly,
            "dbfilename": DUMP,
            "appenddirname": "appendonlydir",
            "appendfilename": "appendonly.aof",
            "save": self.save,
        }

    def stored_aof(self) -> StoredAof | None:
        return self.stored


def write_snapshot(path: Path, position: ReplicationPosition | None) -> None:
    """Write an empty RDB file with this replication position."""
    text = b"" if position is None else ":".join(map(str, position)).encode()
    field = b"\xfa\x0fpycluster-place\x40%c%b" % (len(text), text) if text else b""
    path.write_bytes(b"REDIS0010" + field + b"\xff" + bytes(8))


def test_only_a_cluster_member_loads_the_restart_file(tmp_path: Path) -> None:
    assert prepare_files(FakeEngine(), tmp_path, is_member=True).load is None
    write_snapshot(tmp_path / DUMP, (3, FIRST, 9, SHARD))
    write_snapshot(tmp_path / RESTART_FILE_NAME, (3, FIRST, 9, SHARD))
    found = [prepare_files(FakeEngine(), tmp_path, is_member=each).load for each in (True, False)]
    assert [each and each.name for each in found] == [RESTART_FILE_NAME, DUMP]


def write_aof(directory: Path, *, is_listed: bool = True) -> Path:
    """Write an AOF of one file, and return that file."""
    file = directory / "appendonlydir" / "appendonly.aof.1.incr.aof"
    file.parent.mkdir(exist_ok=True)
    file.write_bytes(b"*1\r\n$4\r\nPING\r\n")
    if is_listed:
        file.with_name("appendonly.aof.manifest").write_text(f"file {file.name} seq 1 type i\n")
    return file


def set_aside_names(directory: Path) -> list[str]:
    paths = (*directory.glob("*.set-aside-*"), *directory.glob("*.set-aside-*/*"))
    return sorted(str(path.relative_to(directory)) for path in paths if path.is_file())


def test_aof_that_a_snapshot_replaces_is_set_aside_within_a_limit(tmp_path: Path) -> None:
    write_snapshot(tmp_path / DUMP, (3, FIRST, 9, SHARD))
    for _ in range(5):
        engine = FakeEngine("yes", {"files": [write_aof(tmp_path)], "place": (3, FIRST, 8, SHARD)})
        prepare_files(engine, tmp_path, is_member=False)
    assert set_aside_names(tmp_path) == [
        f"appendonlydir.set-aside-{number}/appendonly.aof.{suffix}"
        for number in (3, 4, 5)
        for suffix in ("1.incr.aof", "manifest")
    ]


def test_aof_without_a_manifest_is_set_aside_but_not_that_of_another_node(tmp_path: Path) -> None:
    file = write_aof(tmp_path, is_listed=False)
    file.with_name("other.aof.1.incr.aof").write_bytes(b"*")
    assert prepare_files(FakeEngine("yes"), tmp_path, is_member=False).load is None
    assert set_aside_names(tmp_path) == [f"appendonlydir.set-aside-1/{file.name}"]


@pytest.mark.parametrize(
    ("position", "is_set_aside"),
    [(None, True), ((1, SECOND, 1, "7" * 40), True), ((1, SECOND, 1, SHARD), False)],
    ids=["other-server", "other-cluster", "older"],
)
def test_unknown_snapshot_that_the_next_save_would_overwrite_is_set_aside(
    tmp_path: Path, position: ReplicationPosition | None, *, is_set_aside: bool
) -> None:
    write_snapshot(tmp_path / DUMP, position)
    engine = FakeEngine("yes", {"files": [write_aof(tmp_path)], "place": (3, FIRST, 8, SHARD)})
    prepare_files(engine, tmp_path, is_member=True)
    assert set_aside_names(tmp_path) == [f"{DUMP}.set-aside-1"] * is_set_aside


@pytest.mark.parametrize(("commands", "kept"), [(b"", 0), (b"PING\r\n", 0), (b"QUIT\r\n", 2)])
def test_interrupted_rewrite_is_deleted_unless_its_log_has_other_commands(
    tmp_path: Path, commands: bytes, kept: int
) -> None:
    file = write_aof(tmp_path)
    write_snapshot(base := file.with_name("appendonly.aof.1.base.rdb"), (3, FIRST, 7, SHARD))
    file.with_name("appendonly.aof.2.incr.aof").write_bytes(commands)
    engine = FakeEngine("yes", {"files": [file], "place": (3, FIRST, 8, SHARD)})
    prepare_files(engine, tmp_path, is_member=True)
    assert (file.exists(), base.exists(), len(set_aside_names(tmp_path))) == (True, False, kept)
