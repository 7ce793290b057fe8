import pytest

from pycluster.bench.definitions.kinds import ClosedLoop
from pycluster.bench.definitions.table import BENCHMARKS, select_benchmarks


def test_row_names_are_unique() -> None:
    names = [work.name for work in BENCHMARKS]
    assert len(set(names)) == len(names)


def test_limits_run_from_floor_to_target() -> None:
    for work in BENCHMARKS:
        for figure in work.figures:
            if figure.floor is None or figure.target is None:
                continue
            worse, better = figure.floor, figure.target
            assert better <= worse if figure.better == "lower" else better >= worse, (work.name, figure.name)


def test_without_names_all_but_the_extra_rows_are_chosen() -> None:
    assert select_benchmarks(()) == tuple(work for work in BENCHMARKS if not work.extra)
    assert select_benchmarks((), extra=True) == BENCHMARKS


def test_a_name_chooses_the_rows_that_begin_with_it() -> None:
    assert [work.name for work in select_benchmarks(("open",))] == ["open-20k", "open-40k", "open-60k"]
    assert all(not work.extra for work in select_benchmarks(("get",)))
    assert [work.name for work in select_benchmarks(("failover-h",))] == ["failover-handover"]
    assert [work.name for work in select_benchmarks(("failover-kill",))] == ["failover-kill"]


def test_a_full_name_chooses_also_an_extra_row() -> None:
    (work,) = select_benchmarks(("get-100-p16-one-key",))
    assert isinstance(work, ClosedLoop)
    assert work.key_range is None


def test_a_name_that_fits_no_row_is_an_error() -> None:
    with pytest.raises(ValueError, match="no row is called nothing"):
        select_benchmarks(("get", "nothing"))
