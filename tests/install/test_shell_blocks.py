"""The README's shell commands do what it says, typed as they stand there and in their order."""

import re
from pathlib import Path

from support.shell_blocks import CHECKOUT, type_in, typed_lines

NOT_HERE = {
    "scripts/test": "it runs this test",
    "scripts/pycluster node ": "it stays in the foreground",
    "scripts/pycluster import redis://old-server": "there is no such server",
}
"""How lines begin that are left out, and why."""


def test_first_screen_of_the_readme_starts_a_cluster_and_runs_the_tests() -> None:
    first_screen = (CHECKOUT / "README.md").read_text().splitlines()[:24]
    assert any(line.startswith("scripts/pycluster up --nodes 6 --replicas 1") for line in first_screen)
    assert "scripts/test" in first_screen
    assert "scripts/test" in (CHECKOUT / ".ci/run").read_text()


def test_the_commands_of_the_readme_work_as_they_are_typed(tmp_path: Path) -> None:
    lines = [line for line in typed_lines(CHECKOUT / "README.md") if not line.startswith(tuple(NOT_HERE))]
    assert len(lines) > 8
    said = type_in(lines, tmp_path, timeout_s=120)
    assert "6 nodes serve" in said
    assert re.search(r"-> \d+: exited, 0 B lost", said)
