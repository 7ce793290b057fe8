"""A cluster survives the loss of its output pipe, terminal or directory. `down` stops only its own
cluster.
"""

import os
import shutil
import signal
import subprocess
from collections.abc import Callable

import pytest
import redis
from support.cluster_state import suspended_cluster
from support.command_line import COMMAND_TIMEOUT_S, CommandLine, pycluster
from support.processes import running
from support.waiting import wait_until

from pycluster.runtime.lifecycle.processes import ProcessIdentity
from pycluster.supervisor.changes.checks.ports import find_free_port_range
from pycluster.supervisor.monitoring.connections import control

pytestmark = pytest.mark.extended

Up = Callable[..., int]


def test_cluster_survives_a_closed_pipe_and_sighup(command_line: CommandLine) -> None:
    port = find_free_port_range(1)
    args = ["up", "--nodes", "1", "--replicas", "0", "--port", str(port), "--dir", str(command_line.path)]
    pipes = {"stdout": subprocess.PIPE, "stderr": subprocess.PIPE}
    with running([*pycluster(), *args], **pipes) as process:
        assert process.stdout is not None
        assert process.stderr is not None
        process.stdout.readline()
        process.stdout.close()
        process.stderr.close()
        control.request(command_line.directory.control_socket, {"t": "Wait", "without_pids": []})
        pid = command_line.pids()[str(port)]
        process.send_signal(signal.SIGHUP)
        os.kill(pid, signal.SIGHUP)
        os.kill(pid, signal.SIGKILL)
        control.request(command_line.directory.control_socket, {"t": "Wait", "without_pids": [pid]})
        assert redis.Redis(port=port).ping()
        command_line.succeed("down")
        assert process.wait(timeout=COMMAND_TIMEOUT_S) == 0


def test_copied_directory_is_a_separate_cluster(up: Up, command_line: CommandLine) -> None:
    up(nodes=1)
    before = command_line.pids()
    path = command_line.path.with_name("copy")
    with suspended_cluster(command_line.path):
        shutil.copytree(command_line.path, path, ignore=shutil.ignore_patterns("*.sock"))
    copy = CommandLine(path)
    assert copy.succeed("down") == "the cluster was not running\n"
    assert copy.status()["state"] == "down"
    assert "in use" in copy.run("up").stderr
    assert command_line.pids() == before


def test_running_cluster_can_be_managed_after_its_directory_is_moved(
    up: Up, command_line: CommandLine
) -> None:
    port = up(nodes=1)
    assert redis.Redis(port=port).set("key", "value")
    moved = CommandLine(command_line.path.rename(command_line.path.with_name("moved")))
    assert moved.complete_status()["state"] == "ok"
    assert moved.succeed("down") == "stopped\n"
    moved.succeed("up", "--detach")
    assert redis.Redis(port=port).get("key") == b"value"
    moved.succeed("down")


def test_supervisor_is_found_after_its_lock_and_socket_are_deleted(up: Up, command_line: CommandLine) -> None:
    up(nodes=1)
    before = command_line.pids()
    directory = command_line.directory
    directory.supervisor_lock_path.unlink()
    directory.control_socket.unlink()
    wait_until(directory.control_socket.exists, "re-creation of the socket")
    assert "is already running" in command_line.run("up", "--detach").stderr
    assert command_line.pids() == before
    assert command_line.succeed("down") == "stopped\n"
    assert command_line.status()["state"] == "down"


def test_failed_save_blocks_restart_but_not_down(up: Up, command_line: CommandLine) -> None:
    port = up(nodes=1)
    before = command_line.pids()
    with suspended_cluster(command_line.path):
        shutil.rmtree(command_line.path / "nodes" / str(port))
    refused = command_line.run("restart", str(port))
    assert refused.returncode == 1
    assert f"{port} could not save its data" in refused.stderr
    assert command_line.pids() == before
    assert command_line.complete_status()["state"] == "degraded"
    assert redis.Redis(port=port).set("key", "value")
    stopped = command_line.run("down")
    assert stopped.returncode == 1
    assert f"{port} could not save its data" in stopped.stderr
    # The node is ordered to exit without saving, rather than killed after a timeout.
    assert "killed" not in stopped.stderr
    assert ProcessIdentity.from_pid(before[str(port)]) is None


def test_down_stops_a_cluster_in_another_pid_namespace(up: Up, command_line: CommandLine) -> None:
    unshare = ["unshare", "--map-root-user", "--pid", "--fork", "--mount-proc"]
    if shutil.which("unshare") is None or subprocess.run([*unshare, "true"], check=False).returncode:
        pytest.skip("PID namespaces are not permitted here")
    port = up(nodes=1)
    args = [*unshare, *pycluster(), "down", "--dir", str(command_line.path)]
    command_line.kill_supervisor()
    orphaned = subprocess.run(args, capture_output=True, text=True, check=False)
    assert orphaned.returncode == 1
    assert f"cannot stop bus, {port}: run by a process in another PID namespace" in orphaned.stderr
    command_line.succeed("up", "--detach")
    doctor = CommandLine(command_line.path, tuple(unshare)).run("doctor")
    assert (doctor.returncode, "runs in another PID namespace" in doctor.stdout) == (1, True)
    assert subprocess.run(args, capture_output=True, text=True, check=True).stdout == "stopped\n"


def test_a_cluster_whose_directory_was_deleted_can_be_stopped(up: Up, command_line: CommandLine) -> None:
    port = up(nodes=2)
    pids = command_line.pids().values()

    def delete_directory() -> bool:
        # The cluster can create a file while the directory is being emptied.
        shutil.rmtree(command_line.path, ignore_errors=True)
        return not command_line.path.exists()

    wait_until(delete_directory, "the directory to be deleted")
    refused = command_line.run("up", "--nodes", "2", "--replicas", "0", "--port", str(port))
    assert "in use by a cluster whose files were deleted" in refused.stderr
    stopped = command_line.run("down")
    assert stopped.returncode == 1
    assert "were deleted while the cluster was running" in stopped.stderr
    assert not any(map(ProcessIdentity.from_pid, pids))
    assert "no cluster" in command_line.run("down").stderr


def test_down_reports_why_the_aof_could_not_be_written(up: Up, command_line: CommandLine) -> None:
    port = up(nodes=1)
    command_line.succeed("up", "--save", "")
    redis.Redis(port=port).set("key", "value")
    [plan] = command_line.config.nodes
    obstacle = command_line.directory.node_directory(plan) / "appendonlydir" / "temp-appendonly.aof.base"
    (obstacle / "full").mkdir(parents=True)
    assert "could not rewrite its append-only file" in command_line.run("up", "--appendonly", "yes").stderr
    stopped = command_line.run("down")
    assert stopped.returncode == 1
    assert f"{port} could not save its data: Is a directory; see " in stopped.stderr
