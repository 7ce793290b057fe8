"""Mutation tests of the invariants: disabling any one rule of the protocol must cause a violation."""

import pytest
from simulation.invariants import BrokenRuleError
from simulation.mutant import Mutant
from simulation.mutants import MUTANTS

TRIES = 100


@pytest.mark.parametrize("mutant", MUTANTS, ids=lambda mutant: mutant.name.replace(" ", "-"))
def test_mutant_violates_an_invariant(mutant):
    assert any(breaks(mutant, seed) for seed in range(mutant.seed, mutant.seed + TRIES))


def breaks(mutant: Mutant, seed: int) -> bool:
    try:
        mutant.run(seed)
    except BrokenRuleError:
        return True
    return False
