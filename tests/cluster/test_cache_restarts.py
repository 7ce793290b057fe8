"""With the default persistence, a cache has its current data after a stop, and none after a crash."""

from collections.abc import Callable
from typing import Any

import pytest
import redis
from support.cluster_state import wait_in_sync
from support.command_line import CommandLine
from support.crashes import crash_host
from support.waiting import wait_until

Up = Callable[..., int]
CACHE = ("--maxmemory", "64mb", "--maxmemory-policy", "allkeys-lru")


def run(cli: CommandLine, *args: str) -> str:
    return cli.succeed("cli", "--raw", *args).strip()


def connect(port: int) -> Any:
    return redis.Redis(port=port, decode_responses=True)


def snapshots(cli: CommandLine) -> list[str]:
    return [path.name for path in cli.path.glob("nodes/*/*.rdb*")]


def test_cache_survives_a_stop_and_its_snapshots_never_outlive_a_write(
    up: Up, command_line: CommandLine
) -> None:
    up(*CACHE, nodes=2, replicas=1)
    run(command_line, "SET", "session", "logged in")
    command_line.succeed("down")
    saved = {path: path.read_bytes() for path in command_line.path.glob("nodes/*/*.rdb")}
    assert [path.name for path in saved] == ["shutdown.rdb"] * 2
    command_line.succeed("up", "--detach")
    assert run(command_line, "GETDEL", "session") == "logged in"
    assert not snapshots(command_line)
    crash_host(command_line)
    # A power cut can undo the deletion of the files, and a stopped replica keeps its file.
    for path, content in saved.items():
        path.write_bytes(content)
    command_line.succeed("up", "--detach")
    assert run(command_line, "DBSIZE") == "0"
    assert not snapshots(command_line)


@pytest.mark.extended
@pytest.mark.parametrize("replicas", [0, 1])
def test_crash_after_a_rolling_restart_revives_nothing(
    up: Up, command_line: CommandLine, replicas: int
) -> None:
    up(*CACHE, nodes=1 + replicas, replicas=replicas)
    run(command_line, "SET", "session", "logged in")
    command_line.succeed("restart", "--rolling")
    wait_in_sync(command_line.path)
    assert run(command_line, "GETDEL", "session") == "logged in"
    crash_host(command_line)
    command_line.succeed("up", "--detach")
    assert run(command_line, "DBSIZE") == "0"


@pytest.mark.extended
@pytest.mark.parametrize("is_crash", [True, False], ids=["crash", "clean-stop"])
def test_snapshot_of_a_users_save_is_set_aside(up: Up, command_line: CommandLine, *, is_crash: bool) -> None:
    port = up(*CACHE, nodes=1)
    connect(port).set("key", "saved")
    connect(port).save()
    connect(port).set("key", "current")
    if is_crash:
        crash_host(command_line)
    else:
        command_line.succeed("down")
    assert "has set aside" in command_line.succeed("up", "--detach")
    assert connect(port).get("key") == (None if is_crash else "current")
    assert snapshots(command_line) == ["dump.rdb.set-aside-1"]


@pytest.mark.extended
def test_cache_survives_shutdown_save(up: Up, command_line: CommandLine) -> None:
    port = up(*CACHE, nodes=1)
    connect(port).set("key", "value")
    command_line.run("cli", "--port", str(port), "SHUTDOWN", "SAVE")
    wait_until(lambda: "dump.rdb.set-aside-1" in snapshots(command_line), "the node's restart")
    command_line.succeed("up", "--detach")
    assert run(command_line, "GET", "key") == "value"


@pytest.mark.extended
@pytest.mark.parametrize("replicas", [0, 1])
def test_damaged_snapshot_does_not_keep_a_cache_down(
    up: Up, command_line: CommandLine, replicas: int
) -> None:
    port = up(*CACHE, nodes=1 + replicas, replicas=replicas)
    connect(port).set("key", "value")
    command_line.succeed("down")
    snapshot = command_line.path / "nodes" / str(port) / "shutdown.rdb"
    snapshot.write_bytes(snapshot.read_bytes()[:-20])
    command_line.succeed("up", "--detach")
    assert run(command_line, "DBSIZE") == str(replicas)
