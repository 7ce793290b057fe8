"""The examples of the concept pages run as they are written."""

import re
import shlex
import sys
from pathlib import Path

import pytest
from support.shell_blocks import CHECKOUT, run_shell_lines, shell_lines

CONCEPTS = CHECKOUT / "docs/concepts"
PAGES = ("eviction.md", "eviction-policies.md", "persistence.md", "failover.md", "reliability.md")
"""These pages run in this order, against one cluster."""


@pytest.mark.extended("test_quick_start_runs_without_redis_cli")
@pytest.mark.timeout(600)
def test_concept_examples_run_in_order(tmp_path: Path) -> None:
    text = (CONCEPTS / "exactly-once.md").read_text()
    [example] = re.findall(r"^```python\n(.*?)^```", text, re.MULTILINE | re.DOTALL)
    lines = [
        f"PATH={shlex.quote(str(Path(sys.executable).parent))}:$PATH",
        *(line for page in PAGES for line in shell_lines(CONCEPTS / page, samples=True)),
        shlex.join([sys.executable, "-c", example]),
        'test "$(pycluster cli GET orders)" = 1',
    ]
    assert "# Advice" in run_shell_lines(lines, tmp_path, timeout_s=580)
