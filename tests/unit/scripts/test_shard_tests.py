"""The cargo runner that divides Rust tests among parts and processes."""

import subprocess
from collections.abc import Callable
from pathlib import Path

import pytest

RUNNER = Path(__file__).parents[3] / "scripts" / "lib" / "shard-tests"
BINARY = """
if [[ "$1" == --list ]]; then printf '%s: test\\n' $NAMES; echo '5 tests, 0 benchmarks'; exit; fi
printf '%s\\n' "$@"
[[ " $* " != *" failing "* ]]
"""


def _run_parts(count: int, *argv: Path | str) -> list[subprocess.CompletedProcess[str]]:
    return [
        subprocess.run([RUNNER, str(part), str(count), *argv], capture_output=True, text=True, check=False)
        for part in range(1, count + 1)
    ]


@pytest.mark.parametrize("part_count", [1, 3, 7])
@pytest.mark.parametrize("last", ["passing", "failing"])
def test_every_test_runs_once_and_a_failure_is_reported(
    program: Callable[..., Path], last: str, part_count: int
) -> None:
    names = ["a::one", "a::two", "b::one", "b::two", last]
    results = _run_parts(part_count, program("tests", f"NAMES='{' '.join(names)}'{BINARY}"))
    lines = [line for result in results for line in result.stdout.splitlines()]
    assert sorted(line for line in lines if line != "--exact") == names
    assert sum(result.returncode != 0 for result in results) == (last == "failing")


def test_run_with_options_belongs_to_the_first_part(program: Callable[..., Path]) -> None:
    results = _run_parts(2, program("tests", BINARY), "--nocapture")
    assert [(each.returncode, each.stdout) for each in results] == [(0, "--nocapture\n"), (0, "")]
