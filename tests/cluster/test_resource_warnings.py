"""The processes that poll the nodes close their connections."""

import subprocess
from urllib.request import urlopen

import pytest
from support.command_line import CommandLine, pycluster
from support.waiting import wait_until

from pycluster.supervisor.changes.checks.ports import find_free_port_range


@pytest.mark.extended
def test_monitoring_leaves_no_unclosed_socket(
    command_line: CommandLine, monkeypatch: pytest.MonkeyPatch
) -> None:
    def run(*args: str) -> str:
        command = [*pycluster(), *args, "--dir", str(command_line.path)]
        return subprocess.run(command, capture_output=True, text=True, check=True).stderr

    def is_scraped() -> bool:
        with urlopen(f"http://127.0.0.1:{port + 2}/metrics") as page:
            return b"redis_up" in page.read()

    monkeypatch.setenv("PYTHONWARNINGS", "default")
    port = find_free_port_range(4)
    ports = ("--port", str(port), "--metrics-port", str(port + 2), "--console-port", str(port + 3))
    run("up", "--detach", "--nodes", "2", *ports)
    wait_until(is_scraped, "the metrics page")
    output = run("top", "--once") + run("hotkeys") + run("down")
    output += "".join(each.read_text() for each in command_line.path.rglob("*.log"))
    assert [line for line in output.splitlines() if "ResourceWarning" in line] == []
