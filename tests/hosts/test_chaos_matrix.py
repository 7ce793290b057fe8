"""A seeded sample of `pycluster chaos --matrix`, on several hosts if this machine permits them."""

import re
import subprocess

import pytest
from support.command_line import pycluster

from pycluster.chaos.matrix.workloads import WORKLOADS


def _run_matrix(*args: str) -> int:
    """Run a part of the matrix, assert that no cell fails, and return the number of cells that passed."""
    run = subprocess.run(
        [*pycluster(), "chaos", "--matrix", *args], capture_output=True, text=True, check=False
    )
    assert (run.returncode, run.stderr) == (0, ""), run.stdout
    counts = re.search(r"^(\d+) passed, 0 violated, 0 inconclusive, ", run.stdout, re.MULTILINE)
    assert counts is not None, run.stdout
    return int(counts[1])


@pytest.mark.timeout(600)
def test_seeded_sample_of_events_violates_no_invariant() -> None:
    assert _run_matrix("--sample", "3", "--seed", "66") >= len(WORKLOADS)


@pytest.mark.extended("test_seeded_sample_of_events_violates_no_invariant")
def test_single_host_survives_a_crash_and_a_full_cache() -> None:
    assert _run_matrix("--single-host", "--events", "crash-primary+supervisor,full-cache") > 100
