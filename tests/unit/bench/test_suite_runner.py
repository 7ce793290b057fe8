import signal
from collections.abc import Iterator
from functools import partial

import pytest

from pycluster.bench.errors import BenchError
from pycluster.bench.memory import shift
from pycluster.bench.memory.__main__ import suite
from pycluster.bench.suite_runner import BATCH_METRIC, Row, Rows, compare_batches


@pytest.fixture(autouse=True)
def restored_sigterm_handler() -> Iterator[None]:
    handler = signal.getsignal(signal.SIGTERM)
    yield
    signal.signal(signal.SIGTERM, handler)


def test_sides_alternate_in_batches_and_report_the_time_per_item() -> None:
    calls: list[str] = []

    def side(name: str, batch: range) -> int:
        calls.append(name)
        return 6_000

    row = compare_batches("row", {name: partial(side, name) for name in "ab"}, [range(2), range(3)])
    assert "".join(calls) == "abba"
    assert row.laps == {name: [{BATCH_METRIC: 3.0}, {BATCH_METRIC: 2.0}] for name in "ab"}


def test_failed_part_prints_its_earlier_rows(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    def measure(**_options: object) -> Rows:
        yield Row("first", {"pycluster": [{"peak (x)": 1.1}], "valkey": [{"peak (x)": 2.2}]})
        raise BenchError("the server closed the connection")

    monkeypatch.setattr(shift, "measure", measure)
    with pytest.raises(SystemExit, match="the server closed the connection"):
        suite.run(["shift"])
    (line,) = (line for line in capsys.readouterr().out.splitlines() if "first" in line)
    assert [cell.strip() for cell in line.split("│")[1:-1]] == ["first", "peak (x)", "1.10", "0.50x", "2.20"]


@pytest.mark.parametrize("args", [[], ["shift", "--rows", "4kb:nothing"], ["sync", "--rounds", "0"]])
def test_invalid_arguments_exit_with_status_2(args: list[str]) -> None:
    with pytest.raises(SystemExit, match=r"^2$"):
        suite.run(args)
