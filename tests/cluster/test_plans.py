"""`up --dry-run` changes nothing, and a restored start command reports the options that it lacks."""

from pathlib import Path

import pytest
import redis
from support.command_line import CommandLine

from pycluster.supervisor.changes.checks.ports import find_free_port_range


@pytest.mark.extended
def test_dry_runs_and_a_restored_start_command(command_line: CommandLine) -> None:
    port, path = find_free_port_range(3), command_line.path
    queue = port + 2
    script = ("up", "--detach", "--nodes", "1", "--replicas", "0", "--port", str(port), "--cache", "100mb")
    older = (*script, "--redis-port", str(queue))
    newer = (*script, "--redis-port", f"{queue},maxmemory-policy=allkeys-lru", "--hz", "20")

    def files(pattern: str) -> dict[Path, bytes]:
        return {each: each.read_bytes() for each in path.rglob(pattern) if each.is_file()}

    preview = command_line.succeed(*newer, "--dry-run", "--requirepass", "hunter2")
    assert f"would add 2 nodes: {port}, {port + 1}" in preview
    assert f"port {queue}: 50 MiB per node, allkeys-lru, capacity 50 MiB" in preview
    assert "hunter2" not in preview
    assert not path.exists()

    command_line.succeed(*newer)
    client = redis.Redis(port=queue, decode_responses=True)
    client.set("job", "queued")
    before = files("*.json")
    preview = command_line.succeed("up", "--dry-run", "--redis-port", f"{queue}=0", "--hz", "30")
    assert "deletes 1 key" in preview
    assert "hz would be 30 (currently 20)" in preview
    assert f"would close port {queue} and delete its data" in preview
    assert "restart" not in preview
    assert "would restart 2 nodes" in command_line.succeed("up", "--dry-run", "--databases", "4")
    refused = command_line.run(*older, "--cache", "1mb")
    assert (refused.returncode, "are kept" in refused.stderr) == (2, True)
    assert files("*.json") == before

    command_line.succeed("down")
    before = files("*")
    assert command_line.succeed(*older, "--dry-run", "--timeout", "9").count("are kept") == 1
    assert files("*") == before

    [kept] = [line for line in command_line.run(*older).stderr.splitlines() if "are kept" in line]
    assert client.config_get("maxmemory-policy", "hz") == {"maxmemory-policy": "allkeys-lru", "hz": "20"}
    assert "kept" not in command_line.shell(kept.split("`")[1])
    assert client.config_get("maxmemory-policy", "hz") == {"maxmemory-policy": "noeviction", "hz": "10"}
    assert client.get("job") == "queued"

    command_line.succeed("config", "set", "maxmemory-policy", "noeviction")
    node = redis.Redis(port=port)
    node.mset({f"{{a}}{index}": bytes(1 << 20) for index in range(24)})
    node.config_set("maxmemory", "20mb")
    refused = command_line.run("config", "set", "maxmemory-policy", "allkeys-lru")
    assert (refused.returncode, "will be evicted" in refused.stderr, node.dbsize()) == (2, True, 24)
