"""The chaos matrix's bound on the memory that an event adds to a full cache."""

import pytest

from pycluster.chaos.matrix.invariants import ViolationError
from pycluster.chaos.matrix.peak_memory import PROXY, PeakMemory, Process

MIB = 1 << 20
FIRST, SECOND, LOCAL_PROXY = Process(0, "7000"), Process(0, "7001"), Process(0, PROXY)
FULL = {FIRST: 120, SECOND: 120, LOCAL_PROXY: 20}


def peak_of(baseline: dict[Process, int], *samples: dict[Process, int]) -> PeakMemory:
    """Record samples in MiB, for nodes with a limit of 100 MiB."""
    peak = PeakMemory(100 * MIB, {each: size * MIB for each, size in baseline.items()})
    for sample in samples:
        peak.record({each: size * MIB for each, size in sample.items()})
    return peak


def test_growth_of_a_hosts_processes_adds_up_only_within_one_sample() -> None:
    peak = peak_of(FULL, FULL | {FIRST: 135, LOCAL_PROXY: 25}, FULL | {SECOND: 135}, FULL)
    assert peak.share == 0.1
    peak.check()


def test_node_that_is_down_does_not_hide_a_second_copy_in_another() -> None:
    with pytest.raises(ViolationError, match=r"host 1 .* by 50 % of its budget: 7000 \+100 MiB"):
        peak_of(FULL, FULL | {FIRST: 220, SECOND: 0}).check()


def test_empty_node_and_new_host_may_grow_to_the_size_of_a_full_node() -> None:
    joined = {Process(1, "7000"): 120, Process(1, PROXY): 20}
    assert peak_of(FULL | {SECOND: 20}, FULL | joined).share == 0
    assert peak_of(FULL, FULL | joined | {Process(1, "7000"): 150}).share == 0.3
