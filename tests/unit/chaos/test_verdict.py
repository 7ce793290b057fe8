"""Which lost writes are tolerated after a fault, by consistency mode."""

import pytest

from pycluster.chaos.linearizability import Operation
from pycluster.chaos.verdict import Verdict, check_run

FAULT_S = 100.0


def _lost_write_verdict(begin: float, end: float, *, acknowledged: bool) -> Verdict:
    """Return the verdict for a run in which one acknowledged write was lost."""
    write = Operation(begin=begin, end=end, is_write=True, value="1")
    return check_run({"key": [write]}, {"key": None}, [], [FAULT_S], acknowledged=acknowledged)


@pytest.mark.parametrize(
    ("begin", "end", "passes"),
    [(97.0, 97.9, False), (97.0, 98.1, True), (100.9, 105.0, True), (101.1, 101.2, False)],
)
def test_eventual_mode_tolerates_lost_writes_only_around_a_fault(
    begin: float, end: float, passes: bool
) -> None:
    verdict = _lost_write_verdict(begin, end, acknowledged=False)
    assert verdict.lost == ("key",)
    assert verdict.passed == passes


def test_acknowledged_mode_tolerates_no_lost_write() -> None:
    assert not _lost_write_verdict(99.9, 100.0, acknowledged=True).passed
