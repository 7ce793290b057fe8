"""The supervisor as PID 1 of a container."""

import contextlib
import json
import os
import resource
import shutil
import signal
import subprocess
import sys
from pathlib import Path

import pytest
from support.command_line import CommandLine, pycluster
from support.processes import running
from support.waiting import wait_until

from pycluster.supervisor.changes.checks.ports import find_free_port_range

pytestmark = pytest.mark.extended

CONTAINER = ["unshare", "--map-root-user", "--pid", "--fork", "--kill-child", "--mount-proc"]

EARLY_SIGTERM = """
import signal, subprocess, sys, time
import pycluster.cli

child = sys.argv[1:] and subprocess.Popen(sys.argv[1:])
signal.raise_signal(signal.SIGTERM)
signal.signal(signal.SIGTERM, lambda *_: sys.exit(0))
time.sleep(30)
sys.exit("the signal was lost")
"""

FAILING_CHILDREN = """
import trio
from pycluster.supervisor.processes import orphans

async def main():
    orphans.POLL_INTERVAL_S = 0
    async with trio.open_nursery() as tasks:
        tasks.start_soon(orphans.reap_orphans)
        for _ in range(10):
            print((await trio.run_process(["false"], check=False)).returncode)
        tasks.cancel_scope.cancel()

trio.run(main)
"""


def children(parent: int) -> dict[int, bytes]:
    """Return the command line of each child by pid. A zombie's command line is empty."""
    found = {}
    for folder in Path("/proc").glob("[0-9]*"):
        try:
            if f"\nPPid:\t{parent}\n".encode() in (folder / "status").read_bytes():
                found[int(folder.name)] = (folder / "cmdline").read_bytes()
        except FileNotFoundError, ProcessLookupError:
            continue
    return found


def require_pid_namespaces() -> None:
    if shutil.which("unshare") is None or subprocess.run([*CONTAINER, "true"], check=False).returncode:
        pytest.skip("PID namespaces are not permitted here")


@pytest.mark.parametrize(("child", "status"), [((), 128 + signal.SIGTERM), (("sleep", "60"), 0)])
def test_early_sigterm_stops_pid_1_but_waits_for_a_handler_if_it_has_children(
    child: tuple[str, ...], status: int
) -> None:
    require_pid_namespaces()
    done = subprocess.run([*CONTAINER, sys.executable, "-c", EARLY_SIGTERM, *child], check=False)
    assert done.returncode == status


@pytest.mark.parametrize("image", ["compose/Dockerfile", "image/Containerfile"])
def test_sigterm_before_the_interpreter_starts_stops_the_container(image: str) -> None:
    require_pid_namespaces()
    text = (Path(__file__).parents[2] / "deploy" / image).read_text()
    entry_point = json.loads(text.partition("ENTRYPOINT")[2])
    wrapper = entry_point[: entry_point.index("pycluster")]
    code = "import os, signal, sys; os.kill(os.getpid(), signal.SIGTERM); os.execv(sys.argv[1], sys.argv[1:])"
    command = [*CONTAINER, *wrapper, sys.executable, "-c", code, *pycluster(), "--version"]
    assert subprocess.run(command, check=False).returncode == 128 + signal.SIGTERM


def test_supervisor_as_pid_1_reaps_orphans(command_line: CommandLine) -> None:
    require_pid_namespaces()
    args = ["up", "--nodes", "1", "--replicas", "0", "--port", str(find_free_port_range(1))]
    with running(
        ["prlimit", "--nofile=512:", *CONTAINER, *pycluster(), *args, "--dir", str(command_line.path)]
    ) as container:
        command_line.wait_until_healthy("the cluster's startup")
        [supervisor] = children(container.pid)
        [fork_server] = children(supervisor)
        orphans = children(fork_server).keys()
        [bus] = (pid for pid, title in children(fork_server).items() if title.startswith(b"pycluster: bus"))
        soft, hard = resource.prlimit(bus, resource.RLIMIT_NOFILE)
        assert soft == hard, "the bus raises the soft limit that it inherits"
        os.kill(fork_server, signal.SIGKILL)
        wait_until(
            lambda: orphans <= children(supervisor).keys(), "reparenting of the bus and the node to PID 1"
        )
        for pid in orphans:
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)
        wait_until(lambda: not orphans & children(supervisor).keys(), "reaping of the orphans")


def test_reaper_does_not_steal_the_exit_status_of_awaited_children() -> None:
    done = subprocess.run(
        [sys.executable, "-c", FAILING_CHILDREN], capture_output=True, text=True, check=True
    )
    assert done.stdout.split() == ["1"] * 10
