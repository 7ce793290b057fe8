"""No command waits forever for a process that is suspended (as by Ctrl-Z) or hung."""

import contextlib
import signal
import subprocess
import sys
from collections.abc import Callable, Iterator

import pytest
from support.command_line import CommandLine
from support.processes import live_process, running
from support.waiting import attempts_until_timeout

from pycluster.chaos.signals import paused
from pycluster.supervisor.directory import adoption
from pycluster.supervisor.monitoring.connections import control
from pycluster.supervisor.monitoring.report.report import SILENT
from pycluster.supervisor.processes.shutdown.host import stop_cluster

Up = Callable[..., int]

HUNG_SUPERVISOR = """
import os, signal, socket, sys
from pathlib import Path
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.directory.records import FileLock
from pycluster.runtime.lifecycle.processes import ProcessIdentity

signal.signal(signal.SIGTERM, signal.SIG_IGN)
directory = ClusterDirectory(Path(sys.argv[1]))
lock = FileLock(directory.supervisor_lock_path)
while not lock.acquire():
    pass
lock.write(ProcessIdentity.from_pid(os.getpid()).to_record())
directory.control_socket.unlink(missing_ok=True)
listener = socket.socket(socket.AF_UNIX)
listener.bind(str(directory.control_socket))
listener.listen()
print("hangs", flush=True)
signal.pause()
"""
"""A fake supervisor that holds the lock and listens on the control socket, but never responds."""


@pytest.fixture
def suspend() -> Iterator[Callable[[int], None]]:
    """A function that suspends a process by pid until the end of the test."""
    with contextlib.ExitStack() as stack:
        yield lambda pid: stack.enter_context(paused(live_process(pid)))


def test_down_resumes_a_suspended_supervisor(
    up: Up, command_line: CommandLine, suspend: Callable[[int], None]
) -> None:
    up()
    suspend(command_line.supervisor.pid)
    done = command_line.run("down")
    assert (done.returncode, done.stdout) == (0, "stopped\n")
    assert "kill" not in done.stderr
    _assert_nothing_runs(command_line)


def test_down_resumes_suspended_nodes(
    up: Up, command_line: CommandLine, suspend: Callable[[int], None]
) -> None:
    up()
    for pid in command_line.pids().values():
        suspend(pid)
    done = command_line.run("down")
    assert (done.returncode, done.stdout) == (0, "stopped\n")
    assert "kill" not in done.stderr
    assert "was killed" not in command_line.directory.supervisor_log.read_text()


def test_status_reports_a_suspended_supervisor_and_queries_nodes_directly(
    up: Up, command_line: CommandLine, suspend: Callable[[int], None]
) -> None:
    up("--save", "")
    supervisor = command_line.supervisor
    suspend(supervisor.pid)
    for _ in attempts_until_timeout("a reply from every process"):
        if SILENT not in (done := command_line.run("status")).stdout:
            break
    # Status fails because nothing would restart a crashed node.
    assert done.returncode == 1
    text = done.stdout
    assert f"supervisor pid {supervisor.pid} is not responding" in text
    assert text.count("serving") == 3
    assert command_line.status()["supervisor_answers"] is False


def test_down_kills_a_hung_supervisor(
    up: Up, command_line: CommandLine, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    up()
    command_line.kill_supervisor()
    monkeypatch.setattr(control, "HEARTBEAT_TIMEOUT_S", 0.2)
    with running(
        [sys.executable, "-c", HUNG_SUPERVISOR, str(command_line.path)], stdout=subprocess.PIPE
    ) as process:
        assert process.stdout is not None
        assert process.stdout.readline() == "hangs\n"
        assert stop_cluster(command_line.directory, command_line.config) == []
        assert process.wait() == -signal.SIGKILL
    assert f"killing it (pid {process.pid})" in capsys.readouterr().err
    _assert_nothing_runs(command_line)


def _assert_nothing_runs(command_line: CommandLine) -> None:
    assert adoption.running_supervisor(command_line.directory) is None
    assert adoption.running_bus(command_line.directory) is None
    assert adoption.running_nodes(command_line.directory, command_line.config) == {}
