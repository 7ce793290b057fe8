"""When the restart file, which a node saves for its next incarnation, is deleted."""

from pathlib import Path
from typing import Any

import attrs
import pytest
import trio
from trio.testing import wait_all_tasks_blocked
from unit.node.fake_engine import EngineStandIn
from unit.node.test_loading import FIRST, SHARD, write_snapshot

from pycluster.node._engine import rdb_position
from pycluster.node.process.restart_file import RestartFile
from pycluster.node.process.turns import TurnNotifier


@attrs.define
class FakeEngine(EngineStandIn):
    """A fake engine that has just loaded its files."""

    settings: dict[str, str] = attrs.field(factory=dict)
    state: dict[str, Any] = attrs.field(factory=lambda: {"role": "replica", "link": "down"})
    is_aof_base_missing: bool = False

    def config_get(self, pattern: str) -> dict[str, str]:
        return {"save": "", "appendonly": "no", "dbfilename": "dump.rdb", **self.settings}

    def replication(self) -> dict[str, Any]:
        return self.state


class FakeShardState:
    """A fake shard state."""

    def __init__(self) -> None:
        self.changed = trio.Event()


def names(directory: Path) -> list[str]:
    """Return the names of the files in `directory`."""
    return [path.name for path in directory.iterdir()]


@pytest.mark.parametrize(
    ("settings", "state", "remaining"),
    [
        ({}, {"role": "primary"}, []),
        ({}, {"role": "replica", "link": "up"}, []),
        ({"save": "3600 1"}, {"role": "primary"}, ["dump.rdb"]),
        ({"save": "3600 1"}, {"role": "replica", "link": "up"}, []),
        ({"appendonly": "yes"}, {"role": "primary"}, ["restart.rdb"]),
    ],
)
async def test_restart_file_is_kept_until_the_data_is_stored_elsewhere(
    settings: dict[str, str], state: dict[str, Any], remaining: list[str], tmp_path: Path
) -> None:
    (tmp_path / "restart.rdb").write_bytes(b"")
    engine, shard_state, turns = (
        FakeEngine(settings, is_aof_base_missing=True),
        FakeShardState(),
        TurnNotifier(),
    )
    async with trio.open_nursery() as tasks:
        tasks.start_soon(RestartFile(tmp_path, engine, shard_state, turns).run)
        await wait_all_tasks_blocked()
        assert names(tmp_path) == ["restart.rdb"]
        engine.state = state
        shard_state.changed.set()
        await wait_all_tasks_blocked()
        assert names(tmp_path) == remaining
        engine.is_aof_base_missing = False
        turns.notify()
    assert "restart.rdb" not in names(tmp_path)


async def test_older_shutdown_file_does_not_replace_the_regular_snapshot(tmp_path: Path) -> None:
    write_snapshot(tmp_path / "shutdown.rdb", (3, FIRST, 8, SHARD))
    write_snapshot(tmp_path / "dump.rdb", (3, FIRST, 9, SHARD))
    engine = FakeEngine({"save": "3600 1"}, {"role": "primary"})
    await RestartFile(tmp_path, engine, FakeShardState(), TurnNotifier()).run()
    assert (names(tmp_path), rdb_position(tmp_path / "dump.rdb")) == (["dump.rdb"], (3, FIRST, 9, SHARD))
