"""Replicating servers converge to the same data after random faults."""

import os

import pytest
from replication.servers import StartPeer
from replication.storm import Storm
from support.tiers import RUN_ALL, SEED

SECONDS = float(os.environ.get("PYCLUSTER_STORM_SECONDS", "8"))
"""The duration per seed. `scripts/tools/storm` sets it."""
SUITE_SEEDS = [SEED, SEED + 1] if RUN_ALL else [SEED]
SEEDS = [int(seed) for seed in os.environ.get("PYCLUSTER_STORM_SEEDS", "").split()] or SUITE_SEEDS


@pytest.mark.timeout(SECONDS + 120)
@pytest.mark.parametrize("seed", SEEDS)
def test_all_servers_converge_after_random_faults(start: StartPeer, seed: int) -> None:
    Storm(start, seed).run(SECONDS)
