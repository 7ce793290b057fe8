import signal
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path

import pytest
from click.testing import CliRunner, Result

from pycluster.bench import publish, results_file, servers
from pycluster.bench.compare import main
from pycluster.bench.definitions.kinds.base import Benchmark
from pycluster.bench.definitions.report import HEADLINE_ROWS
from pycluster.bench.runners import rounds
from pycluster.bench.runners.setup import Setup

THREE_ROWS = ("--only", "hset-p16", "--only", "sadd-p16", "--only", "zadd-p16", "--rounds", "2")


class FakeRuns:
    """Runs the command with constant measurements. ``faults`` maps a row to the function that fails it."""

    def __init__(self, path: Path) -> None:
        self.path = path
        self.faults: dict[str, Callable[[], object]] = {}

    def load_round(self, benchmark: Benchmark, setups: list[Setup], laps: int, *_: object) -> rounds.Round:
        if fault := self.faults.get(benchmark.name):
            fault()
        return [[{metric.name: 1.0 for metric in benchmark.figures}] * laps for _ in setups]

    def invoke(self, *arguments: str) -> Result:
        return CliRunner().invoke(main, [*arguments, "--json", str(self.path)])

    def saved_rounds(self) -> dict[str, int]:
        return {row.work.name: row.rounds for row in results_file.load(self.path).rows}


@pytest.fixture
def runs(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> FakeRuns:
    fake = FakeRuns(tmp_path / "results.json")
    monkeypatch.setattr(rounds, "_run_load_round", fake.load_round)
    monkeypatch.setattr(servers, "query_server_version", lambda kind: kind.name)
    return fake


def interrupt() -> None:
    raise KeyboardInterrupt


def interrupt_with_failing_cleanup() -> None:
    try:
        interrupt()
    finally:
        raise ProcessLookupError


def test_first_round_runs_even_if_the_time_budget_has_ended(runs: FakeRuns) -> None:
    result = runs.invoke("--report", "--minutes", "1e-30")
    assert result.exit_code == 0, result.output
    assert runs.saved_rounds() == dict.fromkeys(HEADLINE_ROWS, 1)
    assert "the time budget ended; not measured: open-20k, " in result.output


@pytest.mark.parametrize("fault", [interrupt, interrupt_with_failing_cleanup])
def test_interrupt_in_the_first_round_keeps_completed_rows(runs: FakeRuns, fault: Callable[[], None]) -> None:
    runs.faults["sadd-p16"] = fault
    result = runs.invoke(*THREE_ROWS)
    assert result.exit_code == 130
    assert runs.saved_rounds() == {"hset-p16": 1}
    for text in ("round 1  hset-p16", "ratio to valkey", str(runs.path), "not measured: sadd-p16, zadd-p16"):
        assert text in result.output


def test_failing_row_does_not_affect_the_rest_of_its_batch(runs: FakeRuns) -> None:
    runs.faults["sadd-p16"] = lambda: 1 / 0
    result = runs.invoke(*THREE_ROWS)
    assert result.exit_code == 1
    assert runs.saved_rounds() == {"hset-p16": 2, "zadd-p16": 2}
    assert "ZeroDivisionError" in result.output
    assert result.output.endswith("rows that failed: sadd-p16\n")


def test_publish_option_publishes_only_a_successful_run(
    runs: FakeRuns, monkeypatch: pytest.MonkeyPatch
) -> None:
    calls: list[dict[str, object]] = []
    monkeypatch.setattr(publish.main, "callback", lambda **arguments: calls.append(arguments))
    assert runs.invoke(*THREE_ROWS, "--publish").exit_code == 0
    assert runs.invoke(*THREE_ROWS, "--publish", "--quick").exit_code == 2
    runs.faults["sadd-p16"] = lambda: 1 / 0
    assert runs.invoke(*THREE_ROWS, "--publish").exit_code == 1
    assert calls == [{"paths": (runs.path,), "root": servers.REPOSITORY_ROOT}]


def test_failed_save_is_not_reported_as_a_failed_row(runs: FakeRuns) -> None:
    runs.faults["hset-p16"] = runs.path.mkdir
    result = runs.invoke(*THREE_ROWS)
    assert result.exit_code == 1
    assert result.output.endswith(f"Error: cannot write {runs.path}: Is a directory\n")


@pytest.mark.parametrize("option", ["--json", "--markdown"])
def test_missing_output_directory_is_a_usage_error(tmp_path: Path, option: str) -> None:
    result = CliRunner().invoke(main, ["--check", option, str(tmp_path / "missing/results")])
    assert result.exit_code == 2
    assert f"the directory {tmp_path / 'missing'} does not exist" in result.output


def test_report_rejects_a_row_that_it_does_not_contain(runs: FakeRuns) -> None:
    result = runs.invoke("--report", "--only", "acknowledged-kill")
    assert result.exit_code == 2
    assert "run `scripts/bench --only acknowledged-kill`" in result.output


def test_list_shows_only_the_selected_rows() -> None:
    result = CliRunner().invoke(main, ["--list", "--only", "open"])
    assert [line.split()[0] for line in result.output.splitlines()] == ["open-20k", "open-40k", "open-60k"]


def test_sigterm_removes_temporary_directories(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("TMPDIR", str(tmp_path))
    program = f"""
import click, signal
from pycluster.bench.entry_point import run_command
from pycluster.bench.servers import temporary_directory

@click.command()
def main():
    with temporary_directory():
        print(click.get_current_context().command_path)
        signal.raise_signal({signal.SIGTERM:d})

run_command(main, "scripts/bench")
"""
    completed = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, check=False)
    assert (completed.returncode, completed.stdout) == (1, "scripts/bench\n")
    assert not list(tmp_path.iterdir())
