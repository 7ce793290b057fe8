import pytest

from pycluster.bench.definitions.table import BENCHMARKS
from pycluster.bench.guard import COST, LIMITS_PERCENT, THROUGHPUT, checks, format_result
from pycluster.bench.results import build_row_result


def test_all_regression_guard_benchmarks_exist() -> None:
    assert LIMITS_PERCENT.keys() <= {work.name for work in BENCHMARKS if checks(work)}


def test_ports_row_is_summarized_for_each_port() -> None:
    work = next(each for each in BENCHMARKS if each.name == "ports-get-50")
    baseline = {metric.name: 1.0 for metric in work.figures}
    row = build_row_result(work, [{**baseline, f"{COST}, cache port": 1.2}] * 6, [baseline] * 6)
    _node, redis, cache, _plain = checks(work)
    assert format_result(row, "1a2b3c4", cache).startswith("ports-get-50 at the cache port: 20.0 % slower")
    assert format_result(row, "1a2b3c4", redis).startswith("ports-get-50 at the Redis port: as fast as")


def test_django_row_is_compared_for_each_backend_that_the_baseline_supports() -> None:
    work = next(each for each in BENCHMARKS if each.name == "django-get")
    subject = {metric.name: 1.0 for metric in work.figures}
    baseline = {name: 2.0 for name in subject if "near cache" not in name}
    row = build_row_result(work, [subject] * 6, [baseline] * 6)
    direct, _tcp, near, _cache_port = (format_result(row, "1a2b3c4", check) for check in checks(work))
    assert direct == "django-get, ClusterCache: 50.0 % faster than 1a2b3c4, 50.0 to 50.0 %"
    assert near == "django-get, ClusterCache with near cache: not supported by 1a2b3c4"


@pytest.mark.parametrize(
    ("ratios", "text"),
    [
        ([1.02, 1.04, 1.06], "4.0 % slower than 1a2b3c4, 2.0 to 6.0 %; throughput +0.0 to +0.0 %"),
        ([0.94, 0.96, 0.98], "4.0 % faster than 1a2b3c4, 2.0 to 6.0 %; throughput +0.0 to +0.0 %"),
        ([0.99, 1.0, 1.02], "as fast as 1a2b3c4, -1.0 to +2.0 %; throughput +0.0 to +0.0 %"),
    ],
)
def test_benchmark_result_is_summarized_in_one_line(ratios: list[float], text: str) -> None:
    subject = [{COST: ratio, THROUGHPUT: 1.0} for ratio in ratios * 2]
    row = build_row_result(BENCHMARKS[0], subject, [{COST: 1.0, THROUGHPUT: 1.0}] * 6)
    assert format_result(row, "1a2b3c4", *checks(row.work)) == f"get-100-p16: {text}"
