"""Commands work, or name the cause, in a container that shares the cluster's directory but not everything."""

import json
import os
import subprocess
from collections.abc import Callable
from pathlib import Path

import pytest
from support.command_line import CommandLine

pytestmark = [
    pytest.mark.extended("tests/unit/supervisor/directory/test_isolation.py"),
    pytest.mark.skipif(os.geteuid() != 0, reason="creating namespaces requires root"),
]

Up = Callable[..., int]
TIME = ("--time", "--boottime=5000", "--monotonic=3000")
PID = ("--pid", "--mount-proc")
_MOUNTS = 'mount --bind "$1" "$2" && mount -t tmpfs none "$1" && shift 2 && hostname other && exec "$@"'


def container(host: CommandLine, folder: Path, *namespaces: str) -> CommandLine:
    """Return the CLI in new mount, UTS, IPC and cgroup namespaces, with the directory at `folder`."""
    unshare = ("unshare", "--fork", "--mount", "--uts", "--ipc", "--cgroup", *namespaces)
    if subprocess.run([*unshare, "true"], check=False).returncode:
        pytest.skip("these namespaces are not permitted here")
    folder.mkdir()
    return CommandLine(folder, (*unshare, "sh", "-c", _MOUNTS, "sh", str(host.path), str(folder)))


def assert_refused(cli: CommandLine, cause: str, *commands: str) -> None:
    for command in commands:
        result = cli.run(*command.split())
        assert (result.returncode, cause in result.stdout + result.stderr) == (1, True), result


@pytest.mark.parametrize("namespaces", [TIME, PID], ids=["processes", "directory"])
def test_commands_name_the_network_namespace_and_change_nothing(
    up: Up, command_line: CommandLine, tmp_path: Path, namespaces: tuple[str, ...]
) -> None:
    port = up(nodes=1)
    pids = command_line.pids()
    other = container(command_line, tmp_path / "m", "--net", *namespaces)
    reads = ("status", "doctor", "top --once", "cli ping", "config get save", f"backup {tmp_path}/backup")
    changes = ("up --detach", f"restart {port}", "restart --rolling", "config unset save", "down")
    assert_refused(other, "runs in another network namespace", *reads, *changes)
    assert str(port) in other.succeed("logs")
    assert command_line.pids() == pids
    command_line.kill_supervisor()
    assert_refused(other, "runs in another network namespace", "status", "up --detach", "down")
    command_line.succeed("cli", "ping")


@pytest.mark.parametrize(
    ("namespaces", "cause"),
    [((), "mount namespace"), (TIME, "time namespace"), (PID, "PID namespace")],
    ids=["mount", "time", "pid"],
)
def test_commands_that_need_only_the_network_work(
    up: Up, command_line: CommandLine, tmp_path: Path, namespaces: tuple[str, ...], cause: str
) -> None:
    up(nodes=1)
    pids = command_line.pids()
    other = container(command_line, tmp_path / "m", *namespaces)
    report = json.loads(other.succeed("status", "--json"))
    assert (report["state"], report["findings"]) == ("ok", [])
    assert other.succeed("cli", "set", "key", "1") == "OK\n"
    assert "wrote 1 key" in other.succeed("backup", str(tmp_path / "backup"))
    assert_refused(other, f"runs in another {cause}", "up --detach", "restart --rolling")
    assert command_line.pids() == pids
    assert other.succeed("down") == "stopped\n"
