"""The cargo runner that divides Rust tests among processes."""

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


@pytest.mark.parametrize("last", ["passing", "failing"])
def test_every_test_runs_once_and_a_failure_is_reported(program: Callable[..., Path], last: str) -> None:
    names = ["a::one", "a::two", "b::one", "b::two", last]
    binary = program("tests", f"NAMES='{' '.join(names)}'{BINARY}")
    result = subprocess.run([RUNNER, binary], capture_output=True, text=True, check=False)
    assert sorted(line for line in result.stdout.splitlines() if line != "--exact") == names
    assert (result.returncode == 0) == (last == "passing")
