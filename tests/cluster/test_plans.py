"""`up --dry-run` changes nothing, and a restored start command reports the options that it lacks."""

from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import redis
from support.command_line import CommandLine

from pycluster.supervisor.changes.checks.ports import find_free_port_range


def test_dry_runs_and_a_restored_start_command(command_line: CommandLine) -> None:
    port, path = find_free_port_range(3), command_line.path
    queue = port + 2
    script = ("up", "--detach", "--nodes", "1", "--replicas", "0", "--port", str(port), "--cache", "100mb")
    older = (*script, "--redis-port", str(queue))
    newer = (*script, "--redis-port", f"{queue},maxmemory-policy=allkeys-lru", "--hz", "20")

    def files(pattern: str) -> dict[Path, bytes]:
        return {each: each.read_bytes() for each in path.rglob(pattern) if each.is_file()}

    preview = command_line.succeed(*newer, "--dry-run", "--requirepass", "hunter2")
    assert f"added 2 nodes: {port}, {port + 1}" in preview
    assert "hunter2" not in preview
    assert not path.exists()

    command_line.succeed(*newer)
    client = redis.Redis(port=queue, decode_responses=True)
    client.set("job", "queued")
    before = files("*.json")
    preview = command_line.succeed("up", "--dry-run", "--redis-port", f"{queue}=0", "--hz", "30")
    assert "deletes 1 key" in preview
    assert "hz is now 30 (was 20)" in preview
    assert files("*.json") == before

    command_line.succeed("down")
    before = files("*")
    assert command_line.succeed(*older, "--dry-run", "--timeout", "9").count("is kept") == 2
    assert files("*") == before

    kept = [line for line in command_line.run(*older).stderr.splitlines() if "is kept" in line]
    assert client.config_get("maxmemory-policy", "hz") == {"maxmemory-policy": "allkeys-lru", "hz": "20"}
    with ThreadPoolExecutor(2) as pool:
        outputs = [*pool.map(lambda line: command_line.shell(line.split("`")[1]), kept)]
    assert "is kept" not in "".join(outputs)
    assert client.config_get("maxmemory-policy", "hz") == {"maxmemory-policy": "noeviction", "hz": "10"}
    assert client.get("job") == "queued"
