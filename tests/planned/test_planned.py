"""Planned operations on a degraded cluster lose no data. `scripts/tools/storm` runs many more plans."""

from pathlib import Path

import pytest
from planned.plans import Plan
from planned.runner import run_plan

PLANS = {
    "a setting change restarts nodes without replicas": "1x0/nosave/whole+up-restarting",
    "a primary exits while its replica syncs": (
        "1x1/nosave/syncing+restart-primary/syncing+sigterm-primary/syncing+shutdown"
    ),
    "a value exceeds the replica output buffer": "1x1/nosave/cut+nothing/whole+kill-primary",
    "the power fails during a replica's AOF rewrite": "1x1/aof/whole+power-cut-in-rewrite",
    "the acknowledging nodes are killed and a third lags": "1x2/ackalways/whole+kill-who-confirmed",
    "the target primary is killed after a migration": "2x1/nosave/whole+move-here-kill",
    "the power fails after FLUSHALL with a replica down": "1x1/aof/syncing+flush-power-cut",
}


@pytest.mark.gate_cases(
    "a primary exits while its replica syncs", "the acknowledging nodes are killed and a third lags"
)
@pytest.mark.parametrize("plan", PLANS.values(), ids=PLANS)
def test_acknowledged_writes_survive_scripted_faults(plan: str, tmp_path: Path) -> None:
    run_plan(Plan.parse(plan), tmp_path)
