import pytest

from pycluster.bench.definitions.kinds.loads import ClosedLoop, SteadyLoad
from pycluster.bench.definitions.report import REPORT_STAGES, SUMMARY_STAGES
from pycluster.bench.definitions.table import BENCHMARKS, select_benchmarks
from pycluster.bench.pages import EXCHANGE_ROWS, PORTS_ROWS, SUMMARIES
from pycluster.bench.runners.deployments import DeploymentLoad
from pycluster.bench.runners.measure import LAP_RUNNERS, PINNED_RUNNERS, UNPINNED_RUNNERS


def test_benchmark_names_are_unique() -> None:
    names = [benchmark.name for benchmark in BENCHMARKS]
    assert len(set(names)) == len(names)


def test_target_threshold_is_at_least_as_strict_as_the_minimum() -> None:
    for benchmark in BENCHMARKS:
        for metric in benchmark.figures:
            if metric.floor is None or metric.target is None:
                continue
            worse, better = metric.floor, metric.target
            assert better <= worse if metric.better == "lower" else better >= worse, (
                benchmark.name,
                metric.name,
            )


def test_default_selection_excludes_optional_benchmarks() -> None:
    assert select_benchmarks(()) == tuple(benchmark for benchmark in BENCHMARKS if not benchmark.extra)
    assert select_benchmarks((), extra=True) == BENCHMARKS


def test_benchmarks_are_selected_by_name_prefix() -> None:
    assert [benchmark.name for benchmark in select_benchmarks(("open",))] == [
        "open-20k",
        "open-40k",
        "open-60k",
    ]
    assert all(not benchmark.extra for benchmark in select_benchmarks(("get",)))
    assert [benchmark.name for benchmark in select_benchmarks(("failover-h",))] == ["failover-handover"]
    assert [benchmark.name for benchmark in select_benchmarks(("failover-kill",))] == ["failover-kill"]


def test_exact_name_selects_an_optional_benchmark() -> None:
    (benchmark,) = select_benchmarks(("get-100-p16-one-key",))
    assert isinstance(benchmark, ClosedLoop)
    assert benchmark.key_range is None


def test_unknown_benchmark_name_raises() -> None:
    with pytest.raises(ValueError, match="unknown row nothing"):
        select_benchmarks(("get", "nothing"))


def test_report_lists_existing_benchmarks_once() -> None:
    names = [name for stage in REPORT_STAGES for name in stage.rows]
    assert len(set(names)) == len(names)
    assert {benchmark.name for benchmark in BENCHMARKS}.issuperset(names)


def test_summary_measures_exactly_the_rows_of_the_generated_tables() -> None:
    keys = [
        *PORTS_ROWS,
        *EXCHANGE_ROWS,
        *(key for summary in SUMMARIES.values() for key in summary.rows),
    ]
    measured = sorted(name for stage in SUMMARY_STAGES for name in stage.rows)
    assert measured == sorted({key.partition(":")[0] for key in keys})


def test_every_benchmark_type_has_one_runner() -> None:
    fresh = {
        type(benchmark) for benchmark in BENCHMARKS if not isinstance(benchmark, SteadyLoad | DeploymentLoad)
    }
    assert fresh == LAP_RUNNERS.keys() ^ PINNED_RUNNERS.keys() ^ UNPINNED_RUNNERS.keys()
