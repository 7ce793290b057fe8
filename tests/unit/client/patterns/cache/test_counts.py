"""The totals of the functions' counters."""

from pycluster.client.patterns.cache.counts import FunctionTotals


class Owner:
    """Stands in for a cached function."""


def test_totals_outlive_their_functions_in_bounded_memory() -> None:
    totals = FunctionTotals()
    for _ in range(100):
        totals.add(Owner(), "shop", "price").hits += 1
    assert totals.read() == {("shop", "price", "hit"): 100}
    assert len(totals._live) == 1


def test_forked_child_reports_only_its_own_calls() -> None:
    totals, owner = FunctionTotals(), Owner()
    counts = totals.add(owner, "shop", "price")
    counts.hits = counts.misses = 5
    totals.reset_after_fork()
    counts.hits += 1
    assert totals.read() == {("shop", "price", "hit"): 1}
