"""A daemon outlives the command that started it."""

import signal
import subprocess
import sys
from pathlib import Path

import psutil
from support.waiting import WAIT_TIMEOUT_S, wait_until

PROGRAM = """
import sys
from pathlib import Path
from pycluster.runtime.lifecycle.daemon import daemonize
from pycluster.runtime.lifecycle.interrupt import defer_interrupt

defer_interrupt()
detach = daemonize(Path(sys.argv[1]), Path("log"))
print("starting", flush=True)
sys.stdin.read()
detach()
print("serving", flush=True)
"""


def test_daemon_keeps_running_if_its_parent_is_killed_during_startup(tmp_path: Path) -> None:
    command, log = [sys.executable, "-c", PROGRAM, str(tmp_path)], tmp_path / "log"
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as parent:
        assert parent.stdout is not None
        assert parent.stdout.readline() == b"starting\n"
        parent.kill()
        parent.wait(WAIT_TIMEOUT_S)
    wait_until(lambda: log.exists() and log.read_text().endswith("\n"), "the daemon's output")
    assert log.read_text() == "serving\n"


def test_interrupting_the_parent_stops_a_daemon_that_is_starting(tmp_path: Path) -> None:
    command = [sys.executable, "-c", PROGRAM, str(tmp_path)]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as parent:
        assert parent.stdout is not None
        assert parent.stdout.readline() == b"starting\n"
        process = psutil.Process(parent.pid)
        (daemon,) = process.children()
        wait_until(lambda: process.status() == psutil.STATUS_SLEEPING, "the parent's wait for the daemon")
        parent.send_signal(signal.SIGINT)
        assert parent.wait(WAIT_TIMEOUT_S) == 130
        assert not daemon.is_running()
