from pycluster.bench.hitrate.command import CACHES
from pycluster.bench.hitrate.limits import LIMITS, verdicts
from pycluster.bench.hitrate.results import ReplayResult


def test_limits_name_existing_caches() -> None:
    names = {name for limit in LIMITS for name in (limit.policy, *limit.baselines)}
    assert names <= {cache.name for cache in CACHES}


def test_mean_and_worst_trace_are_judged_for_the_caches_that_ran() -> None:
    rows = [
        ReplayResult("loop", 10, {"pycluster allkeys-s3fifo": rate, "valkey allkeys-lru": 50})
        for rate in (70, 40)
    ]
    mean, worst = verdicts(rows)
    assert mean.endswith("mean: +5.0 points (floor +4, target +6; reached: floor)")
    assert worst.endswith("min: -10.0 points (floor -9, target -3; reached: missed)")
