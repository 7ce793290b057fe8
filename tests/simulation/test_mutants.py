"""Mutation tests of the invariants: disabling any one rule of the protocol must cause a violation."""

import pytest
from simulation.invariants import InvariantViolationError
from simulation.mutant import Mutant
from simulation.mutants import MUTANTS

SEEDS_MAX = 100


@pytest.mark.extended
@pytest.mark.parametrize("mutant", MUTANTS, ids=lambda mutant: mutant.name.replace(" ", "-"))
def test_mutant_violates_an_invariant(mutant):
    assert any(is_caught(mutant, seed) for seed in range(mutant.seed, mutant.seed + SEEDS_MAX))


def is_caught(mutant: Mutant, seed: int) -> bool:
    try:
        mutant.run(seed)
    except InvariantViolationError:
        return True
    return False
