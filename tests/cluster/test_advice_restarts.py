"""The restarts that `doctor` advises for rare faults resolve them and keep the data."""

import os
import signal
import socket
from pathlib import Path

import pytest
import redis
from support.advice import advised_commands, follow_advice, wait_until_resolved
from support.cluster_state import wait_in_sync
from support.command_line import CommandLine
from support.programs import require_program
from support.waiting import wait_until

from pycluster.node.proxy.spec import CONTROL_SOCKET_NAME
from pycluster.supervisor.changes.checks.ports import find_free_port_range
from pycluster.supervisor.processes.process import kill_all

pytestmark = pytest.mark.extended("the runbooks run the same commands for other faults")


def _start(cli: CommandLine, options: str = "", *, replicas: int = 0) -> int:
    """Start one shard with one key and a cache port, and return its first port. No watchdog intervenes."""
    port = find_free_port_range(3)
    layout = f"--nodes {1 + replicas} --replicas {replicas} --port {port} --cache-port {port + 2}"
    cli.succeed(*f"up --detach {layout} --cluster-node-timeout 600000 {options}".split())
    wait_in_sync(cli.path)
    cli.succeed("cli", "SET", "key", "value")
    return port


def _check(cli: CommandLine) -> None:
    wait_until(lambda: cli.run("doctor").returncode == 0, "a clean report")
    assert "value" in cli.succeed("cli", "GET", "key")


def test_hung_node_is_restarted(command_line: CommandLine) -> None:
    port = _start(command_line, "--enable-debug-command yes", replicas=1) + 1
    with socket.create_connection(("127.0.0.1", port)) as connection:
        connection.sendall(b"MULTI\r\nDEBUG SLEEP 600\r\nEXEC\r\n")
        assert f"restart {port}" in follow_advice(command_line, f"{port}: not responding")
    _check(command_line)


def test_crash_loop_ends_once_the_logged_error_is_fixed(command_line: CommandLine) -> None:
    port = _start(command_line, "--appendonly no")
    command_line.succeed("cli", "--port", str(port), "SAVE")
    snapshot = command_line.directory.node_directory(command_line.config.nodes[0]) / "dump.rdb"
    intact = snapshot.read_bytes()
    # This snapshot is not damaged, but has a key in a database that the node lacks.
    snapshot.write_bytes(b"REDIS0009\xfe\x3f\x00\x01k\x01v\xff" + bytes(8))
    os.kill(command_line.pids()[str(port)], signal.SIGKILL)
    logs, restart = advised_commands(command_line, "crashing repeatedly")[-2:]
    assert "dump.rdb" in command_line.shell(logs)
    snapshot.write_bytes(intact)
    wait_until_resolved(command_line, "not responding")
    command_line.shell(restart)
    _check(command_line)


def test_unresponsive_proxy_is_restarted(command_line: CommandLine) -> None:
    port = _start(command_line)
    (command_line.path / CONTROL_SOCKET_NAME).unlink()
    assert "restart proxy" in follow_advice(command_line, "proxy: not serving")
    with redis.Redis(port=port + 2) as client:
        assert client.get("key") == b"value"


def test_hung_supervisor_of_unknown_pid_is_replaced(command_line: CommandLine) -> None:
    _start(command_line)
    supervisor = command_line.supervisor
    supervisor.send_signal(signal.SIGSTOP)
    try:
        command_line.directory.supervisor_lock_path.write_text("{}")
        start = advised_commands(command_line, "find and kill the supervisor")[-1]
    finally:
        kill_all([supervisor])
    command_line.shell(start)
    _check(command_line)


def test_damaged_generated_certificate_is_replaced(command_line: CommandLine) -> None:
    _start(command_line, "--tls")
    # A running bus would replace the certificate itself.
    command_line.succeed("down")
    Path(command_line.config.settings["tls-cert-file"]).write_text("damaged")
    follow_advice(command_line, "check the clock")
    _check(command_line)


def test_keys_in_an_unassigned_slot_are_served_again(command_line: CommandLine) -> None:
    require_program("redis-cli")
    with redis.Redis(port=_start(command_line)) as node:
        node.execute_command("CLUSTER DELSLOTS", node.execute_command("CLUSTER KEYSLOT", "key"))
    follow_advice(command_line, "which it does not own", stdin="yes\n")
    _check(command_line)
