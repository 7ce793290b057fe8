"""Runs the shell commands of a document in order, as a user with a fresh checkout would."""

import re
import subprocess
from pathlib import Path

import pytest

CHECKOUT = Path(__file__).parents[2]

_BLOCK = re.compile(r"^(<!-- not run: [^\n]+ -->\n)?```(\w*)\n(.*?)^```$", re.MULTILINE | re.DOTALL)
"""Matches a code block. A preceding `not run:` HTML comment excludes the block and gives the reason."""


def shell_lines(document: Path, *, samples: bool = False) -> list[str]:
    """Return the lines of all `sh` blocks. With `samples`, also include `$ ` lines from unlabelled blocks."""
    lines: list[str] = []
    for mark, kind, text in _BLOCK.findall(document.read_text()):
        if kind == "sh" and not mark:
            lines += text.splitlines()
        elif samples and not kind and not mark:
            lines += re.findall(r"^\$ (.*)", text, re.MULTILINE)
    return lines


def guide_commands(section: str) -> list[str]:
    """Return the commands of a guide's section, such as `hosts.md#add-a-host`, in order and without prompts.

    Inline code counts if it starts with `pycluster`. A page without an anchor stands for its introduction.
    """
    page, _separator, anchor = section.partition("#")
    introduction, *parts = re.split(r"(?m)^##+ (.*)\n", (CHECKOUT / "docs/guides" / page).read_text())
    anchors = [re.sub(r"[^\w -]", "", title).lower().replace(" ", "-") for title in parts[::2]]
    text = dict(zip(anchors, parts[1::2], strict=True))[anchor] if anchor else introduction
    commands: list[str] = []
    for kind, block, inline in re.findall(r"(?s)```(\w*)\n(.*?)```|`([^`]+)`", text.replace("\\\n", "")):
        if re.match(r"pycluster\s", inline):
            commands.append(" ".join(inline.split()))
        else:
            commands += re.findall(r"(?m)^ *(\S.*)" if kind == "sh" else r"(?m)^ *\w*\$ (.*)", block)
    return commands


def run_shell_lines(lines: list[str], folder: Path, *, timeout_s: float) -> str:
    """Run the lines in `folder`, stopping at the first failure, and return their output.

    They run in a separate network namespace because they use the default ports.
    """
    try:
        subprocess.run(["unshare", "--net", "true"], check=True, capture_output=True)
    except OSError, subprocess.CalledProcessError:
        pytest.skip("network namespaces are not available")
    (folder / "scripts").symlink_to(CHECKOUT / "scripts")
    # Always stop the cluster that the commands started, even after a failure or timeout.
    script = (
        "ip link set lo up; "
        f'timeout --kill-after=5 {timeout_s} bash -exo pipefail -c "$1"; status=$?; '
        "scripts/pycluster down; exit $status"
    )
    result = subprocess.run(
        ["unshare", "--net", "bash", "-c", script, "bash", "\n".join(lines)],
        cwd=folder,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        check=False,
    )
    assert result.returncode == 0, result.stdout
    return result.stdout
