"""Where a node's data must be stored before it may shut down."""

import os
from collections.abc import Callable
from typing import Any

import attrs
import pytest
import trio
from trio.testing import MockClock
from unit.node.fake_engine import EngineStandIn

from pycluster.node.process.shutdown import Shutdown, ShutdownRequest
from pycluster.node.process.turns import TurnNotifier


@attrs.define
class FakeEngine(EngineStandIn):
    """A fake engine whose saves complete immediately. With `is_full`, they fail as on a full disk."""

    role: str = "primary"
    link: str = "up"
    settings: dict[str, str] = attrs.field(factory=dict)
    is_full: bool = False
    is_loading: bool = False
    is_saving: bool = False
    is_aof_base_missing: bool = False
    is_rewriting: bool = False
    saved: list[str | None] = attrs.field(factory=list)
    """The names of the saved files; None stands for the regular snapshot file."""
    paused: list[str] = attrs.field(factory=list)

    def config_get(self, pattern: str) -> dict[str, str]:
        files = {"dir": os.devnull, "dbfilename": "dump.rdb"}
        return {"save": "", "appendonly": "no", "shutdown-timeout": "0", **files, **self.settings}

    def info(self, *sections: str) -> dict[str, str]:
        return {"aof_last_write_status": "err" if self.is_full else "ok"}

    def replication(self) -> dict[str, Any]:
        return {"role": self.role, "place": (1, "a" * 40, 42), "replicas": [], "link": self.link}

    def pause_writes(self, reason: str, *, ends_in_ms: int | None = None) -> int:
        self.paused.append(reason)
        return 42

    def resume_writes(self, reason: str) -> None:
        self.paused.clear()

    def is_replicated(self, offset: int) -> bool:
        return True

    def aof_footprint(self) -> None:
        return None

    def begin_final_rewrite(self) -> None:
        raise AssertionError("no AOF rewrite is expected in these tests")

    def begin_final_save(self, *, name: str | None = None) -> None:
        self.saved.append(name)

    def end_final_save(self) -> bool:
        return not self.is_full


@attrs.define
class FakeCluster:
    """A fake cluster in which a switchover succeeds unless `problem` is set."""

    engine: FakeEngine
    problem: str = "no replica is up to date"
    is_cluster_stopping: bool = False
    has_primary: bool = True
    is_stopping: bool = False
    restart_file_name: str | None = "restart.rdb"
    has_damaged_files: bool = False
    cache_file_name: str | None = None
    exit_notices: list[tuple[int, bool]] = attrs.field(factory=list)
    on_settle: Callable[[], None] = lambda: None

    async def switch_over(self, *, wait_for_sync: bool) -> str:
        if not self.problem:
            self.engine.role = "replica"
        return self.problem

    async def leave_in_sync_set(self) -> None:
        self.is_stopping = True

    def cancel_stop(self) -> None:
        self.is_stopping = False

    async def wait_for_stable_primary(self) -> None:
        self.on_settle()

    async def leave(self, *, offset: int, is_persisted: bool) -> None:
        self.exit_notices.append((offset, is_persisted))


def shut_down(
    engine: FakeEngine,
    cluster: FakeCluster | None,
    request: ShutdownRequest | None = None,
    clock: MockClock | None = None,
) -> bool:
    """Request a shutdown and return whether it proceeds."""
    shutdown = Shutdown(engine, TurnNotifier(), cluster)
    return trio.run(shutdown.begin, request or ShutdownRequest(), clock=clock)


def test_primary_without_a_replica_saves_a_restart_file_even_without_save_points() -> None:
    engine = FakeEngine()
    cluster = FakeCluster(engine)
    assert shut_down(engine, cluster)
    assert (engine.saved, engine.paused, cluster.exit_notices) == (
        ["restart.rdb"],
        ["shutdown"],
        [(42, True)],
    )


@pytest.mark.parametrize(("is_full", "notice"), [(False, (42, True)), (True, (79, False))])
def test_final_offset_of_a_full_stop_excludes_the_last_acknowledgement_request(is_full, notice) -> None:
    class Primary(FakeEngine):
        def replication(self) -> dict[str, Any]:
            return {**super().replication(), "place": (1, "a" * 40, 79), "replicas": [{}]}

    engine = Primary(settings={"save": "3600 1"}, is_full=is_full)
    cluster = FakeCluster(engine, is_cluster_stopping=True)
    assert shut_down(engine, cluster, ShutdownRequest(force=True))
    assert cluster.exit_notices == [notice]


async def test_stalled_save_is_not_checked_after_every_iteration(autojump_clock: MockClock) -> None:
    """Each such check would cause another iteration, which is a busy loop."""
    engine, turns = FakeEngine(is_saving=True), TurnNotifier()
    shutdown = Shutdown(engine, turns)
    async with trio.open_nursery() as tasks:
        tasks.start_soon(shutdown.begin, ShutdownRequest(save=True))
        await trio.sleep(1.05)
        observed = (engine.saved, turns.has_waiters, shutdown.may_exit.is_set())
        engine.is_saving = False
    assert observed == ([None], False, False)
    assert shutdown.may_exit.is_set()


def test_nothing_is_saved_after_a_switchover() -> None:
    engine = FakeEngine()
    cluster = FakeCluster(engine, problem="")
    assert shut_down(engine, cluster)
    assert (engine.saved, cluster.exit_notices) == ([], [(42, False)])


def test_complete_aof_needs_no_restart_file() -> None:
    engine = FakeEngine(settings={"appendonly": "yes"})
    cluster = FakeCluster(engine)
    assert shut_down(engine, cluster)
    assert (engine.saved, cluster.exit_notices) == ([], [(42, True)])


def test_save_points_cause_a_regular_snapshot_instead_of_a_restart_file() -> None:
    engine = FakeEngine(settings={"save": "3600 1"})
    cluster = FakeCluster(engine)
    assert shut_down(engine, cluster)
    assert (engine.saved, cluster.exit_notices) == ([None], [(42, True)])


def test_cluster_wide_stop_saves_nothing_without_save_points() -> None:
    engine = FakeEngine()
    assert shut_down(engine, FakeCluster(engine, is_cluster_stopping=True))
    assert engine.saved == []


def test_standalone_node_saves_nothing_without_save_points() -> None:
    engine = FakeEngine()
    assert shut_down(engine, None)
    assert engine.saved == []


def test_aof_write_error_prevents_the_shutdown_unless_nosave() -> None:
    engine = FakeEngine(settings={"appendonly": "yes"}, is_full=True)
    assert not shut_down(engine, None)
    assert not shut_down(engine, FakeCluster(engine, is_cluster_stopping=True))
    assert shut_down(engine, None, ShutdownRequest(save=False))


def test_nosave_skips_the_restart_file() -> None:
    engine = FakeEngine()
    cluster = FakeCluster(engine)
    assert shut_down(engine, cluster, ShutdownRequest(save=False))
    assert (engine.saved, cluster.exit_notices) == ([], [(42, False)])


def test_shutdown_now_skips_the_switchover_and_saves_a_restart_file() -> None:
    engine = FakeEngine()
    cluster = FakeCluster(engine, problem="")
    assert shut_down(engine, cluster, ShutdownRequest(now=True))
    assert (engine.role, engine.saved, cluster.exit_notices) == ("primary", ["restart.rdb"], [(42, True)])


@pytest.mark.parametrize("settings", [{}, {"appendonly": "yes"}, {"save": "3600 1"}])
def test_shutdown_is_refused_unless_forced_if_both_switchover_and_save_fail(settings: dict[str, str]) -> None:
    engine = FakeEngine(settings=settings, is_full=True)
    cluster = FakeCluster(engine)
    assert not shut_down(engine, cluster)
    assert (cluster.exit_notices, engine.paused) == ([], [])
    assert shut_down(engine, cluster, ShutdownRequest(force=True))
    assert cluster.exit_notices == [(42, False)]


@pytest.mark.parametrize("role", ["primary", "replica"])
def test_failed_save_is_tolerated_if_the_current_primary_has_all_data(role: str) -> None:
    engine = FakeEngine(role=role, settings={"save": "3600 1"}, is_full=True)
    cluster = FakeCluster(engine, problem="")
    assert shut_down(engine, cluster, clock=MockClock(autojump_threshold=0))
    assert cluster.exit_notices == [(42, False)]
    assert not shut_down(engine, cluster, ShutdownRequest(save=True), clock=MockClock(autojump_threshold=0))
    assert not shut_down(
        engine, attrs.evolve(cluster, is_cluster_stopping=True), clock=MockClock(autojump_threshold=0)
    )
    engine.link = "down"
    assert not shut_down(engine, cluster, clock=MockClock(autojump_threshold=0))


def test_replica_promoted_during_its_shutdown_saves_a_restart_file() -> None:
    engine = FakeEngine(role="replica")
    settle_actions = iter([lambda: None, lambda: setattr(engine, "role", "primary")])
    cluster = FakeCluster(engine, on_settle=lambda: next(settle_actions, lambda: None)())
    assert shut_down(engine, cluster)
    assert (engine.saved, cluster.exit_notices) == (["restart.rdb"], [(42, True)])


def test_node_that_is_promoted_after_each_switchover_saves_a_restart_file() -> None:
    engine = FakeEngine()
    cluster = FakeCluster(engine, problem="", on_settle=lambda: setattr(engine, "role", "primary"))
    assert shut_down(engine, cluster)
    assert (engine.saved, cluster.exit_notices) == (["restart.rdb"], [(42, True)])


def test_replica_of_a_shard_without_a_primary_saves_a_restart_file() -> None:
    engine = FakeEngine(role="replica")
    assert shut_down(engine, FakeCluster(engine, has_primary=False))
    assert engine.saved == ["restart.rdb"]


def test_loading_node_does_not_overwrite_its_files() -> None:
    engine = FakeEngine(is_loading=True, settings={"save": "3600 1"})
    assert shut_down(engine, FakeCluster(engine))
    assert engine.saved == []


@pytest.mark.parametrize("is_full", [False, True])
def test_stopping_replica_leaves_the_in_sync_set_unless_it_keeps_running(is_full: bool) -> None:
    engine = FakeEngine(role="replica", is_full=is_full)
    cluster = FakeCluster(engine)
    assert shut_down(engine, cluster, ShutdownRequest(save=True)) is not is_full
    assert cluster.is_stopping is not is_full
