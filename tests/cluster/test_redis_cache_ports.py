"""Opening, converting and closing Redis ports and cache ports on a running cluster."""

import socket
from pathlib import Path

import pytest
import redis
from support.command_line import CommandLine

from pycluster.supervisor.changes.checks.ports import bind_errno, find_free_port_range
from pycluster.supervisor.testing.local_server import LocalServer

TIMEOUT = "timeout=60"
"""Lets requests outlast a restart on a slow machine."""


def start(command_line: CommandLine, *options: str) -> None:
    port = str(find_free_port_range(4))
    command_line.succeed("up", "--detach", "--nodes", "1", "--replicas", "0", "--port", port, *options)


@pytest.mark.extended
def test_ports_keep_their_data_when_added_and_converted(command_line: CommandLine) -> None:
    port, cache_port = find_free_port_range(1), find_free_port_range(1)
    start(command_line, "--plain-port", str(port), "--maxmemory-policy", "allkeys-lru")
    command_line.succeed("cli", "SET", "page", "cached")
    with redis.Redis(port=port, db=15) as client:
        client.set("job", "queued")

    with socket.create_server(("127.0.0.1", 0)) as other:
        refused = command_line.run("up", "--redis-port", str(other.getsockname()[1]))
    assert refused.returncode == 2
    assert "choose another port with --redis-port" in refused.stderr

    command_line.succeed("up", "--redis-port", f"{port},{TIMEOUT}", "--cache-port", f"{cache_port},{TIMEOUT}")
    with redis.Redis(port=port, db=15) as client:
        assert client.get("job") == b"queued"
        assert client.config_get("maxmemory-policy") == {"maxmemory-policy": "noeviction"}
    with redis.Redis(port=cache_port, db=1) as client:
        assert client.set("session", "value")
    assert command_line.succeed("cli", "--port", str(cache_port), "GET", "page") == "cached\n"
    purposes = {each["port"]: each["purpose"] for each in command_line.status()["proxy_ports"]}
    assert purposes == {port: "redis", cache_port: "cache"}

    command_line.succeed("up", "--plain-port", str(port))
    with redis.Redis(port=port, db=15) as client:
        assert client.get("job") == b"queued"
        assert client.config_get("maxmemory-policy") == {"maxmemory-policy": "noeviction"}


@pytest.mark.extended(
    "test_copied_keys_survive_a_power_failure_right_after_the_command and "
    "test_ports_keep_their_data_when_added_and_converted"
)
def test_redis_port_is_imported_backed_up_closed_and_restored(
    command_line: CommandLine, tmp_path: Path
) -> None:
    port, backup = find_free_port_range(1), str(tmp_path / "backup")
    start(command_line, "--redis-port", f"{port},{TIMEOUT}")
    with LocalServer() as source, redis.Redis.from_url(source.url) as client:
        client.set("job", "queued")
        command_line.succeed("import", source.url, "--redis-port", str(port), "--pause", "120")
    command_line.succeed("backup", backup)

    closed = command_line.run("up", "--redis-port", f"{port}=0", "--yes")
    assert f"closed port {port} and deleted its data" in closed.stderr
    assert bind_errno("127.0.0.1", port) is None
    assert f"--redis-port {port}` to add it" in command_line.run("restore", backup).stderr

    command_line.succeed("up", "--redis-port", f"{port},{TIMEOUT}")
    assert command_line.succeed("cli", "--port", str(port), "DBSIZE") == "0\n"
    command_line.succeed("restore", backup)
    command_line.succeed("down")
    assert "can only be closed while" in command_line.run("up", "--redis-port", f"{port}=0").stderr
    command_line.succeed("up", "--detach")
    assert command_line.succeed("cli", "--port", str(port), "GET", "job") == "queued\n"
