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
    write_snapshot(tmp_path / DUMP, dump)
    for appendonly, expected in {"yes": expected_with_aof, "no": expected_without_aof}.items():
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
