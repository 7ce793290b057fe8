"""Runs every scripted scenario of :mod:`simulation.scenarios`."""

import pytest
from simulation.scenarios import SCENARIOS
from support.tiers import RUN_ALL


@pytest.mark.parametrize("scenario", SCENARIOS, ids=lambda scenario: scenario.__name__)
def test_invariants_hold_in_scenario(scenario):
    for seed in (1, 2) if RUN_ALL else (1,):
        scenario(seed)
