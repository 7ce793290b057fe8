"""The replication state that a node reports, especially after it has moved from another shard."""

from collections.abc import Sequence
from pathlib import Path
from typing import Any

import pytest
import trio
from trio.testing import wait_all_tasks_blocked
from unit.node.fake_engine import EngineStandIn

from pycluster.cluster.map.cluster_map import Incarnation
from pycluster.cluster.messages.delays import Delays
from pycluster.cluster.messages.incarnations import NodeDirective, ReplicationState
from pycluster.cluster.replication_position import MAX_REPLICA_LAG_MS, ReplicationPosition
from pycluster.cluster.shard_mode import Consistency, ShardMode
from pycluster.node import _engine
from pycluster.node.data_files.contents import Contents, StoredData, read_move_record
from pycluster.node.data_files.plan import Rules, plan
from pycluster.node.data_files.scan import scan
from pycluster.node.process.turns import TurnNotifier
from pycluster.node.replication.data_origin import DataOrigin
from pycluster.node.replication.shard_state import NO_FAILOVER_SETTING, ShardState
from pycluster.runtime import clock

SHARD, OTHER_SHARD = "5" * 40, "6" * 40
PRIMARY_RUN_ID, REPLICA_RUN_ID = "f" * 40, "a" * 40
MODE = ShardMode(consistency=Consistency.EVENTUAL, fsync_always=False)
MEMORY_INFO = {"maxmemory": "0", "used_memory": "1000", "mem_not_counted_for_evict": "0"}


class FakeEngine(EngineStandIn):
    """A fake replica engine whose link state the test controls."""

    is_aof_base_missing = False

    def __init__(self) -> None:
        self.link = "down"
        self.role = "replica"
        self.offset = 7
        self.data_version, self.shard_id = 0, ""
        self.settings = {
            "save": "3600 1",
            "persistence-default": "none",
            "eviction-protect": "",
            "appendonly": "no",
            "appendfsync": "everysec",
            "consistency": "eventual",
            "consistency-default": "eventual",
            "maxmemory-policy": "noeviction",
            "stop-writes-on-bgsave-error": "yes",
            NO_FAILOVER_SETTING: "no",
        }
        self.persistence_info = {"rdb_last_bgsave_status": "ok", "aof_last_write_status": "ok"}
        self.persistence_info |= {"write_stall_ms": "0", "disk_latency_ms": "0"}

    def config_get(self, pattern: str) -> dict[str, str]:
        return self.settings

    def info(self, *sections: str) -> dict[str, str]:
        return {**MEMORY_INFO, **self.persistence_info}

    def replication(self) -> dict[str, Any]:
        position = (self.data_version, "history", self.offset, self.shard_id)
        return {
            "role": self.role,
            "link": self.link,
            "offset": self.offset,
            "place": position,
            "needs_full_sync": False,
            "stored_keys": self.dbsize(),
            "counting": [REPLICA_RUN_ID],
        }

    def set_switchover_candidate(self, is_candidate: bool) -> None:
        pass

    def drop_promotion_record(self) -> None:
        pass

    @property
    def is_pausing_publishers(self) -> bool:
        return False

    def set_data_version(self, version: int, shard_id: str) -> None:
        self.data_version, self.shard_id = version, shard_id

    def dbsize(self) -> int:
        return 3

    def set_in_sync_replicas(self, in_sync_set: Sequence[str], next: Sequence[str] | None = None) -> None: ...

    def is_confirmed_by(self, run_ids: Sequence[str]) -> bool:
        return not run_ids

    def pause_writes(self, reason: str, *, ends_in_ms: int | None = None) -> int:
        return len(reason)

    def resume_writes(self, reason: str) -> None: ...


class FakeLink:
    linked_run_id: str | None = None

    def stand_by(self) -> None: ...


class NodeHarness:
    """One incarnation of a node, with files written at `written_ms` that may record their `shard_id`."""

    def __init__(
        self, directory: Path, written_ms: int | None, saved_shard_id: str | None = None, shard_id: str = ""
    ) -> None:
        self.engine = FakeEngine()
        position = (1, "history", 7, shard_id) if shard_id else None
        stored = None if written_ms is None else StoredData(directory / "dump.rdb", position, written_ms)
        contents = Contents(dump=stored, moves=read_move_record(directory))
        data = plan(scan(directory, {}), contents, Rules(is_member=True)).provenance
        self.origin = DataOrigin(directory, data, saved_shard_id)
        self.link = FakeLink()
        self.shard_state = ShardState(self.engine, self.link, TurnNotifier(), self.origin, written_ms)
        self.shard_state._is_loaded = True

    def report(self) -> ReplicationState:
        data = self.shard_state.replication_state()
        assert data is not None
        return data

    def assign(self, shard_id: str, *, is_primary: bool = False) -> None:
        """Assign the node to a shard. Its link to the previous primary is already down at that point."""
        self.shard_state.apply_shard_entry(1, PRIMARY_RUN_ID, ())
        self.engine.link, self.link.linked_run_id = "down", None
        self.shard_state.handle_role(shard_id, is_primary=is_primary)
        self.origin.save()

    def sync(self, run_id: str = PRIMARY_RUN_ID) -> None:
        """Complete a sync with the primary."""
        self.engine.link, self.link.linked_run_id = "up", run_id
        self.shard_state.report_state_change()
        self.origin.save()


async def test_completion_of_the_aof_is_reported(
    tmp_path: Path, nursery: trio.Nursery, autojump_clock: trio.testing.MockClock
) -> None:
    node = NodeHarness(tmp_path, None)
    nursery.start_soon(node.shard_state.run)
    await wait_all_tasks_blocked()
    node.engine.settings["appendonly"], node.engine.is_aof_base_missing = "yes", True
    assert (node.report().has_aof, node.report().is_aof_incomplete) == (True, True)
    changed = node.shard_state.changed
    await wait_all_tasks_blocked()
    assert not changed.is_set()
    node.engine.is_aof_base_missing = False
    with trio.fail_after(1):
        await changed.wait()
    assert not node.report().is_aof_incomplete


def test_data_from_a_previous_shard_is_not_reported_until_resync(tmp_path: Path) -> None:
    node = NodeHarness(tmp_path, None)
    node.assign(SHARD)
    node.sync()
    assert (node.report().keys_count, node.report().upstream_run_id) == (3, PRIMARY_RUN_ID)
    node.assign(OTHER_SHARD)
    assert node.report() == ReplicationState(mode=MODE, entry_version=1)
    node.sync()
    assert (node.report().keys_count, node.report().upstream_run_id) == (3, PRIMARY_RUN_ID)


def test_files_written_before_a_move_are_not_reported_after_a_restart(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(clock, "unix_ms", lambda: 1_000)
    node = NodeHarness(tmp_path, 500)
    for shard_id in (SHARD, OTHER_SHARD):
        node.assign(shard_id)
    assert NodeHarness(tmp_path, 900).report() == ReplicationState(mode=MODE)
    node.sync()
    assert NodeHarness(tmp_path, 900).report() == ReplicationState(mode=MODE)
    assert NodeHarness(tmp_path, 1_100).report().keys_count == 3


def test_on_disk_data_is_reported_only_for_its_own_shard(tmp_path: Path) -> None:
    node = NodeHarness(tmp_path, 1, shard_id=SHARD)
    for shard_id in (SHARD, OTHER_SHARD):
        node.assign(shard_id)
    node.sync()
    assert node.engine.shard_id == OTHER_SHARD
    late_ms = 1 << 50
    # The time at which the files were written is irrelevant.
    assert NodeHarness(tmp_path, late_ms, shard_id=SHARD).report() == ReplicationState(mode=MODE)
    assert NodeHarness(tmp_path, 1, shard_id=OTHER_SHARD).report().keys_count == 3
    # An operator has copied in a snapshot from another cluster.
    other = NodeHarness(tmp_path, 1, saved_shard_id=OTHER_SHARD, shard_id="7" * 40)
    other.assign(OTHER_SHARD)
    assert other.report().keys_count == 3
    moved_back = NodeHarness(tmp_path, 1, saved_shard_id=OTHER_SHARD, shard_id=OTHER_SHARD)
    moved_back.assign(SHARD)
    assert moved_back.report() == ReplicationState(mode=MODE, entry_version=1)
    assert NodeHarness(tmp_path, 1, shard_id=SHARD).report().keys_count == 3


def test_node_moved_while_down_reports_no_data_for_its_new_shard(tmp_path: Path) -> None:
    node = NodeHarness(tmp_path, 1, saved_shard_id=SHARD)
    node.assign(OTHER_SHARD)
    assert node.report() == ReplicationState(mode=MODE, entry_version=1)
    node.sync()
    assert node.report().keys_count == 3


def test_move_needs_no_disk_and_is_detected_after_a_crash(tmp_path: Path) -> None:
    node = NodeHarness(tmp_path, 1, saved_shard_id=SHARD, shard_id=SHARD)
    node.shard_state.handle_role(OTHER_SHARD, is_primary=False)
    assert not any(tmp_path.iterdir())
    restarted = NodeHarness(tmp_path, 1, saved_shard_id=SHARD, shard_id=SHARD)
    restarted.assign(OTHER_SHARD)
    assert restarted.report() == ReplicationState(mode=MODE, entry_version=1)


def test_origin_file_is_not_written_for_an_unmoved_node(
    tmp_path: Path,
) -> None:
    node = NodeHarness(tmp_path, None)
    node.assign(SHARD)
    node.assign(SHARD)
    assert not any(tmp_path.iterdir())
    node.assign(OTHER_SHARD, is_primary=True)
    assert node.report().keys_count == 3


def test_only_a_primary_reports_up_to_date_replicas(tmp_path: Path) -> None:
    node = NodeHarness(tmp_path, None)
    assert node.report().up_to_date_replicas == ()
    node.engine.role = "primary"
    assert node.report().up_to_date_replicas == (REPLICA_RUN_ID,)


def test_engine_and_controller_use_the_same_lag_limit() -> None:
    assert _engine.IN_SYNC_LAG_MAX_MS == MAX_REPLICA_LAG_MS


def test_only_a_changed_shard_entry_triggers_a_new_report(tmp_path: Path) -> None:
    shard_state = NodeHarness(tmp_path, None).shard_state
    shard_state.apply_shard_entry(1, PRIMARY_RUN_ID, [PRIMARY_RUN_ID])
    before = shard_state.changed
    shard_state.apply_shard_entry(1, PRIMARY_RUN_ID, [PRIMARY_RUN_ID])
    assert not before.is_set()
    shard_state.apply_shard_entry(2, PRIMARY_RUN_ID, [PRIMARY_RUN_ID])
    assert before.is_set()


def test_persistence_failures_are_reported_as_write_errors(tmp_path: Path) -> None:
    node = NodeHarness(tmp_path, None)
    assert node.report().write_error == ""
    node.engine.persistence_info["rdb_last_bgsave_status"] = "err"
    assert node.report().write_error == "it could not save its data"
    node.engine.settings["save"] = ""
    assert node.report().write_error == ""
    node.engine.persistence_info["aof_last_write_status"] = "err"
    assert node.report().write_error == "it cannot write its append-only file"


def test_disk_delays_are_reported_rounded(tmp_path: Path) -> None:
    node = NodeHarness(tmp_path, None)
    node.engine.persistence_info |= {"write_stall_ms": "2251", "disk_latency_ms": "40"}
    assert node.report().delays == Delays(write_stall_ms=2_000)


def test_nofailover_flag_is_reported(tmp_path: Path) -> None:
    node = NodeHarness(tmp_path, None)
    assert not node.report().no_failover
    node.engine.settings[NO_FAILOVER_SETTING] = "yes"
    assert node.report().no_failover


def test_data_version_advances_only_while_synced_with_the_primary(tmp_path: Path) -> None:
    node = NodeHarness(tmp_path, None)
    node.assign(SHARD)
    assert node.report().position == ReplicationPosition(version=0, replication_id="history", offset=7)
    node.sync()
    assert node.report().position.version == 1
    # The same primary continues under a later version.
    node.shard_state.apply_shard_entry(2, PRIMARY_RUN_ID, ())
    node.shard_state.handle_role(SHARD, is_primary=False)
    assert node.report().position.version == 2
    # Another node becomes primary while the link is still to the previous one.
    node.shard_state.apply_shard_entry(3, "e" * 40, ())
    node.shard_state.handle_role(SHARD, is_primary=False)
    assert node.report().position.version == 2
    node.shard_state.handle_role(SHARD, is_primary=True)
    assert node.report().position.version == 3


def test_legacy_primary_without_a_run_id_is_identified_by_address(tmp_path: Path) -> None:
    node = NodeHarness(tmp_path, None)
    node.assign(SHARD)
    node.sync(run_id="")
    assert node.report().position.version == 1


async def test_switchover_fences_a_replica_only_at_the_target_offset(tmp_path):
    node = NodeHarness(tmp_path, None)
    node.assign(SHARD)
    directive = NodeDirective(
        incarnation=Incarnation(node_id=REPLICA_RUN_ID, run_id=REPLICA_RUN_ID),
        fence_version=1,
        until_offset=9,
    )
    async with trio.open_nursery() as tasks:
        tasks.start_soon(node.shard_state.run)
        node.shard_state.handle_directive(directive)
        await wait_all_tasks_blocked()
        assert not node.shard_state.is_fenced
        node.engine.offset = 9
        node.sync()
        node.shard_state.handle_directive(directive)
        await wait_all_tasks_blocked()
        assert (node.report().fence_version, node.report().offset) == (1, 9)
        tasks.cancel_scope.cancel()


def test_moved_node_is_memory_only_once_it_is_empty(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    node = NodeHarness(tmp_path, None, OTHER_SHARD)
    node.engine.settings["save"] = ""
    node.assign(SHARD)
    assert not node.report().is_memory_only
    monkeypatch.setattr(node.engine, "dbsize", lambda: 0)
    assert node.report().is_memory_only


def test_data_is_memory_only_after_a_sync_without_persistence(tmp_path: Path) -> None:
    node = NodeHarness(tmp_path, 1)
    node.engine.settings |= {"save": "", "appendonly": "no"}
    node.assign(SHARD)
    assert not node.report().is_memory_only
    node.sync()
    assert node.report().is_memory_only
    node.engine.settings["appendonly"] = "yes"
    assert not node.report().is_memory_only


@pytest.mark.parametrize("event", ["none", "sync", "promotion", "persistence"])
def test_late_directive_does_not_discard_current_data(tmp_path: Path, event: str) -> None:
    node = NodeHarness(tmp_path, 1)
    node.shard_state.files_settings_version = 0
    node.engine.settings |= {"save": "60 1" if event == "persistence" else "", "appendonly": "no"}
    node.assign(SHARD, is_primary=event == "promotion")
    if event == "sync":
        node.sync()
    incarnation = Incarnation(node_id="1" * 40, run_id=REPLICA_RUN_ID)
    node.shard_state.handle_directive(NodeDirective(incarnation=incarnation, discards_leftovers=True))
    assert node.shard_state.discard_requested.is_set() is (event in ("none", "persistence"))
