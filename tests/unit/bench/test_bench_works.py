import pytest

from pycluster.bench.definitions.kinds import ClosedLoop
from pycluster.bench.definitions.table import BENCHMARKS, select_benchmarks


def test_row_names_are_unique() -> None:
    names = [work.name for work in BENCHMARKS]
    assert len(set(names)) == len(names)


def test_target_is_at_least_as_strict_as_floor() -> None:
    for work in BENCHMARKS:
        for figure in work.figures:
            if figure.floor is None or figure.target is None:
                continue
            worse, better = figure.floor, figure.target
            assert better <= worse if figure.better == "lower" else better >= worse, (work.name, figure.name)


def test_default_selection_excludes_extra_rows() -> None:
    assert select_benchmarks(()) == tuple(work for work in BENCHMARKS if not work.extra)
    assert select_benchmarks((), extra=True) == BENCHMARKS


def test_name_selects_rows_by_prefix() -> None:
    assert [work.name for work in select_benchmarks(("open",))] == ["open-20k", "open-40k", "open-60k"]
    assert all(not work.extra for work in select_benchmarks(("get",)))
    assert [work.name for work in select_benchmarks(("failover-h",))] == ["failover-handover"]
    assert [work.name for work in select_benchmarks(("failover-kill",))] == ["failover-kill"]


def test_exact_name_selects_extra_row() -> None:
    (work,) = select_benchmarks(("get-100-p16-one-key",))
    assert isinstance(work, ClosedLoop)
    assert work.key_range is None


def test_unknown_row_name_raises() -> None:
    with pytest.raises(ValueError, match="unknown row nothing"):
        select_benchmarks(("get", "nothing"))
