"""A primary that is shutting down keeps serving while a replica syncs, and then switches over."""

from math import inf
from pathlib import Path
from typing import Any

import attrs
import pytest
import trio
from unit.node.fake_engine import EngineStandIn

from pycluster.cluster.controller.switchover import SwitchoverOutcome
from pycluster.cluster.map.cluster_map import Incarnation
from pycluster.cluster.messages.incarnations import CleanShutdown, FinalPosition
from pycluster.node.member.bus_link import BUS_DISCONNECTED_ERROR
from pycluster.node.member.shutdown_coordinator import (
    CATCH_UP_TIMEOUT_S,
    COORDINATOR_TIMEOUT_S,
    REDIRECT_QUIET_S,
    REDIRECT_TIMEOUT_S,
    REPLICA_SYNC_TIMEOUT_S,
    ShutdownCoordinator,
)
from pycluster.runtime.lifecycle.shutdown_marker import create_shutdown_marker
from pycluster.shared_state.final_positions import FINAL_POSITIONS_DIRECTORY_NAME, load_final_position

LOADING, NO_REPLICA = SwitchoverOutcome.LOADING.value, SwitchoverOutcome.NO_REPLICA.value
INCARNATION = Incarnation(node_id="b" * 40, run_id="c" * 40)
INDEXING: str = SwitchoverOutcome.INDEXING.value
STALLED: str = SwitchoverOutcome.INDEXING_STALLED.value


@attrs.define
class FakeShard(EngineStandIn):
    """A fake engine, bus link and shard state, in which a replica loads its files, syncs, and then is in
    sync.
    """

    load_s: float = 0
    sync_s: float = 0
    catches_up: bool = True
    has_damaged_files: bool = False
    has_up_to_date_replica: bool = False
    """Whether the node has an up-to-date replica, regardless of the coordinator's answers."""
    redirects_until_s: float = 0
    outage: str = ""
    """The error of every request in the first `outage_s` seconds."""
    outage_s: float = 0
    indexed_at_s: float = 0
    stalls_at_s: float = inf
    has_settings_at_s: float = 0
    demoted_at_s: float = inf
    is_settled: bool = True
    is_awaited: bool = False
    is_stopping: bool = False
    states: list[str] = attrs.field(factory=list)
    changed: trio.Event = attrs.field(factory=trio.Event)
    started_s: float = attrs.field(factory=trio.current_time)

    @property
    def now_s(self) -> float:
        return trio.current_time() - self.started_s

    def replication(self) -> dict[str, Any]:
        state = {
            "role": "primary" if self.now_s < self.demoted_at_s else "replica",
            "place": (1, "f" * 40, 7, 0),
        }
        if self.has_up_to_date_replica:
            return state | {"replicas": [{"state": "online"}], "counting": ["a" * 40]}
        is_syncing = self.now_s >= self.load_s and self.sync_s
        return state | {"replicas": [{"state": "send_bulk"}] if is_syncing else [], "counting": []}

    def info(self, *sections: str) -> dict[str, str]:
        assert sections == ("errorstats",)
        redirects = round(min(self.now_s, self.redirects_until_s) * 1_000)
        return {"errorstat_MOVED": f"count={redirects}"} if redirects else {}

    def set_stopping(self, is_stopping: bool) -> None:
        self.is_stopping = is_stopping

    def set_failover_state(self, state: str) -> None:
        self.states.append(state)

    async def switch_over(self, *, promote_self: bool, needs_indexes: bool) -> str:
        assert not promote_self
        assert self.now_s < self.demoted_at_s
        if self.now_s < self.outage_s:
            return self.outage
        if self.now_s < self.load_s:
            return LOADING
        if needs_indexes and self.now_s < self.has_settings_at_s:
            return SwitchoverOutcome.OUTDATED_SETTINGS.value
        if needs_indexes and self.now_s < self.indexed_at_s:
            is_stalled = self.now_s >= self.stalls_at_s
            return STALLED if is_stalled else INDEXING
        return "" if self.catches_up and self.now_s >= self.load_s + self.sync_s else NO_REPLICA

    async def leave(self, exit_notice: CleanShutdown) -> None:
        """Drop the notice, as a link without a bus does."""


def coordinator_for(shard: FakeShard, path: Path) -> ShutdownCoordinator:
    return ShutdownCoordinator(shard, shard, shard, path, INCARNATION)


async def test_shutdown_waits_for_a_replica_that_loads_and_syncs(
    tmp_path: Path, autojump_clock: trio.testing.MockClock
) -> None:
    shard = FakeShard(load_s=15, sync_s=10)
    assert await coordinator_for(shard, tmp_path).switch_over(wait_for_sync=True) == ""
    assert 25 <= shard.now_s < 26
    assert shard.states == ["waiting-for-sync", "no-failover"]


@pytest.mark.parametrize(
    ("shard", "wait_for_sync", "expected_wait_s"),
    [
        ({"indexed_at_s": 20}, True, 20),
        ({"indexed_at_s": inf}, True, REPLICA_SYNC_TIMEOUT_S),
        ({"indexed_at_s": inf, "stalls_at_s": 7}, True, 7),
        ({"indexed_at_s": inf}, False, 0),
    ],
)
async def test_shutdown_waits_for_search_indexes_for_a_limited_time_and_then_switches_over(
    shard: dict[str, Any],
    wait_for_sync: bool,
    expected_wait_s: float,
    tmp_path: Path,
    autojump_clock: trio.testing.MockClock,
) -> None:
    fake = FakeShard(**shard)
    assert await coordinator_for(fake, tmp_path).switch_over(wait_for_sync=wait_for_sync) == ""
    assert expected_wait_s <= fake.now_s < expected_wait_s + 1


@pytest.mark.parametrize(("has_settings_at_s", "expected_s"), [(3, 3), (inf, 5)])
async def test_shutdown_waits_briefly_for_the_settings_of_a_replica(
    tmp_path: Path, autojump_clock: trio.testing.MockClock, has_settings_at_s: float, expected_s: float
) -> None:
    shard = FakeShard(has_settings_at_s=has_settings_at_s)
    assert await coordinator_for(shard, tmp_path).switch_over(wait_for_sync=True) == ""
    assert expected_s <= shard.now_s < expected_s + 1


@pytest.mark.parametrize(("rewrite_s", "expected_s"), [(20, 20), (inf, REPLICA_SYNC_TIMEOUT_S)])
async def test_shutdown_waits_for_the_aof_of_a_replica_and_never_switches_over_without_it(
    tmp_path: Path, autojump_clock: trio.testing.MockClock, rewrite_s: float, expected_s: float
) -> None:
    shard = FakeShard(outage=SwitchoverOutcome.INCOMPLETE_AOF.value, outage_s=rewrite_s)
    problem = await coordinator_for(shard, tmp_path).switch_over(wait_for_sync=True)
    assert problem == (shard.outage if rewrite_s == inf else "")
    assert expected_s <= shard.now_s < expected_s + 1


async def test_shutdown_retries_until_the_coordinator_knows_of_an_up_to_date_replica(
    tmp_path: Path, autojump_clock: trio.testing.MockClock
) -> None:
    shard = FakeShard(sync_s=0.25, has_up_to_date_replica=True)
    assert await coordinator_for(shard, tmp_path).switch_over(wait_for_sync=True) == ""
    assert shard.now_s < 0.5


@pytest.mark.parametrize(
    ("redirects_until_s", "expected_wait_s"),
    [(0, REDIRECT_QUIET_S), (0.25, 0.3 + REDIRECT_QUIET_S), (1_000, REDIRECT_TIMEOUT_S)],
)
async def test_former_primary_keeps_running_while_it_redirects_clients(
    redirects_until_s: float, expected_wait_s: float, tmp_path: Path, autojump_clock: trio.testing.MockClock
) -> None:
    shard = FakeShard(redirects_until_s=redirects_until_s)
    assert await coordinator_for(shard, tmp_path).switch_over(wait_for_sync=True) == ""
    assert shard.now_s == pytest.approx(expected_wait_s)


@pytest.mark.parametrize(
    ("shard", "expected_wait_s"),
    [
        ({"load_s": 1_000}, REPLICA_SYNC_TIMEOUT_S),
        ({"sync_s": 1_000}, REPLICA_SYNC_TIMEOUT_S),
        # The replica has loaded its files but never connects.
        ({"load_s": 5, "catches_up": False}, 5 + CATCH_UP_TIMEOUT_S),
        ({"catches_up": False}, 0),
        ({"catches_up": False, "has_up_to_date_replica": True}, CATCH_UP_TIMEOUT_S),
    ],
)
async def test_wait_for_a_replica_is_bounded(
    shard: dict[str, Any], expected_wait_s: float, tmp_path: Path, autojump_clock: trio.testing.MockClock
) -> None:
    fake = FakeShard(**shard)
    assert await coordinator_for(fake, tmp_path).switch_over(wait_for_sync=True) in (LOADING, NO_REPLICA)
    assert expected_wait_s <= fake.now_s < expected_wait_s + 0.5


async def test_shutdown_skips_the_replica_wait_if_unrequested_or_cluster_wide(
    tmp_path: Path, autojump_clock: trio.testing.MockClock
) -> None:
    shard = FakeShard(load_s=15)
    assert await coordinator_for(shard, tmp_path).switch_over(wait_for_sync=False) == LOADING
    create_shutdown_marker(tmp_path)
    assert await coordinator_for(shard, tmp_path).switch_over(wait_for_sync=True) == LOADING
    assert (shard.now_s, shard.states) == (0, [])


async def test_switchover_fails_quickly_without_a_bus_or_a_replica(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, autojump_clock: trio.testing.MockClock
) -> None:
    async def disconnected(*, promote_self: bool, needs_indexes: bool) -> str:
        return BUS_DISCONNECTED_ERROR

    shard = FakeShard()
    monkeypatch.setattr(FakeShard, "switch_over", staticmethod(disconnected))
    assert await coordinator_for(shard, tmp_path).switch_over(wait_for_sync=True) == BUS_DISCONNECTED_ERROR
    assert shard.now_s < 1


@pytest.mark.parametrize("wait_for_sync", [True, False])
@pytest.mark.parametrize(
    "outage",
    [
        BUS_DISCONNECTED_ERROR,
        "cannot reach the coordinator: refused",
        SwitchoverOutcome.COORDINATOR_REPLACED.value,
    ],
)
async def test_switchover_is_retried_during_a_short_outage_of_the_coordinator(
    outage: str, wait_for_sync: bool, tmp_path: Path, autojump_clock: trio.testing.MockClock
) -> None:
    short = FakeShard(has_up_to_date_replica=True, outage=outage, outage_s=3)
    assert await coordinator_for(short, tmp_path).switch_over(wait_for_sync=wait_for_sync) == ""
    assert 3 <= short.now_s < 4
    endless = FakeShard(has_up_to_date_replica=True, outage=outage, outage_s=inf)
    assert await coordinator_for(endless, tmp_path).switch_over(wait_for_sync=wait_for_sync) == outage
    assert COORDINATOR_TIMEOUT_S <= endless.now_s < COORDINATOR_TIMEOUT_S + 1


async def test_switchover_with_a_lost_reply_is_not_repeated(
    tmp_path: Path, autojump_clock: trio.testing.MockClock
) -> None:
    shard = FakeShard(
        has_up_to_date_replica=True, outage=BUS_DISCONNECTED_ERROR, outage_s=inf, demoted_at_s=0.2
    )
    assert await coordinator_for(shard, tmp_path).switch_over(wait_for_sync=True) == ""


async def test_final_position_is_saved_only_if_the_data_is(tmp_path: Path) -> None:
    coordinator = coordinator_for(FakeShard(), tmp_path)
    await coordinator.leave(offset=7, is_persisted=False)
    assert load_final_position(tmp_path, INCARNATION.node_id) is None
    await coordinator.leave(offset=7, is_persisted=True)
    assert load_final_position(tmp_path, INCARNATION.node_id) == FinalPosition(
        incarnation=INCARNATION, replication_id="f" * 40, offset=7, up_to_date_offset=7, is_persisted=True
    )


async def test_full_stop_saves_no_final_position(tmp_path: Path) -> None:
    create_shutdown_marker(tmp_path)
    await coordinator_for(FakeShard(), tmp_path).leave(offset=7, is_persisted=True)
    assert load_final_position(tmp_path, INCARNATION.node_id) is None


@pytest.mark.parametrize("content", [b"", b"\xff", b"[]", b'{"offset": -1}'])
async def test_damaged_final_position_is_ignored_with_a_warning(
    content: bytes, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    await coordinator_for(FakeShard(), tmp_path).leave(offset=7, is_persisted=True)
    (path,) = (tmp_path / FINAL_POSITIONS_DIRECTORY_NAME).iterdir()
    path.write_bytes(content)
    assert load_final_position(tmp_path, INCARNATION.node_id) is None
    assert path.name in caplog.text
