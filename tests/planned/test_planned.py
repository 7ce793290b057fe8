"""Planned operations on a degraded cluster lose no data. `scripts/storm` runs many more plans."""

from pathlib import Path

import pytest
from planned.plans import Plan
from planned.runs import play

PLANS = {
    "a setting restarts nodes that have no copy": "1x0/nosave/whole+up-restarting",
    "a primary ends while its replica syncs": (
        "1x1/nosave/syncing+restart-primary/syncing+sigterm-primary/syncing+shutdown"
    ),
    "a value is larger than a replica's buffer": "1x1/nosave/cut+nothing/whole+kill-primary",
    "the power fails while a replica makes a new append-only file": "1x1/aof/whole+power-cut-in-rewrite",
    "those that confirmed are killed, and a third is behind": "1x2/ackalways/whole+kill-who-confirmed",
    "slots have moved, and their new primary is killed": "2x1/nosave/whole+move-here-kill",
    "all is deleted before the power fails, and a replica is off": "1x1/aof/syncing+flush-power-cut",
}


@pytest.mark.parametrize("plan", PLANS.values(), ids=PLANS)
def test_what_was_confirmed_is_kept_when(plan: str, tmp_path: Path) -> None:
    play(Plan.parse(plan), tmp_path)
