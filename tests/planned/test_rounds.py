"""A few rounds of `scripts/tools/storm --rounds`."""

from pathlib import Path

import pytest
from planned.rounds import FAULTS, PERSISTENCE, Rounds
from support.tiers import RUN_ALL

QUICK_FAULTS = {
    "snapshots": ("kill-stalled-replica", "migrate", "down-up"),
    "aof": ("kill-stalled-replica", "restart-primary", "kill-primary"),
}


@pytest.mark.timeout(600)
@pytest.mark.gate_cases("aof")
@pytest.mark.parametrize("persistence", PERSISTENCE)
def test_replicas_equal_their_primaries_after_kills_and_restarts(persistence: str, tmp_path: Path) -> None:
    rounds = Rounds(tmp_path, seed="1")
    with rounds.running(persistence):
        for fault in FAULTS if RUN_ALL else QUICK_FAULTS[persistence]:
            rounds.play(fault)
