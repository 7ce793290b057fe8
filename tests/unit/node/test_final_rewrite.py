"""What a stopping node does with its AOF."""

from typing import TYPE_CHECKING

import pytest

from pycluster.node.process.final_rewrite import StopPlan, plan_stop

if TYPE_CHECKING:
    from pycluster.node._engine import AofFootprint

MIB = 1 << 20


def footprint(
    *, base: int = 0, log: int = 0, snapshot: int | None = None, free: int | None = None, replay_ms: int = 0
) -> AofFootprint:
    return {
        "base_bytes": base,
        "log_bytes": log,
        "snapshot_bytes": base if snapshot is None else snapshot,
        "free_bytes": free,
        "replay_ms": replay_ms,
    }


@pytest.mark.parametrize(
    ("aof", "saves_snapshot", "plan"),
    [
        pytest.param(footprint(log=MIB - 1), True, StopPlan.KEEP, id="small"),
        pytest.param(footprint(log=MIB), False, StopPlan.REWRITE, id="large log"),
        pytest.param(footprint(base=9 * MIB, log=99), False, StopPlan.KEEP, id="large base"),
        pytest.param(footprint(base=9 * MIB, log=99), True, StopPlan.REWRITE, id="large base and snapshot"),
        pytest.param(footprint(base=9 * MIB, log=99, snapshot=MIB), True, StopPlan.KEEP, id="flushed"),
        pytest.param(footprint(log=99, replay_ms=500), False, StopPlan.ADD_SNAPSHOT, id="slow"),
        pytest.param(footprint(base=9 * MIB, replay_ms=500), False, StopPlan.REWRITE, id="slow, large base"),
        pytest.param(footprint(base=9 * MIB, log=MIB, free=MIB), False, StopPlan.KEEP, id="no space"),
    ],
)
def test_full_stop_leaves_one_copy_that_loads_quickly(
    aof: AofFootprint, plan: StopPlan, *, saves_snapshot: bool
) -> None:
    assert plan_stop(aof, saves_snapshot=saves_snapshot, is_full_stop=True) is plan


def test_restart_rewrites_a_small_log_that_is_slow_to_replay() -> None:
    aof = footprint(log=99, replay_ms=500)
    assert plan_stop(aof, saves_snapshot=False, is_full_stop=False) is StopPlan.REWRITE
