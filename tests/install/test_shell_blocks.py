"""The README's examples work as written, in order."""

import re
import shlex
import sys
from pathlib import Path

import pytest
from support.shell_blocks import CHECKOUT, run_shell_lines, shell_lines

README = CHECKOUT / "README.md"


def test_readme_quick_start_starts_a_cluster_and_runs_the_tests() -> None:
    first_screen = README.read_text().splitlines()[:24]
    assert any(line.startswith("scripts/pycluster up --nodes 6 --replicas 1") for line in first_screen)
    assert "scripts/test" in first_screen
    assert "scripts/test" in (CHECKOUT / ".ci/run").read_text()


@pytest.mark.timeout(600)
def test_readme_examples_run_without_redis_cli(tmp_path: Path) -> None:
    # `scripts/test` is left out because it runs this test.
    lines = [line for line in shell_lines(README) if line != "scripts/test"]
    assert len(lines) > 4
    assert not any("redis-cli" in line for line in lines)
    examples = re.findall(r"^```python\n(.*?)^```", README.read_text(), re.MULTILINE | re.DOTALL)
    lines += [shlex.join([sys.executable, "-c", example]) for example in examples]
    lines.append('echo "queued: $(scripts/pycluster cli --port 6379 LLEN celery)"')
    output = run_shell_lines(lines, tmp_path, timeout_s=580)
    assert "8 nodes are serving" in output
    assert output.count("\nOK\n") == 2
    assert "\n{'home': 1, 'news': 2}\n" in output
    assert "\nqueued: 1\n" in output
    assert "\n{'name': 'user 7'}\n" in output
