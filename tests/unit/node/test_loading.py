"""Which of the files in its directory a node loads."""

from pathlib import Path
from typing import TYPE_CHECKING

import attrs
import pytest
from unit.node.fake_engine import EngineStandIn

from pycluster.node.file_names import RESTART_FILE_NAME
from pycluster.node.process import loading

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


@pytest.mark.parametrize(
    ("dump", "aof", "expected_with_aof", "expected_without_aof"),
    [
        # With the same replication id, the higher offset wins regardless of the settings.
        ((3, FIRST, 9, SHARD), (3, FIRST, 8, SHARD), DUMP, DUMP),
        ((3, FIRST, 8, SHARD), (3, FIRST, 9, SHARD), loading.AOF_DISPLAY_NAME, loading.AOF_DISPLAY_NAME),
        # A newer data version wins even with a lower offset.
        ((4, SECOND, 1, SHARD), (3, FIRST, 9, SHARD), DUMP, DUMP),
        # If the positions are not comparable, `appendonly` decides.
        ((0, SECOND, 9, ""), (3, FIRST, 1, SHARD), loading.AOF_DISPLAY_NAME, DUMP),
        (None, (3, FIRST, 1, SHARD), loading.AOF_DISPLAY_NAME, DUMP),
        ((3, FIRST, 1, SHARD), None, loading.AOF_DISPLAY_NAME, DUMP),
        # The snapshot is from a shard that the node has left.
        (
            (9, SECOND, 9, FORMER_SHARD),
            (3, FIRST, 1, SHARD),
            loading.AOF_DISPLAY_NAME,
            loading.AOF_DISPLAY_NAME,
        ),
    ],
)
def test_the_latest_data_is_loaded(
    tmp_path: Path,
    dump: ReplicationPosition | None,
    aof: ReplicationPosition | None,
    expected_with_aof: str,
    expected_without_aof: str,
) -> None:
    for appendonly, expected in {"yes": expected_with_aof, "no": expected_without_aof}.items():
        write_snapshot(tmp_path / DUMP, dump)
        engine = FakeEngine(appendonly, {"files": [], "place": aof})
        found = loading.find_stored_data(engine, tmp_path, is_member=True, former_shards={FORMER_SHARD})
        assert found is not None
        assert found.name == expected


def test_only_a_cluster_member_loads_the_restart_file(tmp_path: Path) -> None:
    assert loading.find_stored_data(FakeEngine(), tmp_path) is None
    write_snapshot(tmp_path / DUMP, (3, FIRST, 9, SHARD))
    write_snapshot(tmp_path / RESTART_FILE_NAME, (3, FIRST, 9, SHARD))
    found = [
        loading.find_stored_data(FakeEngine(), tmp_path, is_member=is_member) for is_member in (True, False)
    ]
    assert [each and each.name for each in found] == [RESTART_FILE_NAME, DUMP]
    # A stale restart file that could not be deleted loses to a newer snapshot.
    write_snapshot(tmp_path / DUMP, (3, FIRST, 10, SHARD))
    last = loading.find_stored_data(FakeEngine(), tmp_path, is_member=True)
    assert last is not None
    assert last.name == DUMP


def test_data_from_a_former_shard_is_loaded_as_a_last_resort(tmp_path: Path) -> None:
    write_snapshot(tmp_path / DUMP, (3, FIRST, 9, FORMER_SHARD))
    found = loading.find_stored_data(FakeEngine(), tmp_path, is_member=True, former_shards={FORMER_SHARD})
    assert found is not None
    assert found.shard_id == FORMER_SHARD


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
        loading.find_stored_data(engine, tmp_path)
    assert set_aside_names(tmp_path) == [
        f"appendonlydir.set-aside-{number}/appendonly.aof.{suffix}"
        for number in (3, 4, 5)
        for suffix in ("1.incr.aof", "manifest")
    ]


def test_aof_without_a_manifest_is_set_aside_but_not_that_of_another_node(tmp_path: Path) -> None:
    file = write_aof(tmp_path, is_listed=False)
    file.with_name("other.aof.1.incr.aof").write_bytes(b"*")
    assert loading.find_stored_data(FakeEngine("yes"), tmp_path) is None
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
    loading.find_stored_data(engine, tmp_path, is_member=True)
    assert set_aside_names(tmp_path) == [f"{DUMP}.set-aside-1"] * is_set_aside
