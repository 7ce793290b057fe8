"""`doctor` on a real cluster: what it detects, what it fixes and what it leaves unchanged."""

import json
import shlex
import signal
import socket
import subprocess
import uuid
from collections.abc import Callable
from typing import Any

import pytest
import redis
from support.advice import follow_advice
from support.command_line import CommandLine
from support.processes import kill_process
from support.waiting import wait_until

from pycluster.cluster.messages.findings import Finding
from pycluster.shared_state.initial_state import STATE_FILE_NAME
from pycluster.supervisor.changes.checks.ports import find_free_port_range
from pycluster.supervisor.diagnostics.doctor import run_checks


@pytest.mark.extended
def test_doctor_fix_closes_an_open_slot_and_rebuilds_lost_state(
    up: Callable[..., int], command_line: CommandLine
) -> None:
    port = up(nodes=2, replicas=0)
    node: Any = redis.Redis(port=port, decode_responses=True)
    node.set("{3560}", "value")
    assert command_line.succeed("doctor") == "no problems found\n"
    source_id = node.execute_command("CLUSTER MYID")
    importer: Any = redis.Redis(port=port + 1)
    # Of two nodes, the one that was changed is reported. A restart restores the cluster's password.
    for changed, name in ((importer, port + 1), (node, port)):
        changed.config_set("requirepass", "secret")
        output = command_line.run("doctor").stdout
        assert output.startswith(f"{name}: the password or rules of")
        assert f"restart {name} " in output
        changed.config_set("requirepass", "")
    importer.execute_command("CLUSTER SETSLOT", 0, "IMPORTING", source_id)
    found = command_line.run("doctor", "--json")
    assert found.returncode == 1
    [finding] = json.loads(found.stdout)["findings"]
    assert finding["where"] == f"{port + 1}, slot 0"
    assert finding["command"] == f"pycluster doctor --fix --dir {command_line.path}"
    assert finding["remedy"] == f"close the slots: `{finding['command']}`"
    assert command_line.succeed("doctor", "--fix") == f"{port + 1}, slot 0: closed\n"
    command_line.succeed("down")
    (command_line.path / STATE_FILE_NAME).unlink()
    assert command_line.succeed("doctor", "--fix").startswith("bus.state: rebuilt")
    command_line.succeed("up", "--detach")
    assert node.get("{3560}") == "value"


def test_doctor_on_a_directory_without_a_cluster_is_a_usage_error(command_line: CommandLine) -> None:
    refused = command_line.run("doctor")
    assert (refused.returncode, refused.stdout, refused.stderr.count("\n")) == (2, "", 1)


@pytest.mark.extended
def test_doctor_reports_that_the_host_is_not_running(
    up: Callable[..., int], command_line: CommandLine
) -> None:
    up(nodes=1)
    command_line.succeed("down")
    assert command_line.succeed("doctor").startswith("this host is not running")
    [note] = json.loads(command_line.succeed("doctor", "--json"))["notes"]
    assert note["kind"] == "stopped"
    follow_advice(command_line, "only its files were checked")
    assert command_line.succeed("doctor") == "no problems found\n"


def findings(cli: CommandLine) -> list[Finding]:
    """Run the checks once, without the two-second wait and second pass of `doctor`."""
    return run_checks(cli.directory, cli.config)


def apply_remedy(cli: CommandLine, problem: str) -> str:
    """Wait for a finding that mentions `problem`, run the command of its remedy, and return the command."""
    found: list[Finding] = []

    def is_reported() -> bool:
        found[:] = [each for each in findings(cli) if problem in str(each)]
        return bool(found)

    wait_until(is_reported, f"the finding {problem!r}")
    for command in found[0].command.split(" && "):
        program, *args = shlex.split(command)
        if program == "pycluster":
            cli.succeed(*args)
        elif program == "redis-cli":
            _host_flag, host, _port_flag, port, *request = args
            with redis.Redis(host, int(port)) as client:
                client.execute_command(*request)
        else:
            subprocess.run(command, shell=True, check=True)
    return found[0].command


def wait_healthy(cli: CommandLine) -> None:
    # A healthy cluster with compressible values gets a note on the possible saving.
    wait_until(
        lambda: {each.kind for each in findings(cli)} <= {"compression-saving"}, "a clean doctor report"
    )


def test_doctor_remedies_work_without_a_supervisor(up: Callable[..., int], command_line: CommandLine) -> None:
    port = up(nodes=2, replicas=1)
    command_line.kill_supervisor()
    kill_process(command_line.node_process(1))
    assert "restart" not in apply_remedy(command_line, f"{port + 1}: not responding")
    wait_healthy(command_line)

    command_line.supervisor.send_signal(signal.SIGSTOP)
    wait_until(command_line.supervisor.is_suspended, "the supervisor's suspension")
    apply_remedy(command_line, "supervisor: suspended")
    wait_healthy(command_line)

    command_line.kill_supervisor()
    with redis.Redis(port=port + 1) as client:
        client.config_set("requirepass", "secret")
    assert f"&& pycluster restart {port + 1}" in apply_remedy(command_line, "differ from those on most nodes")
    wait_healthy(command_line)


def test_doctor_remedy_aborts_an_endless_script(up: Callable[..., int], command_line: CommandLine) -> None:
    port = up("--save", "", nodes=1)
    with redis.Redis(port=port) as client, socket.create_connection(("127.0.0.1", port)) as blocked:
        client.config_set("busy-reply-threshold", 10)
        blocked.sendall(b'EVAL "while true do end" 0\r\n')
        apply_remedy(command_line, "abort the running script")
        wait_healthy(command_line)


def fill(client: redis.Redis) -> None:
    """Write 200 MB."""
    for _ in range(20_000):
        client.set(uuid.uuid4().hex, "x" * 10_000)


@pytest.mark.extended
def test_doctor_remedies_let_out_of_memory_nodes_accept_writes(command_line: CommandLine) -> None:
    port = find_free_port_range(4)
    plain_port = port + 3
    command_line.succeed(
        *("up", "--detach", "--nodes", "1", "--replicas", "0", "--port", str(port), "--save", ""),
        *("--maxmemory", "16mb", "--maxmemory-policy", "noeviction", "--plain-port", str(plain_port)),
    )

    def fill_and_remedy(full_port: int) -> str:
        with redis.Redis(port=full_port) as client:
            with pytest.raises(redis.OutOfMemoryError):
                fill(client)
            command = apply_remedy(command_line, "refuses writes")
            wait_healthy(command_line)
            assert client.set("key", "x" * 1_000_000)
        return command

    assert "up --maxmemory " in fill_and_remedy(port)
    command_line.succeed("up", "--cache", "64mb", "--maxmemory-policy", "noeviction")
    assert "up --cache " in fill_and_remedy(port)
    assert f"up --plain-port {plain_port},maxmemory=" in fill_and_remedy(plain_port)
    with redis.Redis(port=plain_port) as client, pytest.raises(redis.OutOfMemoryError):
        fill(client)
    # The full plain port has its own limit, and must not block the change.
    command_line.succeed("config", "set", "maxmemory", "60mb")
    apply_remedy(command_line, "refuses writes")
    assert "config set maxmemory " in fill_and_remedy(port)
