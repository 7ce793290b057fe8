"""The single-host commands of the operational guides run as they are written."""

import os
import shlex
import sys
from pathlib import Path

import pytest
from support.programs import require_program
from support.shell_blocks import CHECKOUT, run_shell_lines, shell_lines

pytestmark = pytest.mark.extended

START_CLUSTER = "pycluster up --detach"
"""Setup for the pages that assume a running cluster."""
SLOW_PAGE = pytest.mark.extended("test_guide_commands_succeed[production-checklist] and [sizing]")


@pytest.mark.parametrize(
    ("page", "setup", "expected"),
    [
        pytest.param("guides/troubleshooting.md", [START_CLUSTER], "master_link_status:up", marks=SLOW_PAGE),
        pytest.param("guides/upgrading.md", [START_CLUSTER], "this host runs pycluster", marks=SLOW_PAGE),
        ("guides/production-checklist.md", [], "allkeys-s3fifo"),
        ("guides/sizing.md", [], "3.5 GiB per node"),
    ],
    ids=["troubleshooting", "upgrading", "production-checklist", "sizing"],
)
@pytest.mark.timeout(600)
def test_guide_commands_succeed(tmp_path: Path, page: str, setup: list[str], expected: str) -> None:
    lines = shell_lines(CHECKOUT / "docs" / page, samples=True)
    assert lines
    use_this_environment = f"PATH={shlex.quote(str(Path(sys.executable).parent))}:$PATH"
    # `--nodes auto` would otherwise fill a large machine.
    cores = ",".join(map(str, sorted(os.sched_getaffinity(0))[:8]))
    lines = [use_this_environment, f"taskset -cp {cores} $$", *setup, *lines]
    output = run_shell_lines(lines, tmp_path, timeout_s=580)
    assert expected in output
    assert ("--nodes auto chose" in output) == any("--nodes auto" in line for line in lines)


def test_first_secure_setup_accepts_a_client(tmp_path: Path) -> None:
    require_program("redis-cli")
    use_this_environment = f"PATH={shlex.quote(str(Path(sys.executable).parent))}:$PATH"
    lines = [use_this_environment, *shell_lines(CHECKOUT / "docs/guides/access.md")]
    assert "PONG" in run_shell_lines(lines, tmp_path, timeout_s=180).splitlines()
