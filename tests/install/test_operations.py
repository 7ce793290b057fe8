"""The examples in the quick start and the operations guides run as written."""

import re
import shlex
import sys
from pathlib import Path

import pytest
from support.programs import require_program
from support.shell_blocks import CHECKOUT, run_shell_lines, shell_lines

pytestmark = pytest.mark.extended

QUICK_START = CHECKOUT / "docs/getting-started/quickstart.md"
PAGES = (
    "guides/operations.md",
    "reference/cli/configuration.md",
    "reference/cli/shell.md",
    "reference/cli/status.md",
    "reference/cli/processes.md",
    "reference/cli/chaos.md",
    "reference/cli/files.md",
    "guides/users.md",
    "guides/tls.md",
    "guides/import.md",
    "guides/backup.md",
    "guides/restore.md",
)
"""These pages run in this order, against one cluster."""


def _quick_start_script() -> list[str]:
    """Return the quick start as shell lines, with the steps that a reader performs outside the shell."""
    examples = re.findall(r"^```python\n(.*?)^```", QUICK_START.read_text(), re.MULTILINE | re.DOTALL)
    lines: list[str] = []
    for line in shell_lines(QUICK_START, samples=True):
        if line.startswith("kill "):
            # The Python examples precede the failover. A primary younger than 3 s is replaced with a backoff.
            lines += [*(shlex.join([sys.executable, "-c", code]) for code in examples), "sleep 3", line]
        elif line.startswith("scripts/pycluster node "):
            # The reader leaves the node running and opens a second terminal.
            lines += [
                f"{line} &",
                'trap "kill $!; wait" EXIT',
                "until (: < /dev/tcp/127.0.0.1/6379) 2> /dev/null; do sleep 0.1; done",
            ]
        else:
            lines.append(line)
    return lines


@pytest.mark.timeout(600)
def test_quick_start_runs_without_redis_cli(tmp_path: Path) -> None:
    lines = _quick_start_script()
    assert not any("redis-cli" in line for line in lines)
    output = run_shell_lines(lines, tmp_path, timeout_s=580)
    assert re.search(r"7002 -> 7005: exited, 0 B lost", output)
    printed = output.splitlines()
    assert printed.count("hello") == 2, "the key must be readable before and after the failover"
    for expected in ("b'hello'", "PONG"):
        assert expected in printed


@pytest.mark.timeout(900)
def test_guide_shell_examples_run_in_order(tmp_path: Path) -> None:
    require_program("redis-cli")
    lines = [line for page in PAGES for line in shell_lines(CHECKOUT / "docs" / page, samples=True)]
    assert len(lines) > 20
    use_this_environment = f"PATH={shlex.quote(str(Path(sys.executable).parent))}:$PATH"
    output = run_shell_lines([use_this_environment, *lines], tmp_path, timeout_s=880)
    for expected in ("7006 and 7007 have joined", "moved 4096 slots", "7006 and 7007 have left", "PONG"):
        assert expected in output
