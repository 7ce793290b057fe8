import random

import pytest

from pycluster.bench.definitions.table import BENCHMARKS
from pycluster.bench.guard import COST, LAPS_MIN, LIMITS_PERCENT, THROUGHPUT, format_result, median_change


def test_all_regression_guard_benchmarks_exist() -> None:
    assert LIMITS_PERCENT.keys() <= {work.name for work in BENCHMARKS}


def test_median_change_has_a_rank_based_confidence_interval() -> None:
    few = median_change([1.05, 1.01, 1.02, 1.03, 1.04, 1.00])
    assert (few.percent, few.low, few.high) == pytest.approx((2.5, 0, 5))
    # With more samples, one outlier on each side no longer affects the interval.
    more = median_change([0.5, 1.01, 1.02, 1.03, 1.04, 1.05, 1.06, 1.07, 2.0])
    assert (more.percent, more.low, more.high) == pytest.approx((4, 1, 7))


def test_confidence_interval_has_its_nominal_coverage() -> None:
    rng = random.Random(1)
    for laps in (LAPS_MIN, 9, 20):
        found = [median_change([rng.lognormvariate(0, 0.1) for _ in range(laps)]) for _ in range(2_000)]
        assert sum(not each.low <= 0 <= each.high for each in found) / len(found) < 0.06


@pytest.mark.parametrize(
    ("ratios", "text"),
    [
        ([1.02, 1.04, 1.06], "get: 4.0 % slower than 1a2b3c4, 2.0 to 6.0 %; throughput +0.0 to +0.0 %"),
        ([0.94, 0.96, 0.98], "get: 4.0 % faster than 1a2b3c4, 2.0 to 6.0 %; throughput +0.0 to +0.0 %"),
        ([0.99, 1.0, 1.02], "get: as fast as 1a2b3c4, -1.0 to +2.0 %; throughput +0.0 to +0.0 %"),
    ],
)
def test_benchmark_result_is_summarized_in_one_line(ratios: list[float], text: str) -> None:
    assert format_result("get", {COST: ratios * 2, THROUGHPUT: [1.0] * 6}, "1a2b3c4") == text
