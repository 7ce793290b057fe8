"""The cluster lifecycle from the command line: `up`, `status`, `logs`, `restart` and `down`."""

import signal
import subprocess
import sys
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import attrs
import pytest
import redis
from support.command_line import COMMAND_TIMEOUT_S, CommandLine, pycluster
from support.processes import running
from support.waiting import attempts_until_timeout, wait_until

from pycluster.supervisor.changes.checks.ports import find_free_port_range
from pycluster.supervisor.directory import adoption
from pycluster.supervisor.errors import SupervisorError
from pycluster.supervisor.monitoring.connections import control
from pycluster.supervisor.runner.rolling_restart.reexec import ReexecCommand
from pycluster.supervisor.runner.rolling_restart.replacement import replace_supervisor

Up = Callable[..., int]

INTERRUPT_IN_A_FINALIZER = """
import signal, weakref
from pycluster.cli.main import main
from pycluster.supervisor.processes.plain_sockets import PlainSockets

PlainSockets.open = lambda *_: weakref.finalize(set(), signal.raise_signal, signal.SIGINT)
main()
"""
"""Python discards an exception in a finalizer, and every import runs one."""


def test_detached_cluster_is_serving_when_up_returns(command_line: CommandLine) -> None:
    port = find_free_port_range(4)
    command_line.succeed("up", "--detach", "--nodes", "4", "--replicas", "1", "--port", str(port))
    status = command_line.complete_status()
    assert status["state"] == "ok"
    assert [node["role"] for node in status["nodes"]] == ["primary", "primary", "replica", "replica"]
    assert [node["primary"] for node in status["nodes"][2:]] == [str(port), str(port + 1)]
    with redis.RedisCluster(host="127.0.0.1", port=port) as client:
        for index in range(20):
            assert client.set(f"key{index}", index)
        assert [client.get(f"key{index}") for index in range(20)] == [b"%d" % index for index in range(20)]


def test_cluster_restarts_without_options_after_down(up: Up, command_line: CommandLine) -> None:
    up()
    before = command_line.status()
    assert "stopped" in command_line.succeed("down")
    assert adoption.running_supervisor(command_line.directory) is None
    assert adoption.running_bus(command_line.directory) is None
    assert adoption.running_nodes(command_line.directory, command_line.config) == {}
    assert "the cluster was not running" in command_line.succeed("down")
    command_line.succeed("up", "--detach")
    after = command_line.complete_status()
    assert after["state"] == "ok"
    assert [node["node_id"] for node in after["nodes"]] == [node["node_id"] for node in before["nodes"]]


@pytest.mark.gate_cases("15")
@pytest.mark.parametrize("signum", [signal.SIGINT, signal.SIGTERM])
def test_signal_to_foreground_up_stops_the_cluster_cleanly(
    command_line: CommandLine, signum: signal.Signals
) -> None:
    port = find_free_port_range(2)
    words = ["up", "--nodes", "2", "--replicas", "0", "--port", str(port), "--dir", str(command_line.path)]
    with running([*pycluster(), *words], stdout=subprocess.PIPE) as process:
        assert process.stdout is not None
        lines = iter(process.stdout.readline, "")
        assert any(line.startswith("stop ") for line in lines)
        assert redis.Redis(port=port).ping()
        process.send_signal(signum)
        rest = list(lines)
        assert process.wait(timeout=COMMAND_TIMEOUT_S) == 0
    assert rest[-1] == "stopped\n"
    assert adoption.running_nodes(command_line.directory, command_line.config) == {}


def test_interrupt_during_startup_leaves_no_processes(command_line: CommandLine) -> None:
    port = find_free_port_range(2)
    words = ["up", "--nodes", "2", "--replicas", "0", "--port", str(port), "--dir", str(command_line.path)]
    pipes = {"stdout": subprocess.PIPE, "stderr": subprocess.PIPE}
    with running([*pycluster(), *words], **pipes) as process:
        wait_until(command_line.directory.config_file.exists, "creation of the cluster directory")
        process.send_signal(signal.SIGINT)
        output, errors = process.communicate(timeout=COMMAND_TIMEOUT_S)
    # If this process is descheduled during the whole startup, the signal stops a running cluster.
    assert process.returncode in ({0, 130} if "nodes are serving" in output else {130})
    assert errors.strip() == ""
    assert adoption.running_nodes(command_line.directory, command_line.config) == {}
    assert adoption.running_bus(command_line.directory) is None


def test_interrupt_in_a_finalizer_ends_the_startup(command_line: CommandLine) -> None:
    port = find_free_port_range(1)
    words = ["up", "--nodes", "1", "--replicas", "0", "--port", str(port), "--dir", str(command_line.path)]
    with running([sys.executable, "-c", INTERRUPT_IN_A_FINALIZER, *words], stderr=subprocess.PIPE) as process:
        _output, errors = process.communicate(timeout=COMMAND_TIMEOUT_S)
    assert (process.returncode, errors.strip()) == (130, "")


@pytest.mark.extended("test_context_manager_starts_a_cluster_and_cleans_up")
def test_restart_replaces_only_the_given_node(up: Up, command_line: CommandLine) -> None:
    port = up()
    before = command_line.pids()
    command_line.succeed("restart", str(port))
    after = command_line.pids()
    assert after[str(port)] != before[str(port)]
    assert after[str(port + 1)] == before[str(port + 1)]
    assert command_line.complete_status()["state"] == "ok"


@pytest.mark.extended
def test_status_lists_nodes_and_exits_nonzero_when_the_cluster_is_down(
    up: Up, command_line: CommandLine
) -> None:
    port = up()
    for _ in attempts_until_timeout("a healthy status"):
        if (healthy := command_line.run("status")).returncode == 0:
            break
    text = healthy.stdout
    assert [line.split()[0] for line in text.splitlines()[-2:]] == [str(port), str(port + 1)]
    assert "0-8191" in text
    command_line.succeed("down")
    stopped = command_line.run("status")
    assert stopped.returncode == 1
    assert "is down" in stopped.stdout


def test_logs_shows_one_node_or_all_processes(up: Up, command_line: CommandLine) -> None:
    port = up("--save", "")
    assert f"node:{port}" in command_line.succeed("logs", str(port))
    all_logs = command_line.succeed("logs", "-n", "1000")
    sources = {line.split("|")[0].strip() for line in all_logs.splitlines()}
    assert {"supervisor", "bus", str(port), str(port + 1)} <= sources


def test_setting_passed_to_up_reaches_every_node(command_line: CommandLine) -> None:
    port = find_free_port_range(2)
    command_line.succeed(
        *("up", "--detach", "--nodes", "2", "--replicas", "0", "--port", str(port)),
        *("--maxmemory", "50mb", "--maxmemory-policy", "allkeys-lru", "--hz", "20"),
    )
    for node_port in (port, port + 1):
        settings = redis.Redis(port=node_port, decode_responses=True).config_get("*")
        assert settings["maxmemory"] == str(50 * 2**20)
        assert settings["maxmemory-policy"] == "allkeys-lru"
        assert settings["hz"] == "20"


@pytest.mark.extended
def test_cluster_stopped_during_supervisor_reexec_stays_down(
    up: Up, command_line: CommandLine, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    up()
    started, may_continue = tmp_path / "begun", tmp_path / "may-go-on"
    usual = ReexecCommand.from_current_environment(command_line.path)
    # During the re-exec, no process holds the lock or responds on the control socket.
    slow_start = f'touch {started}; until [ -e {may_continue} ]; do sleep 0.01; done; exec "$@"'
    slow = attrs.evolve(usual, words=("/bin/sh", "-c", slow_start, "sh", *usual.words))
    monkeypatch.setattr(ReexecCommand, "from_current_environment", lambda _directory: slow)
    with ThreadPoolExecutor(1) as pool:
        replaced = pool.submit(replace_supervisor, command_line.directory)
        wait_until(started.exists, "the supervisor's re-exec")
        assert "stopped" in command_line.succeed("down")
        may_continue.touch()
        with pytest.raises(SupervisorError, match="the cluster was stopped"):
            replaced.result()
    assert not adoption.is_up(command_line.directory, command_line.config)
    command_line.succeed("up", "--detach")
    assert command_line.complete_status()["state"] == "ok"


def test_down_stops_a_cluster_with_a_pending_supervisor_reexec(up: Up, command_line: CommandLine) -> None:
    up()
    socket = command_line.directory.control_socket
    with ThreadPoolExecutor(1) as pool:
        # The supervisor waits for all pending requests before it re-executes.
        waiting = pool.submit(
            control.request, socket, {"t": "Wait", "without_pids": [*command_line.pids().values()]}
        )
        control.request(
            socket, {"t": "GiveWay", **ReexecCommand.from_current_environment(command_line.path).to_plain()}
        )
        assert "stopped" in command_line.succeed("down")
        with pytest.raises(SupervisorError):
            waiting.result()
    assert not adoption.is_up(command_line.directory, command_line.config)
